"""FIX 4.2, as a translation at the edge: the rest of the gateway speaks 4.4.

Rules of this file.  A client's library rejects a message with a field or a value that its version lacks, and the
application never sees it.  So such a value becomes the nearest one of 4.2, or its field is left out.
"""

from typing import Final

from matchengine.gateways.fix.codec import Message, pack
from matchengine.gateways.fix.tags import Tag

FIX_42: Final = "FIX.4.2"
TYPES_42: Final = frozenset("0123456789ABCDEFGHJKLMNPQRSTVWXYZabcdefghijklm")
_LAST_TAG: Final = 446
_EXECUTION_REPORT: Final = "8"

#: The values of 4.4 that the gateway sends and 4.2 lacks, by tag; with "" the field is left out.
_NEAREST: Final = {
    # ExecInst and OrdType: trailing stops and take-profit orders.
    18: {"a": ""},
    40: {"J": ""},
    # CxlRejReason and OrdRejReason: broker option.
    102: {"6": "2", "99": "2"},
    103: {"99": "0"},
    # SecurityTradingStatus: price indication, as in the other auctions.
    326: {"21": "5", "22": "5"},
    # SessionRejectReason: Text has it.
    373: {"13": "", "14": "", "16": "", "99": ""},
    # ExecRestatementReason: partial decline of OrderQty, and broker option.
    378: {"8": "5", "99": "4"},
}
#: 4.2 has no TimeInForce (59) "at the close".  It has the OrdTypes (40) market on close and limit on close.
_AT_THE_CLOSE: Final = "7"
_ON_CLOSE: Final = {"1": "5", "2": "B"}
_ORD_TYPES: Final = {on_close: kind for kind, on_close in _ON_CLOSE.items()}
_DAY: Final = "0"

#: ExecTransType (20).
_NEW, _CANCEL, _STATUS = "0", "1", "3"
#: The values of ExecType (150) that 4.2 lacks.
_TRADE, _TRADE_CANCEL, _ORDER_STATUS = "F", "H", "I"
#: ExecType (150) and OrdStatus (39), which have the same values in 4.2.
_ACCEPTED, _PARTLY_FILLED, _FILLED, _REPLACED = "0", "1", "2", "5"


def from_42(message: Message) -> None:
    """Give a request of a client the values of 4.4."""
    values = message.values
    if values.get(Tag.OrdType) in _ORD_TYPES and values.get(Tag.TimeInForce, _DAY) == _DAY:
        values[Tag.OrdType], values[Tag.TimeInForce] = _ORD_TYPES[values[Tag.OrdType]], _AT_THE_CLOSE


def to_42(kind: str, body: str) -> str:
    """The packed fields of a message to a client, of those of 4.4."""
    fields = [(int(tag), value) for tag, _, value in (field.partition("=") for field in body.split("\x01")[:-1])]
    if kind == _EXECUTION_REPORT:
        fields = [*_execution_report(dict(fields)).items()]
    nearest = ((tag, _NEAREST[tag].get(value, value) if tag in _NEAREST else value) for tag, value in fields)
    return pack((tag, value) for tag, value in nearest if value and tag <= _LAST_TAG)


def _execution_report(values: dict[int, str]) -> dict[int, str]:
    exec_type, status = values[150], values[39]
    values[20] = {_TRADE_CANCEL: _CANCEL, _ORDER_STATUS: _STATUS}.get(exec_type, _NEW)
    if exec_type in (_TRADE, _TRADE_CANCEL):
        values[150] = _FILLED if status == _FILLED else _PARTLY_FILLED
    elif exec_type == _ORDER_STATUS:
        values[150] = status
    elif (exec_type, status) == (_REPLACED, _ACCEPTED):
        values[39] = _REPLACED
    if values.get(Tag.TimeInForce) == _AT_THE_CLOSE:
        values[Tag.TimeInForce], values[Tag.OrdType] = _DAY, _ON_CLOSE.get(values.get(Tag.OrdType, ""), "")
    # Clients of 4.2 commonly read these two of every report, as 4.1 required them.
    return values | {tag: "0" for tag in (32, 31) if tag not in values}
