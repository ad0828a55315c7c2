"""The rule of instruments that are changed or delisted: what becomes of their orders and positions.

Most rules compare a node with the oracle.  The oracle runs the same exchange, so it shares every mistake in these
changes.  This rule therefore keeps its own model of instruments, open orders and positions, from commands and reports.
"""

from collections import defaultdict
from typing import Final, NamedTuple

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
    KIND_PAYOUT,
    KIND_REDEMPTION,
    KIND_RULES,
    KIND_SPOT_LISTING,
)
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.spot_listing import SpotListing, unpack_spot_listing
from matchengine.exchange.types import CommandType, ExecType, Listing, Reason, Rule, Side
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.market_operator import ACCOUNTS
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.util.answers import size_of
from matchengine.venue.exchange_machine import RecordedExchange

_REJECTIONS: Final = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
#: The reasons for which a batch of rules is refused as a whole.
_REFUSALS: Final = (Reason.MALFORMED_BATCH, Reason.ASSET_RETIRED)
#: Sizes of ticks and lots are compared in units of 10^-18.
_DECIMALS: Final = 18
_ACCOUNTS: Final = range(ACCOUNTS[0], ACCOUNTS[1] + 1)


class _Position(NamedTuple):
    """What an account has traded in an instrument, in units that do not depend on the instrument's tick and lot."""

    bought: int = 0
    bought_notional: int = 0
    sold: int = 0
    sold_notional: int = 0

    def with_fill(self, side: int, quantity: int, price: int) -> _Position:
        """The position after a fill; a negative ``quantity`` takes a fill back."""
        notional = quantity * price
        if side == Side.BUY:
            return self._replace(bought=self.bought + quantity, bought_notional=self.bought_notional + notional)
        return self._replace(sold=self.sold + quantity, sold_notional=self.sold_notional + notional)


#: By account and instrument.
type _Positions = dict[tuple[int, int], _Position]


class _PositionsRule(NamedTuple):
    """The accepted ``command`` of a batch, by its number, from which on ``instrument`` keeps positions."""

    command: int
    instrument: int


class _Listed(msgspec.Struct):
    """An instrument, with its tick and lot in units of 10^-18."""

    number: int
    tick: int
    lot: int
    is_delisted: bool = False
    #: Whether its trades count for positions, which the rule POSITIONS turns on.
    keeps_positions: bool = False
    #: The number of the instrument that a change has put in its place, and that has its positions; 0 if there is none.
    successor: int = 0


