"""What FIX 4.4 demands of the messages that a gateway sends; every message that a client of the tests gets is checked.

A dictionary knows only which fields a message must always have.  Here are also those that it needs under a condition,
the arithmetic of quantities, and which states of an order can follow each other.
"""

import re
from collections import Counter
from decimal import Decimal

REQUIRED = {
    "0": (),
    "1": (112,),
    "2": (7, 16),
    "3": (45,),
    "4": (36,),
    "5": (),
    "A": (98, 108),
    "B": (148, 33, 58),
    "8": (37, 17, 150, 39, 55, 54, 151, 14, 6),
    "9": (37, 11, 41, 39, 434),
    "r": (37, 530, 531),
    "j": (372, 380),
    "S": (117, 55),
    "W": (55, 268),
    "X": (268,),
    "Y": (262,),
    "d": (320, 322, 323),
    "f": (55,),
    "h": (336, 340),
    "y": (320, 322, 560),
    "AE": (571, 570, 55, 32, 31, 75, 60, 552),
    "AO": (721, 728, 729, 453, 1, 581),
    "AP": (721, 728, 715, 453, 1, 581, 730, 731, 734, 702, 753),
    "AQ": (568, 569, 749, 750),
}
#: (type, tag, value): with this value, the message needs one of the tags of each further entry.
CONDITIONS = {
    ("8", 150, "F"): [(32,), (31,)],
    ("8", 150, "H"): [(19,)],
    ("8", 150, "D"): [(378,)],
    ("8", 150, "8"): [(103,), (58,)],
    ("8", 59, "6"): [(126, 432)],
    ("9", 434, "1"): [(102,), (58,)],
    ("9", 434, "2"): [(102,), (58,)],
    ("r", 531, "0"): [(532,), (58,)],
    ("S", 537, "0"): [(132, 133)],
    ("y", 560, "0"): [(146,)],
}
#: The count of a group, and the first field of its entries.
GROUPS = {"W": (268, 269), "X": (268, 279), "y": (146, 55)}
#: The id of a request, which a BusinessMessageReject repeats.
REQUEST_IDS = {"D": 11, "F": 11, "G": 11, "E": 66, "R": 131, "c": 320, "g": 335, "x": 320, "AD": 568, "AF": 584}
FLOATS = {6, 12, 14, 31, 32, 38, 44, 99, 110, 111, 132, 133, 134, 135, 151, 152, 211, 270, 271, 330, 331, 332, 333, 561}
FLOATS |= {704, 705, 708, 730, 734}
FLOAT = re.compile(r"-?(\d+\.?\d*|\.\d+)")
TIME = re.compile(r"\d{8}-\d\d:\d\d:\d\d(\.(\d{3}){1,4})?")
#: The values of OrdStatus that each ExecType can have.  Nothing is ever pending here, and 5 is not in FIX 4.4.
STATUSES = {"0": "0", "4": "4", "5": "012", "8": "01248C", "C": "C", "D": "012", "F": "12", "H": "124C", "I": "01248C"}
OPEN = ("0", "1")


