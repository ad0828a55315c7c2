"""The rule of instruments that are changed or delisted: what becomes of their orders and positions.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the log and from earlier reports.
"""

from collections import defaultdict
from typing import Final

import msgspec

from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    BATCH_HEADER_BYTES,
    REPORT_BYTES,
    Definition,
    answer_header,
    batch_header,
    pack_batch_header,
    unpack_batch,
    unpack_definition,
    unpack_listed,
)
from matchengine.exchange.full_reports import FullReport, unpack_full_reports
from matchengine.exchange.layout import (
    KIND_CONTRACT,
    KIND_INSTRUMENT,
    KIND_RULES,
    KIND_SPOT_LISTING,
)
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.spot_listing import unpack_spot_listing
from matchengine.exchange.types import CommandType, ExecType, Listing, Reason, Rule, Side
from matchengine.replication.raft.types import Entry, Index
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.market_operator import ACCOUNTS
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.util.answers import size_of
from matchengine.venue.exchange_machine import RecordedExchange

_REJECTIONS: Final = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
#: Sizes of ticks and lots are compared in units of 10^-18.
_DECIMALS: Final = 18

#: By account and instrument: what was bought and for how much, what was sold and for how much.
type _Positions = dict[tuple[int, int], tuple[int, int, int, int]]


class _Listed(msgspec.Struct):
    """An instrument with its tick and lot; ``is_booked`` says whether positions are, which a change gives ``heir``."""

    number: int
    tick: int
    lot: int
    is_delisted: bool = False
    is_booked: bool = False
    heir: int = 0


class ListedInstruments(Checker):
    """An instrument is changed or delisted when none of its orders is open, and nothing happens in it afterwards.

    Positions keep their worth in other ticks and lots.
    """

    name = "listed instruments"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: With their indexes, because empty batches are equal, and orders may expire with any of them.
        self._executed: set[tuple[Index, bytes]] = set()
        #: All instruments by their numbers, and the latest one of each symbol.
        self._listed: dict[int, _Listed] = {}
        self._latest: dict[bytes, _Listed] = {}
        #: The instrument of each open order.
        self._open: dict[int, int] = {}
        self._positions: _Positions = defaultdict(lambda: (0, 0, 0, 0))
        self._booked_trades: set[int] = set()
        #: What every node has to have behind a command that has changed an instrument.
        self._expected: dict[bytes, _Positions] = {}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        exchange = process.user
        if not isinstance(exchange, RecordedExchange):
            return
        if (entry.index, entry.data) not in self._executed:
            # Some node has executed every entry before, so this is the first time in the order of the log.
            self._executed.add((entry.index, entry.data))
            self._read(process, entry, exchange)
            if answer_header(answer).kind == KIND_SPOT_LISTING:
                self._list_spot(process, entry, exchange.engine, *unpack_listed(answer))
            elif answer_header(answer).kind == KIND_INSTRUMENT:
                self._define(process, entry, *unpack_listed(answer))
            elif answer_header(answer).kind == KIND_CONTRACT:
                self._list_contract(*unpack_listed(answer))
        if entry.data in self._expected:
            self._compare(process, exchange.engine, self._expected[entry.data])

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if isinstance(process.user, RecordedExchange):
            self._compare(process, process.user.engine, self._positions)

    # --- definitions -----------------------------------------------------------------------

    def _define(self, process: SimulatedProcess, entry: Entry, number: int, reason: int) -> None:
        defined = _definition_in(entry.data)
        symbol, action = defined.symbol, defined.listing
        tick = defined.tick_size * 10 ** (_DECIMALS - defined.price_decimals)
        new = _Listed(len(self._listed) + 1, tick, defined.lot_size * 10 ** (_DECIMALS - defined.quantity_decimals))
        old = self._latest.get(symbol)
        right = self._reasons(action, old, new)
        if reason not in right:
            self.broken(f"{process.id} answers {Listing(action).name} of {symbol.decode()} with {Reason(reason).name}")
        if reason:
            return
        self.context.count(f"instruments: {Listing(action).name.lower()}")
        if old is not None:
            old.is_delisted = True
        if action != Listing.DELIST:
            self._listed[new.number] = self._latest[symbol] = new
        if old is not None and action == Listing.CHANGE:
            new.is_booked, old.heir = old.is_booked, new.number
            for account in range(ACCOUNTS[0], ACCOUNTS[1] + 1):
                self._positions[account, new.number] = self._positions.pop((account, old.number), (0, 0, 0, 0))
        if number != (old if action == Listing.DELIST and old else new).number:
            self.broken(f"{process.id} gives {symbol.decode()} the number {number}")
        self._expected[entry.data] = self._positions.copy()

    def _list_spot(
        self, process: SimulatedProcess, entry: Entry, engine: MatchingEngine, number: int, reason: int
    ) -> None:
        self._define(process, entry, number, reason)
        if not reason and engine.instrument_assets(number) is None:
            self.broken(f"{process.id} lists instrument {number} without its assets")
        self.context.count("listings with assets", not reason)

    def _list_contract(self, number: int, reason: int) -> None:
        """A contract uses up a number.  Its positions are not booked in this way, so its sizes do not matter."""
        if not reason:
            self._listed.setdefault(number, _Listed(number, tick=1, lot=1))

    def _reasons(self, action: int, old: _Listed | None, new: _Listed) -> tuple[Reason, ...]:
        """How a definition may be answered."""
        if action == Listing.ADD:
            return (Reason.NONE if old is None or old.is_delisted else Reason.DUPLICATE_INSTRUMENT,)
        if old is None or old.is_delisted:
            return (Reason.UNKNOWN_INSTRUMENT if old is None else Reason.INSTRUMENT_DELISTED,)
        if old.number in self._open.values():
            return (Reason.ORDERS_ARE_OPEN,)
        if action == Listing.DELIST or (old.tick % new.tick == 0 and old.lot % new.lot == 0):
            return (Reason.NONE,)
        return Reason.NONE, Reason.UNITS_DO_NOT_FIT

    def _compare(self, process: SimulatedProcess, engine: MatchingEngine, positions: _Positions) -> None:
        """Check that a node has no orders in delisted instruments, and exactly these positions."""
        for account in range(ACCOUNTS[0], ACCOUNTS[1] + 1):
            for order in engine.open_orders(account):
                if engine.is_delisted(order.instrument):
                    self.broken(f"{process.id} has an open order in instrument {order.instrument}, which is delisted")
        for listed in engine.instruments:
            for account in range(ACCOUNTS[0], ACCOUNTS[1] + 1):
                found = _position(engine, account, self._listed[listed.number])
                if found != positions.get((account, listed.number), (0, 0, 0, 0)):
                    self.broken(f"{process.id} has other positions of account {account} in {listed} than it has traded")

    # --- orders ----------------------------------------------------------------------------

    def _read(self, process: SimulatedProcess, entry: Entry, exchange: RecordedExchange) -> None:
        """Learn from the reports about the last batch, those of orders that ended before it first."""
        reports = [each for each in last_reports(exchange, entry) if each.exec_type != ExecType.MOVEMENT]
        notices = max(size_of(exchange.engine.take_notices()) - ANSWER_HEADER_BYTES, 0) // REPORT_BYTES
        for report in reports[:notices]:
            self._learn(process, report)
        del reports[:notices]
        begins = _bookings(entry.data, reports)
        for report in reports:
            # Orders may trade within a batch of rules, behind the one that lets positions be booked.
            while begins and report.command >= begins[0][0]:
                self._listed[begins.pop(0)[1]].is_booked = True
            self._learn(process, report)
        for _, instrument in begins:
            self._listed[instrument].is_booked = True

    def _learn(self, process: SimulatedProcess, report: FullReport) -> None:
        exec_type, instrument, order_id = report.exec_type, report.instrument, report.order_id
        if exec_type in _REJECTIONS or not instrument:
            return
        listed = self._listed[instrument]
        if exec_type == ExecType.TRADE_CANCEL:
            if report.trade_id in self._booked_trades:
                self._book(report, -1)
            return
        if listed.is_delisted:
            self.broken(f"{process.id} reports {ExecType(exec_type).name} in a delisted instrument")
        if report.leaves_qty:
            self._open[order_id] = instrument
        else:
            self._open.pop(order_id, None)
        if exec_type == ExecType.TRADE and listed.is_booked:
            self._booked_trades.add(report.trade_id)
            self._book(report, 1)

    def _book(self, fill: FullReport, sign: int) -> None:
        listed = self._listed[fill.instrument]
        quantity, price = sign * fill.last_qty * listed.lot, fill.last_px * listed.tick
        while listed.heir:
            listed = self._listed[listed.heir]
        place = fill.account, listed.number
        bought, bought_amount, sold, sold_amount = self._positions[place]
        if fill.side == Side.BUY:
            self._positions[place] = bought + quantity, bought_amount + quantity * price, sold, sold_amount
        else:
            self._positions[place] = bought, bought_amount, sold + quantity, sold_amount + quantity * price


