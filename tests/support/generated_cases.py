"""Requests whose fields are at their limits, and a venue that checks whether they have harmed another client."""

import logging
import random
from contextlib import asynccontextmanager
from typing import NamedTuple

from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.exchange.client_ids import MAX_TEXT_ID
from matchengine.exchange.full_reports import ReportType
from matchengine.replication.server.sessions import sessions_of
from matchengine.up.venue_file.reading import read_venue
from matchengine.util.scratch import scratch_directory
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.client.order_tracker import client_id

# --- limits --------------------------------------------------------------------------------


class FromNow(NamedTuple):
    """The time of sending and an offset, with so many decimals of a second."""

    offset_ms: int = 0
    decimals: int = 3

    def time_ns(self, now_ns):
        return now_ns + self.offset_ms * 10**6


class IdOf(NamedTuple):
    """The exchange's id of the sender's order with this client id."""

    name: str


#: For every field.  None leaves the field out.
TEXTS = (None, "", "\0", "é€", "\ud800", "x" * 4000)
WHOLE_NUMBERS = (0, -1, 1, 10**18 - 1, *(2**bits + step for bits in (31, 32, 63, 64) for step in (-1, 0, 1)))
DECIMALS = (
    *WHOLE_NUMBERS,
    *("0.01", "0.001", "1." + "0" * 39, "0." + "0" * 39 + "1", "9" * 40),
    # The markets count in hundredths.
    *(f"{units // 100}.{units % 100:02}" for units in (2**31, 2**32, 2**63 - 1, 2**63)),
)
#: Begins the client ids of the orders with which an odd client prepares its requests.
USED = "used-"
NEW_IDS = ("x" * MAX_TEXT_ID, "x" * (MAX_TEXT_ID + 1), "x" * 65, "a b", *map(str, (0, 2**63 - 1, 2**63, 2**64)))
#: Unset dates, the two sides of the epoch, and those of the last nanosecond that fits 63 bits.
DATES = (
    *("00010101-00:00:00", "19000101-00:00:00", "19691231-23:59:59", "19700101-00:00:00", "19700101-00:00:01"),
    *("22620411-23:47:16", "22620411-23:47:17", "99991231-23:59:59"),
)
RECENT_TIMES = (FromNow(), FromNow(decimals=6), FromNow(900), FromNow(-4_999), FromNow(-61_000), FromNow(61_000))

# --- cases ---------------------------------------------------------------------------------


class Valid(NamedTuple):
    """A request that succeeds with these ``values``, and the ``fields`` that cases change in it."""

    kind: str
    values: dict
    fields: tuple


class Case(NamedTuple):
    valid: Valid
    changes: dict

    @property
    def values(self):
        return {field: value for field, value in (self.valid.values | self.changes).items() if value is not None}

    def __str__(self):
        changes = ", ".join(f"{field}={value!a:.80}" for field, value in self.changes.items())
        return f"{self.valid.kind} {self.valid.values} with {changes}"


def all_single_changes(requests, limits_of):
    """Each field of each request at each limit; shuffled, so that requests of all kinds meet each other."""
    cases = [Case(valid, {field: limit}) for valid in requests for field in valid.fields for limit in limits_of(field)]
    random.Random(0).shuffle(cases)
    return cases


def each_limit_once(requests, limits_of, is_command):
    """Each field gets each limit in one of the commands that have it, and in one of the other requests."""
    chosen = {}
    for case in all_single_changes(requests, limits_of):
        chosen.setdefault((repr(case.changes), is_command(case.valid)), case)
    cases = list(chosen.values())
    random.Random(0).shuffle(cases)
    return cases


def drawn_cases(seed, count, requests, limits_of, is_command):
    """Each has one to three changes.  Most are commands, and few have TEXTS, which seldom get past the gateway."""
    chance = random.Random(seed)

    def limit(field):
        limits = limits_of(field)
        fitting = [each for each in limits if each not in TEXTS]
        return chance.choice(fitting if chance.random() < 0.9 else limits)

    cases = []
    weights = [(len(valid.fields) + 5) * (4 if is_command(valid) else 1) for valid in requests]
    for valid in chance.choices(requests, weights, k=count):
        fields = chance.choices(valid.fields, k=chance.choice((1, 1, 2, 3)))
        cases.append(Case(valid, {field: limit(field) for field in fields}))
    return cases


