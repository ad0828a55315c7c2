"""No FIX message ends the gateway or harms another client, whatever its fields are."""

import asyncio
import string
import time
from contextlib import ExitStack, suppress
from functools import cache
from itertools import zip_longest

import pytest
from tests.gateways.fix.fix_desk import log_on

from fix_client import FixClient, format_time, frame, take_message
from fix_rules import check_fields
from generated_cases import (
    CALM,
    DATES,
    DECIMALS,
    INNOCENT,
    NEW_IDS,
    RECENT_TIMES,
    SYMBOLS,
    TEXTS,
    USED,
    WHOLE_NUMBERS,
    Case,
    FromNow,
    IdOf,
    Valid,
    all_single_changes,
    drawn_cases,
    each_limit_once,
    watched_venue,
)
from matchengine.gateways.fix import dictionary, messages, orders
from matchengine.gateways.fix.codec import DATA_FIELDS
from matchengine.gateways.fix.fix42 import TYPES_42


@pytest.fixture(autouse=True)
def backend_in_memory():
    """Replaces the fixture of this directory: the node is a real one."""


# --- valid messages ------------------------------------------------------------------------

VERSIONS = ("FIX.4.4", "FIX.4.2")
LAYOUTS = {**messages.SESSION, **messages.ORDERS, **messages.QUERIES, **messages.MARKET_DATA}
BEGIN_STRING, MSG_TYPE, LOGON = 8, 35, "A"
HEADER = (BEGIN_STRING, MSG_TYPE, *sorted(dictionary._HEADER))
#: An odd value in one of these may garble a message, or end the session of its sender.
OF_SESSION = {BEGIN_STRING, MSG_TYPE, 34, 49, 52, 56, 122, *DATA_FIELDS}
NOW = FromNow()
#: Stands for an id that the sender has not used yet.
FRESH = "fresh"
OPEN, STOP = f"{USED}open", f"{USED}stop"
USED_IDS = (OPEN, STOP, f"{USED}ended", f"{USED}rejected")
NAMED = {11: FRESH, 55: "COIN", 54: 1, 60: NOW}
BID = NAMED | {38: 5, 40: 2, 44: 90, 59: 1}
STOP_ORDER = NAMED | {38: 5, 40: 3, 99: 120, 59: 1}
CHANGES = {"D": BID, "F": NAMED | {41: OPEN}, "G": BID | {41: OPEN, 44: 91}, "q": NAMED | {530: 1}}
USUAL = {
    "0": {},
    "1": {112: FRESH},
    "2": {7: 1, 16: 0},
    "3": {45: 1},
    "4": {36: 2**20},
    "5": {},
    "A": {98: 0, 108: 30, 141: "Y"},
    **CHANGES,
    "H": {11: OPEN, 55: "COIN", 54: 1},
    "x": {320: FRESH, 559: 4},
    "c": {320: FRESH, 321: 3},
    "AF": {584: FRESH, 585: 7},
    "AD": {568: FRESH, 569: 0},
    "AN": {710: FRESH, 724: 0, 1: IdOf("account"), 581: 1, 715: "20300101", 60: NOW},
    "R": {131: FRESH, 146: 1, 55: "COIN", 38: 5},
    "V": {262: FRESH, 263: 0, 264: 0, 267: 1, 269: 0, 146: 1, 55: "COIN"},
    "e": {324: FRESH, 55: "COIN", 263: 0},
    "g": {335: FRESH, 263: 0},
}
#: It waits for earlier requests, and is refused without a read: that SecurityRequestType is not offered.
QUESTION = ("c", {320: "done", 321: 1})


def tags_of(layout):
    groups = [tag for count, group in layout.groups.items() for tag in (count, group.first, *sorted(group.others))]
    return (*layout.required, *sorted(layout.optional), *groups)