def last_reports(exchange: RecordedExchange, entry: Entry) -> list[FullReport]:
    """Those of the batch of an entry that the exchange has just executed."""
    *_, batch = exchange.journal.view.tables[-1].batches(entry.index - 1)
    return [each for chunk in batch.reports for each in unpack_full_reports(chunk)]


def _definition_in(batch: bytes) -> Definition:
    if batch_header(batch).kind != KIND_SPOT_LISTING:
        return unpack_definition(batch)
    listing = unpack_spot_listing(batch[BATCH_HEADER_BYTES:])
    assert listing is not None
    return unpack_definition(pack_batch_header(KIND_INSTRUMENT, 1) + listing.definition)


def _bookings(data: bytes, reports: list[FullReport]) -> list[tuple[int, int]]:
    """At which of its commands a batch of rules begins to book positions, and in which instruments."""
    if batch_header(data).kind != KIND_RULES or any(report.reason == Reason.MALFORMED_BATCH for report in reports):
        return []
    rejected = {report.command for report in reports if report.exec_type in _REJECTIONS}
    return [
        (position, command.instrument)
        for position, command in enumerate(unpack_batch(data))
        if (command.type, command.setting) == (CommandType.SET_RULE, Rule.POSITIONS) and position not in rejected
    ]


def _position(engine: MatchingEngine, account: int, listed: _Listed) -> tuple[int, int, int, int]:
    found = engine.position(account, listed.number)
    if found is None:
        return 0, 0, 0, 0
    notional = listed.tick * listed.lot
    return (
        found.bought * listed.lot,
        found.bought_amount * notional,
        found.sold * listed.lot,
        found.sold_amount * notional,
    )