# --- the venue -----------------------------------------------------------------------------

INNOCENT = 1
#: The market of the innocent client.  In its own, no trade at an odd price can be a good reason to reject its orders.
CALM = "CALM"
#: Orders in COIN need funds.  Those in FREE do not, so they can be of any size.
SYMBOLS = ("COIN", "FREE", "NONE")
_HOUSE = 99
_FILE = """
assets = { ETH.decimals = 8, EUR.decimals = 8 }
instruments.CALM = {}
instruments.FREE = { lot = "0.01", taker_fee = 1000 }
instruments.COIN = { lot = "0.01", taker_fee = 1000, base = "ETH", quote = "EUR" }
"""
_ENTRIES = (ReportType.NEW, ReportType.REJECTED, ReportType.REPLACED)


class WatchedVenue:
    """The account INNOCENT has sent the orders in ``innocent_ids``.  Each of the ``odd_accounts`` sends cases."""

    def __init__(self, embedded, odd_accounts, caplog):
        self.embedded = embedded
        self.odd_accounts = odd_accounts
        self.innocent_ids = []
        self._caplog = caplog
        self._sessions = None

    def next_innocent_id(self):
        self.innocent_ids.append(f"innocent-{len(self.innocent_ids)}")
        return self.innocent_ids[-1]

    def note_sessions(self):
        """Call this when the gateway has opened its sessions with the cluster."""
        self._sessions = self._open_sessions()
        assert self._sessions

    def _open_sessions(self):
        return {each.id for each in sessions_of(self.embedded.node).listing()}

    def check_log(self, *cases):
        errors = [each for each in self._caplog.records if each.exc_info or each.levelno >= logging.ERROR]
        assert not errors, "\n".join([errors[0].getMessage(), *map(str, cases)])

    async def check_unharmed(self):
        self.check_log()
        assert self._open_sessions() == self._sessions
        reports = await self._reports(INNOCENT)
        assert {each.exec_type for each in reports} == {ReportType.NEW}
        assert sorted(map(client_id, reports)) == sorted(self.innocent_ids)

    async def count_executed(self):
        """How many odd requests have reached the exchange, and how many of them in a batch with an innocent order."""
        innocent_entries = {each.index for each in await self._reports(INNOCENT)}
        assert all(innocent_entries)
        executed = shared = 0
        for account in self.odd_accounts:
            reports = [each for each in await self._reports(account) if each.exec_type in _ENTRIES]
            entries = {each.index for each in reports if not client_id(each).startswith(USED)}
            executed += len(entries)
            shared += len(entries & innocent_entries)
        return executed, shared

    async def _reports(self, account):
        async with ExchangeReader(self.embedded.address, account=account) as reader:
            return [report async for page in reader.pages(reader.past_reports) for report in page.reports]


@asynccontextmanager
async def watched_venue(caplog, odd_clients, *, has_fix=False):
    """A venue in this event loop, so that what the test sends in one turn arrives together.

    COIN and FREE have a bid at 95, an offer at 105 and a last price of 100.  An account's name is ``A`` and its number.
    """
    odd_accounts = range(INNOCENT + 1, INNOCENT + 1 + odd_clients)
    lines = [_FILE, "venue = { test = true, clock_speed = 1 }"]
    for number in (INNOCENT, *odd_accounts, _HOUSE):
        lines.append(f"accounts.A{number}.number = {number}")
        if number != INNOCENT:
            lines.append(f'accounts.A{number}.funds = {{ ETH = "1000000", EUR = "100000000" }}')
        if has_fix and number != _HOUSE:
            lines.append(f'accounts.A{number}.fix.sender_comp_id = "A{number}"')
    with scratch_directory() as directory:
        async with embed_venue(read_venue("<venue>", "\n".join(lines)), directory, lambda _event: None) as embedded:
            async with ExchangeClient(embedded.address, account=_HOUSE) as house:
                orders = ((BUY, "1", "100"), (SELL, "1", "100"), (BUY, "500000", "95"), (SELL, "500000", "105"))
                for symbol in ("COIN", "FREE"):
                    for number, order in enumerate(orders):
                        await house.new_order(symbol, *order, cl_ord_id=f"{symbol}-{number}")
            yield WatchedVenue(embedded, odd_accounts, caplog)