REQUESTS = [
    *(Valid(kind, USUAL[kind], tags_of(layout)) for kind, layout in LAYOUTS.items()),
    Valid("D", BID, HEADER),
    Valid("A", USUAL["A"], (BEGIN_STRING, 34, 49, 52, 56)),
    Valid("D", BID, (*orders._NOT_OFFERED, *orders._OFFERED, 21, 9999)),
    Valid("D", BID | {55: "FREE", 44: 105}, (38, 44, 54, 110, 111)),
    Valid("D", BID | {59: 6, 126: FromNow(86_400_000)}, (126,)),
    Valid("D", BID | {59: 6, 432: "22000101"}, (432,)),
    Valid("D", NAMED | {40: 1, 59: 3, 152: 500}, (54, 55, 152)),
    Valid("D", STOP_ORDER, (38, 40, 44, 99)),
    Valid("D", BID | {40: "P", 18: "R"}, (18, 44, 211, 835)),
    Valid("D", NAMED | {38: 5, 40: "P", 18: "a", 211: 5}, (211,)),
    Valid("D", NAMED | {38: 5, 40: "P", 18: "a", 211: 500, 836: 1}, (211,)),
    Valid("G", STOP_ORDER | {41: STOP, 99: 121}, (38, 99)),
    *(Valid(kind, {43: "Y", 122: FromNow(-10)} | values, (11, 52, 122)) for kind, values in CHANGES.items()),
    *(Valid(kind, {97: "Y"} | values, (11, 60, 122)) for kind, values in CHANGES.items()),
    Valid("AD", USUAL["AD"] | {580: 1, 75: "20200101"}, (60, 75)),
    Valid("R", USUAL["R"], (38, 54)),
    Valid("V", USUAL["V"] | {263: 1, 265: 1}, (264, 269)),
]

# --- limits --------------------------------------------------------------------------------

TIMES = (*DATES, "99991231-23:59:60.999999999999", "00000000-00:00:00", *RECENT_TIMES)
BY_FORMAT = {
    dictionary.WHOLE: WHOLE_NUMBERS,
    dictionary.DECIMAL: (*DECIMALS, "-0", ".5", "5."),
    dictionary.TIME: TIMES,
    dictionary.DATE: (*dict.fromkeys(each[:8] for each in DATES), "00000000"),
    dictionary.TEXT: (0, 2**64),
    messages._NAME: ("x" * 64, "x" * 65),
}
BY_TAG = {
    BEGIN_STRING: ("FIX.4.2", "FIX.4.4", "FIXT.1.1"),
    MSG_TYPE: ("8", "j", "F", "ZZ"),
    49: (f"A{INNOCENT}",),
    55: SYMBOLS,
    336: SYMBOLS,
    **dict.fromkeys((11, 41), (*NEW_IDS, *USED_IDS)),
    **dict.fromkeys((37, 527, 880), (*WHOLE_NUMBERS, "NONE", IdOf(OPEN))),
    **dict.fromkeys((17, 571), tuple(f"1-1-{number}" for number in WHOLE_NUMBERS)),
}


@cache
def limits_of(tag):
    """A field with a choice gets each value that FIX has for it."""
    form = messages.DICTIONARY.format_of(tag)
    choices = [each for each in string.digits + string.ascii_letters if form.check(each) is None]
    return (*TEXTS, *(BY_TAG.get(tag) or BY_FORMAT.get(form) or choices))


def is_command(request):
    return request.kind in CHANGES


def test_every_field_has_cases():
    """A message type without an entry in USUAL already fails the import of this file."""
    assert messages.FIELDS.keys() <= {tag for each in REQUESTS for tag in each.fields}
    assert all(len(limits_of(tag)) > len(TEXTS) for tag in messages.FIELDS)


# --- clients -------------------------------------------------------------------------------