class ListedInstruments(Checker):
    """An instrument is changed or delisted when none of its orders is open, and nothing happens in it afterwards.

    A change of the tick or the lot leaves the quantities and notionals of positions as they are.
    """

    name = "listed instruments"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._executions = Executions()
        #: All instruments by their numbers, and the latest one of each symbol.
        self._listed: dict[int, _Listed] = {}
        self._latest: dict[bytes, _Listed] = {}
        #: The instrument of each open order, by order id.
        self._open: dict[int, int] = {}
        self._positions: _Positions = defaultdict(_Position)
        #: The ids of the trades that count for positions.  Only the bust of such a trade changes a position.
        self._booked_trades: set[int] = set()
        #: For each batch that has listed, changed or delisted an instrument: the positions right after it.
        self._expected: dict[bytes, _Positions] = {}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        exchange = process.user
        if not isinstance(exchange, RecordedExchange):
            return
        if self._executions.add(process, entry):
            # Each node executes in the order of the log, so the first executions of all batches come in that order too.
            self._read(process, entry, exchange)
            if answer_header(answer).kind == KIND_SPOT_LISTING:
                self._list_spot(process, entry, exchange.engine, *unpack_listed(answer))
            elif answer_header(answer).kind == KIND_INSTRUMENT:
                self._define(process, entry, *unpack_listed(answer))
            elif answer_header(answer).kind == KIND_CONTRACT:
                self._list_contract(*unpack_listed(answer))
            elif answer_header(answer).kind in (KIND_REDEMPTION, KIND_PAYOUT):
                self._redeem(process, exchange.engine)
        if entry.data in self._expected:
            self._compare(process, exchange.engine, self._expected[entry.data])

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if isinstance(process.user, RecordedExchange):
            self._compare(process, process.user.engine, self._positions)

    # --- definitions -----------------------------------------------------------------------

    def _define(self, process: SimulatedProcess, entry: Entry, number: int, reason: int) -> None:
        """Check the answer to a definition, which has the instrument's ``number``, and apply it to the model."""
        defined = _definition_in(entry.data)
        symbol = defined.symbol
        action = defined.listing
        tick = defined.tick_size * 10 ** (_DECIMALS - defined.price_decimals)
        lot = defined.lot_size * 10 ** (_DECIMALS - defined.quantity_decimals)
        new = _Listed(len(self._listed) + 1, tick, lot)
        old = self._latest.get(symbol)
        if reason not in self._allowed_reasons(action, old, new):
            self.broken(f"{process.id} answers {Listing(action).name} of {symbol.decode()} with {Reason(reason).name}")
        if reason:
            return
        self.context.count(f"instruments: {Listing(action).name.lower()}")
        if old is not None:
            old.is_delisted = True
        if action != Listing.DELIST:
            self._listed[new.number] = self._latest[symbol] = new
        if old is not None and action == Listing.CHANGE:
            self._move_positions(old, new)
        answered = old if old is not None and action == Listing.DELIST else new
        if number != answered.number:
            self.broken(f"{process.id} gives {symbol.decode()} the number {number}")
        self._expected[entry.data] = self._positions.copy()

    def _move_positions(self, old: _Listed, new: _Listed) -> None:
        old.successor = new.number
        new.keeps_positions = old.keeps_positions
        for account in _ACCOUNTS:
            self._positions[account, new.number] = self._positions.pop((account, old.number), _Position())

    def _list_spot(
        self, process: SimulatedProcess, entry: Entry, engine: MatchingEngine, number: int, reason: int
    ) -> None:
        self._define(process, entry, number, reason)
        if not reason and engine.instrument_assets(number) is None:
            self.broken(f"{process.id} lists instrument {number} without its assets")
        if not reason and any(each.rule == Rule.POSITIONS for each in _listing_in(entry.data).rules):
            self._listed[number].keeps_positions = True
        self.context.count("listings with assets", not reason)

    def _redeem(self, process: SimulatedProcess, engine: MatchingEngine) -> None:
        """Note the markets that a redemption has delisted."""
        for listed in self._latest.values():
            if listed.is_delisted or not engine.is_delisted(listed.number):
                continue
            if not _is_redeemed(engine, listed.number) or listed.number in self._open.values():
                self.broken(f"{process.id} delists instrument {listed.number}, which is in use, in a redemption")
            listed.is_delisted = True

    def _list_contract(self, number: int, reason: int) -> None:
        """A contract uses up a number.  The clearing house keeps its positions, so its sizes do not matter here."""
        if not reason:
            self._listed.setdefault(number, _Listed(number, tick=1, lot=1))

    def _allowed_reasons(self, action: int, old: _Listed | None, new: _Listed) -> tuple[Reason, ...]:
        """The reasons with which the exchange may answer a definition; ``old`` is the symbol's latest instrument."""
        if action == Listing.ADD:
            return (Reason.NONE if old is None or old.is_delisted else Reason.DUPLICATE_INSTRUMENT,)
        if old is None or old.is_delisted:
            return (Reason.UNKNOWN_INSTRUMENT if old is None else Reason.INSTRUMENT_DELISTED,)
        if old.number in self._open.values():
            return (Reason.ORDERS_ARE_OPEN,)
        divides_old_sizes = old.tick % new.tick == 0 and old.lot % new.lot == 0
        if action == Listing.DELIST or divides_old_sizes:
            return (Reason.NONE,)
        # The answer depends on whether all that the exchange keeps is a whole number of the new ticks and lots.
        return Reason.NONE, Reason.UNITS_DO_NOT_FIT

    def _compare(self, process: SimulatedProcess, engine: MatchingEngine, positions: _Positions) -> None:
        """Check that a node has no orders in delisted instruments, and exactly these positions."""
        for account in _ACCOUNTS:
            for order in engine.open_orders(account):
                if engine.is_delisted(order.instrument):
                    self.broken(f"{process.id} has an open order in instrument {order.instrument}, which is delisted")
        for listed in engine.instruments:
            if _is_redeemed(engine, listed.number):
                continue  # its positions are freed
            for account in _ACCOUNTS:
                found = _position(engine, account, self._listed[listed.number])
                if found != positions.get((account, listed.number), _Position()):
                    self.broken(f"{process.id} has other positions of account {account} in {listed} than it has traded")

    # --- orders ----------------------------------------------------------------------------

    def _read(self, process: SimulatedProcess, entry: Entry, exchange: RecordedExchange) -> None:
        """Apply the reports of the batch that the exchange has just executed to the model."""
        reports = [each for each in last_reports(exchange, entry) if each.exec_type != ExecType.MOVEMENT]
        # The first reports are notices of orders that time has ended.  They belong to no command of the batch.
        notices = max(size_of(exchange.engine.take_notices()) - ANSWER_HEADER_BYTES, 0) // REPORT_BYTES
        for report in reports[:notices]:
            self._learn(process, report)
        del reports[:notices]
        rules = _positions_rules(entry.data, reports)
        for report in reports:
            # A batch of rules can end an auction.  Those trades count only if the rule POSITIONS came earlier.
            while rules and report.command >= rules[0].command:
                self._listed[rules.pop(0).instrument].keeps_positions = True
            self._learn(process, report)
        for rule in rules:
            self._listed[rule.instrument].keeps_positions = True

    def _learn(self, process: SimulatedProcess, report: FullReport) -> None:
        exec_type = report.exec_type
        instrument = report.instrument
        if exec_type in _REJECTIONS or not instrument:
            return
        listed = self._listed[instrument]
        if exec_type == ExecType.TRADE_CANCEL:
            if report.trade_id in self._booked_trades:
                self._book(report, sign=-1)
            return
        if listed.is_delisted:
            self.broken(f"{process.id} reports {ExecType(exec_type).name} in a delisted instrument")
        if report.leaves_qty:
            self._open[report.order_id] = instrument
        else:
            self._open.pop(report.order_id, None)
        if exec_type == ExecType.TRADE and listed.keeps_positions:
            self._booked_trades.add(report.trade_id)
            self._book(report, sign=1)

    def _book(self, fill: FullReport, sign: int) -> None:
        """Add a fill to its account's position, or with the sign -1 take it back."""
        listed = self._listed[fill.instrument]
        quantity = sign * fill.last_qty * listed.lot
        price = fill.last_px * listed.tick
        # A bust may come after changes of the instrument, which have moved the position.
        while listed.successor:
            listed = self._listed[listed.successor]
        key = fill.account, listed.number
        self._positions[key] = self._positions[key].with_fill(fill.side, quantity, price)