class Checker:
    """Checks the messages to one client, in their order."""

    def __init__(self):
        self._sent = {}
        self._exec_ids = set()
        #: The last report about each order, and the ids of those that were sent with a stop price.
        self._orders = {}
        self._stop_names, self._stops = {}, set()

    def sent(self, number, kind, fields):
        """Note a message of the client."""
        values = {tag: str(value) for tag, value in fields}
        self._sent[str(number)] = kind, values
        if kind == "D":
            # Of several orders with one name, any may be the one that is accepted.
            name = values.get(11)
            self._stop_names[name] = self._stop_names.get(name, True) and values.get(40) in ("3", "4")

    def check(self, message):
        """Raise AssertionError, with the message, if it breaks a rule."""
        try:
            check_fields(message)
            self._check_meaning(message)
        except AssertionError as error:
            raise AssertionError(f"{error}: 35={message.type} {message.fields}") from None

    def _check_meaning(self, message):
        if message.type == "B":
            self._orders.clear()  # reports are missing, or void
        if message.type == "j":
            kind, values = self._sent.get(message.get(45), ("", {}))
            assert message.get(379) == values.get(REQUEST_IDS.get(kind), message.get(379)), (
                "379 is not the request's id"
            )
        if message.type == "9" or message.get(150) == "8":
            name = message.get(41 if message.type == "9" else 11)
            lives = any(each.get(11) == name and each.get(39) in OPEN for each in self._orders.values())
            assert not (lives and message.get(39) == "8"), "an open order is called rejected"
        if message.type == "9":
            assert message.get(39) in set("01248C"), "no such OrdStatus"
            assert (message.get(102) == "1") <= (message.get(39) == "8"), "an unknown order has a state"
            assert (message.get(102) == "0") <= (message.get(39) in "24C"), "it is too late for an open order"
        if message.type == "8":
            check_quantities(message)
            self._check_history(message)

    def _check_history(self, report):
        kind, order_id = report.get(150), report.get(37)
        if kind == "I":
            assert report.get(17) == "0", "a status has ExecID 0"
        elif report.get(17) in self._exec_ids:
            assert "Y" in (report.get(43), report.get(97)), "the ExecID comes again without PossDupFlag or PossResend"
            return
        self._exec_ids.add(report.get(17))
        if order_id == "NONE":
            return
        if kind == "0" and self._stop_names.get(report.get(11)) and report.get(97) != "Y":
            self._stops.add(order_id)
        assert order_id not in self._stops or report.get(99), "StopPx is missing"
        before = self._orders.get(order_id)
        if kind == "H" and before is not None:
            assert all(report.get(tag) == before.get(tag) for tag in (39, 14, 151)), "a bust has changed the order"
        if kind in ("8", "H", "I"):
            return
        if before is not None:
            assert before.get(39) in OPEN, "the order had ended"
            assert kind != "0", "the order is new again"
            assert number(report, 14) == number(before, 14) + number(report, 32), "CumQty is not the sum of the fills"
            assert kind in "5D" or number(report, 38) == number(before, 38), "OrderQty has changed"
            assert before.get(11) in (report.get(11), report.get(41)), "the chain of ClOrdIDs is broken"
        self._orders[order_id] = report


def number(message, tag):
    return Decimal(message.get(tag) or 0)


def check_fields(message):
    """The rules of fields, which need no other message."""
    values, kind = message.values, message.type
    missing = [tag for tag in (49, 56, 34, 52, *REQUIRED[kind]) if tag not in values]
    for (of_type, tag, value), needs in CONDITIONS.items():
        if of_type == kind and values.get(tag) == value:
            missing += [some for some in needs if values.keys().isdisjoint(some)]
    assert not missing, f"{missing} is missing"
    for tag, value in message.fields:
        assert value, f"{tag} is empty"
        assert tag not in FLOATS or FLOAT.fullmatch(value), f"{tag} is not a float"
        assert tag not in (52, 60, 122, 126) or TIME.fullmatch(value), f"{tag} is not a timestamp"
    counts = Counter(tag for tag, _ in message.fields)
    if kind in GROUPS:
        count, first = GROUPS[kind]
        assert int(values.get(count, 0)) == counts[first], "the count of the group is wrong"
    else:
        assert max(counts.values()) == 1, "a tag is repeated"


def check_quantities(report):
    """The state of an order in an ExecutionReport agrees with its type and its quantities."""
    status, leaves, traded = report.get(39), number(report, 151), number(report, 14)
    assert status in set(STATUSES[report.get(150)]), "the OrdStatus does not fit the ExecType"
    assert (leaves > 0) == (status in OPEN), "LeavesQty does not fit the OrdStatus"
    assert status not in "08" or not traded, "CumQty does not fit the OrdStatus"
    assert status not in "12" or traded, "CumQty does not fit the OrdStatus"
    if status in "012":
        assert number(report, 38) == leaves + traded, "OrderQty is not LeavesQty and CumQty"
    elif status != "8":
        assert number(report, 38) > traded, "OrderQty is missing, or all of it has traded"
    if report.get(150) != "8" and status != "8":
        assert bool(number(report, 6)) == bool(traded), "AvgPx does not fit CumQty"
        assert report.get(40) not in ("2", "4") or report.get(44), "Price is missing"
        assert report.get(40) not in ("3", "4", "J") or report.get(99), "StopPx is missing"