class OddClient:
    """After each message it asks a question, whose refusal says that the gateway is done with the message."""

    def __init__(self, address, account, begin):
        self.begin = begin
        self._address = address.split(":")
        self._known = {"account": account}
        self._comp_id = f"A{account}"
        self._reader = self._writer = None
        self._unread = bytearray()
        self._number = self._ids = 0
        self._is_prepared = False

    def can_send(self, case):
        return self.begin == "FIX.4.4" or case.valid.kind in TYPES_42

    def close(self):
        if self._writer is not None:
            self._writer.close()
        self._writer = None

    def _text(self, value, now_ns):
        if isinstance(value, FromNow):
            value = format_time(value.time_ns(now_ns)) + "0" * (value.decimals - 3)
        elif isinstance(value, IdOf):
            value = self._known.get(value.name, 1)
        elif value == FRESH:
            self._ids += 1
            value = f"odd-{self._ids}"
        return str(value).encode("utf-8", "surrogatepass").decode("latin-1")

    def _frame(self, kind, values):
        self._number += 1
        usual = {BEGIN_STRING: self.begin, MSG_TYPE: kind, 49: self._comp_id, 56: "MATCHENGINE", 34: self._number}
        given = {tag: value for tag, value in (usual | {52: NOW} | values).items() if value is not None}
        now_ns = time.time_ns()
        texts = {tag: self._text(given[tag], now_ns) for tag in sorted(given, key=lambda tag: tag not in HEADER)}
        begin, kind = texts.pop(BEGIN_STRING, ""), texts.pop(MSG_TYPE, "")
        return frame(kind, texts.items(), begin)

    def write(self, *sent):
        """Each message is its type and its values."""
        frames = [self._frame(kind, values) for kind, values in (*sent, QUESTION)]
        self._writer.write(b"".join(frames))

    async def read(self):
        """The responses to what was written last; None if the session cannot continue."""
        responses = []
        while (message := await self._next()) and message.type not in ("2", "5"):
            assert all(message.values.values()), f"a field has no value: {message.fields}"
            if message.begin == "FIX.4.4":
                check_fields(message)
            if message.type == "j" and message.get(45) == str(self._number) and not message.get(43):
                return responses
            responses.append(message)
            if message.get(150) == "0":
                self._known[message.get(11)] = message.get(37)
        self.close()
        return None

    async def _next(self):
        while (message := take_message(self._unread)) is None:
            data = b""
            with suppress(ConnectionError):
                data = await self._reader.read(65536)
            if not data:
                return None
            self._unread += data
        return message

    async def _connect(self):
        self.close()
        self._reader, self._writer = await asyncio.open_connection(*self._address)
        self._unread.clear()
        self._number = 0

    async def _log_on(self):
        """It is refused until the gateway has noticed the end of the last connection."""
        while self._writer is None:
            await self._connect()
            self.write((LOGON, USUAL[LOGON]))
            await self.read()

    async def use_ids(self):
        await self._log_on()
        self.write(("D", BID | {11: f"{USED}ended", 59: 3}), ("D", BID | {11: f"{USED}rejected", 38: 10**7}))
        assert await self.read()

    async def prepare(self, case):
        """Have a session and the open orders that the case names; a Logon is the first message of its connection."""
        if case.valid.kind == LOGON:
            await self._connect()
            return
        await self._log_on()
        names_order = any(value in (OPEN, STOP, IdOf(OPEN)) for value in case.values.values())
        if names_order and not self._is_prepared:
            placed = ("D", BID | {11: OPEN}), ("D", STOP_ORDER | {11: STOP})
            # The status comes after the reports, which have the OrderIDs.
            self.write(("q", CHANGES["q"]), *placed, ("H", USUAL["H"]))
            assert await self.read()
            self._is_prepared = True

    def send(self, case):
        self.write((case.valid.kind, case.valid.values | case.changes))

    async def responses_to(self, case):
        responses = await self.read()
        if case.valid.kind in ("F", "G", "q") and not any(map(is_refusal, responses or ())):
            self._is_prepared = False
        return responses

    async def log_out(self):
        """A gateway that stops waits some seconds for a client that has just vanished."""
        await self._log_on()
        self.write(("5", {}))
        await self.read()


def is_refusal(message):
    return message.type in ("3", "9", "j", "Y") or message.get(150) == "8" or message.get(531) == "0"