def last_reports(exchange: RecordedExchange, entry: Entry) -> list[FullReport]:
    """The full reports of the batch in ``entry``, which the exchange has just executed."""
    *_, batch = exchange.journal.view.tables[-1].batches(entry.index - 1)
    return [each for chunk in batch.reports for each in unpack_full_reports(chunk)]


def _definition_in(batch: bytes) -> Definition:
    if batch_header(batch).kind != KIND_SPOT_LISTING:
        return unpack_definition(batch)
    return unpack_definition(pack_batch_header(KIND_INSTRUMENT, 1) + _listing_in(batch).definition)


def _listing_in(batch: bytes) -> SpotListing:
    listing = unpack_spot_listing(batch[BATCH_HEADER_BYTES:])
    assert listing is not None
    return listing


def _is_redeemed(engine: MatchingEngine, instrument: int) -> bool:
    assets = engine.instrument_assets(instrument)
    return assets is not None and engine.redemption(assets.base) is not None


def _positions_rules(data: bytes, reports: list[FullReport]) -> list[_PositionsRule]:
    """The commands of a batch that have turned positions on, in order."""
    if batch_header(data).kind != KIND_RULES or any(report.reason in _REFUSALS for report in reports):
        return []
    rejected = {report.command for report in reports if report.exec_type in _REJECTIONS}
    return [
        _PositionsRule(number, command.instrument)
        for number, command in enumerate(unpack_batch(data))
        if (command.type, command.setting) == (CommandType.SET_RULE, Rule.POSITIONS) and number not in rejected
    ]


def _position(engine: MatchingEngine, account: int, listed: _Listed) -> _Position:
    """The position that a node has, in the units of the model."""
    found = engine.position(account, listed.number)
    if found is None:
        return _Position()
    notional = listed.tick * listed.lot
    return _Position(
        bought=found.bought * listed.lot,
        bought_notional=found.bought_amount * notional,
        sold=found.sold * listed.lot,
        sold_notional=found.sold_amount * notional,
    )