def may_end_session(case):
    return case.valid.kind in messages.SESSION or not OF_SESSION.isdisjoint(case.changes)


# --- tests ---------------------------------------------------------------------------------


async def send_round(venue, innocent, pairs):
    """All messages are written in one turn of the event loop, so the gateway has them together."""
    await asyncio.gather(*(client.prepare(case) for client, case in pairs))
    for client, case in pairs:
        client.send(case)
    innocent.order(name := venue.next_innocent_id(), 1, 5, 90, symbol=CALM)
    cases = [case for _, case in pairs]
    for client, case in pairs:
        has_session = await client.responses_to(case) is not None
        assert has_session or may_end_session(case), "\n".join([f"{case} has lost its session:", *map(str, cases)])
    (report,) = await asyncio.to_thread(innocent.expect, 1)
    assert (report.get(150), report.get(11)) == ("0", name), "\n".join([str(report.fields), *map(str, cases)])
    venue.check_log(*cases)


def deal(cases, clients):
    """The rounds of pairs of a client and a case.

    The cases that may end a session go to a quarter of the clients, because a Logon repeats all unconfirmed reports.
    """
    hands = {client: [] for client in clients}
    quarter = len(clients) // 4
    for case in cases:
        fitting = clients[:quarter] if may_end_session(case) else clients[quarter:]
        min((hands[client] for client in fitting if client.can_send(case)), key=len).append(case)
    rounds = zip_longest(*hands.values())
    return [[(client, case) for client, case in zip(clients, each, strict=True) if case] for each in rounds]


async def send_beside_innocent_orders(caplog, cases, odd_clients=16):
    """Every second client speaks FIX 4.2."""
    async with watched_venue(caplog, odd_clients, has_fix=True) as venue, asyncio.timeout(600):
        address = venue.embedded.fix
        innocent = FixClient(address, f"A{INNOCENT}")
        odd = [OddClient(address, account, VERSIONS[account % 2]) for account in venue.odd_accounts]
        with ExitStack() as stack:
            for close in (innocent.disconnect, *(client.close for client in odd)):
                stack.callback(close)
            await asyncio.gather(log_on(innocent), *(client.use_ids() for client in odd))
            venue.note_sessions()
            for pairs in deal(cases, odd):
                await send_round(venue, innocent, pairs)
            await venue.check_unharmed()
            executed, shared = await venue.count_executed()
            innocent.disconnect()
            await asyncio.gather(*(client.log_out() for client in odd))
    assert executed > len(cases) / 10
    assert shared > executed / 3


@pytest.mark.ci
@pytest.mark.parametrize("begin", VERSIONS)
async def test_the_messages_succeed_without_changes(caplog, begin):
    async with watched_venue(caplog, 1, has_fix=True) as venue, asyncio.timeout(120):
        client = OddClient(venue.embedded.fix, *venue.odd_accounts, begin)
        for case in (Case(each, {}) for each in REQUESTS):
            if client.can_send(case) and not may_end_session(case):
                await client.prepare(case)
                client.send(case)
                refusals = [each.fields for each in await client.responses_to(case) if is_refusal(each)]
                assert not refusals, case
        await client.log_out()


async def test_some_drawn_messages(caplog):
    await send_beside_innocent_orders(caplog, drawn_cases(3, 48, REQUESTS, limits_of, is_command), odd_clients=4)


@pytest.mark.ci
async def test_every_field_at_every_limit(caplog):
    await send_beside_innocent_orders(caplog, each_limit_once(REQUESTS, limits_of, is_command))


@pytest.mark.nightly
async def test_every_field_of_every_message_at_every_limit(caplog):
    await send_beside_innocent_orders(caplog, all_single_changes(REQUESTS, limits_of))


@pytest.mark.nightly
async def test_many_drawn_messages(search, caplog):
    for seed in search(seconds=120, at_least=1):
        await send_beside_innocent_orders(caplog, drawn_cases(seed, 2_000, REQUESTS, limits_of, is_command))
