"""Trade busts: a trade is reversed by opposite postings, fees included.

Rules of this file.  The replicated state does not record the parties or the fees of a past trade, so the command
carries the trade's two full reports.  Of a bust, only the trade id is stored.  A bust does not undo triggered stops,
the last price or the statistics.  It is booked completely or not at all.  From level 8 on, it cancels orders whose
holds lock the funds that it has to take back, but only after checking that this frees enough.

A party may have spent what it received.  The command can name a covering account (``cover``) to pay that shortfall.
"""

from array import array
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Generator, Iterator, Sequence
from itertools import pairwise
from struct import Struct
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import astuple, replace

from matchengine.exchange import levels
from matchengine.exchange.bookings import Bookings, movement_report
from matchengine.exchange.books import BatchOutcome, Books
from matchengine.exchange.client_ids import MAX_TEXT_ID
from matchengine.exchange.codec import CommandRecord, pack_batch
from matchengine.exchange.full_reports import (
    WAITS,
    BalancePart,
    FullReport,
    MovementPart,
    SettlementPart,
    unpack_full_report,
    unpack_full_reports,
)
from matchengine.exchange.instruments import Instrument, InstrumentTable, ratios
from matchengine.exchange.money_codec import MoneyOutcome
from matchengine.exchange.movements import movements
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.types import (
    MAX_AMOUNT_UNITS,
    WHOLE_RATE,
    CommandType,
    ExecType,
    MovementKind,
    OrdStatus,
    Reason,
    Side,
    Unit,
)

#: The maximum number of busts.  The ids of busted trades are kept for ever, and this many fit into one snapshot chunk.
MAX_BUSTS: Final = 131_071

_COUNT: Final = Struct("<I")
_ORDERS_PER_STEP: Final = 64
_STATUSES: Final = frozenset(OrdStatus)
_ORDER_STATE: Final = ("ord_status", "leaves_qty", "cum_qty", "order_qty", "cum_notional")

#: Executes an internal batch on the books, in steps, ahead of the current batch.
type RunAhead = Callable[[bytes], Generator[None, None, BatchOutcome]]


class BustSetting(NamedTuple):
    """The context of a bust; ``reserved(account, asset)`` is the amount that open withdrawals have locked."""

    instruments: InstrumentTable
    bookings: Bookings
    reserved: Callable[[int, int], int]
    run_ahead: RunAhead

    @property
    def is_fair(self) -> bool:
        """Whether the rules of :data:`~.levels.FAIR_BUSTS` are in force."""
        return self.bookings.level >= levels.FAIR_BUSTS


class Busts:
    """The trades that were busted."""

    def __init__(self) -> None:
        #: Trade ids, in ascending order.
        self._ids = array("Q")

    def __len__(self) -> int:
        return len(self._ids)

    def __contains__(self, trade_id: int) -> bool:
        at = bisect_left(self._ids, trade_id)
        return at < len(self._ids) and self._ids[at] == trade_id

    def execute(
        self, reports: Sequence[FullReport], cover: int | None, setting: BustSetting
    ) -> Generator[None, None, MoneyOutcome]:
        """Bust the trade with these reports, in steps.  The account ``cover`` makes up any shortfall."""
        instruments, books = setting.instruments, setting.bookings.books
        fills, last_reports = (reports[:2], reports[2:]) if setting.is_fair else (reports, ())
        if setting.bookings.level < levels.RUNNING_FEES:
            # Older nodes cannot read a report's fee rounding, so all nodes ignore it below level RUNNING_FEES.
            fills = [replace(fill, fee_rounding=0) for fill in fills]
        if not _is_trade(fills, instruments, books) or not all(_is_of_order(each, fills) for each in last_reports):
            return MoneyOutcome(Reason.INVALID_TRADE)
        trade_id = fills[0].trade_id
        if trade_id in self:
            return MoneyOutcome(Reason.ALREADY_BUSTED, trade_id)
        if len(self._ids) == MAX_BUSTS:
            return MoneyOutcome(Reason.TOO_MANY_BUSTS, trade_id)
        corrections = {fill.side: _correction(fill, setting) for fill in fills if fill.fee is not None}
        if None in corrections.values():
            return MoneyOutcome(Reason.UNITS_DO_NOT_FIT, trade_id)
        if any(each.leaves_qty and _open_order(each.order_id, books) is None for each in last_reports):
            return MoneyOutcome(Reason.ORDER_HAS_ENDED, trade_id)
        orders = _Orders(fills, last_reports, setting)
        if setting.is_fair:
            # Process due events, such as expiries, first, so that the plan starts from current balances.
            yield from orders.run(b"")
        # A cancellation can let floating pegs trade, which changes balances, so the plan is made again after it.
        while (plan := _Plan(fills, cover, orders, setting)).to_free and plan.refusal is None:
            for (account, asset), amount in plan.to_free.items():
                yield from orders.cancel(account, asset, amount)
        if plan.refusal is not None:
            return plan.refusal
        insort(self._ids, trade_id)
        for report in plan.reports:
            correction = corrections.get(report.side)
            setting.bookings.book(report if correction is None else _unbook(report, correction, books))
        return MoneyOutcome(Reason.NONE, trade_id)

    def pack(self) -> bytes:
        """The ids, in snapshot format."""
        return _COUNT.pack(len(self._ids)) + self._ids.tobytes()

    def load(self, take: Callable[[int], bytes], last_trade_id: int) -> None:
        """Load the output of :meth:`pack`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        (count,) = _COUNT.unpack(take(_COUNT.size))
        if count > MAX_BUSTS:
            raise ValueError(f"snapshot: {count} busts are more than {MAX_BUSTS}")
        self._ids.frombytes(take(count * self._ids.itemsize))
        if any(first >= second for first, second in pairwise((0, *self._ids, last_trade_id + 1))):
            raise ValueError("snapshot: the ids of busts are not those of trades, in rising order")


# --- the terms of the trade ----------------------------------------------------------------


def _is_trade(fills: Sequence[FullReport], instruments: InstrumentTable, books: Books) -> bool:
    """Whether the fills are plausibly the two sides of one trade, so that reversing them conserves every asset."""
    terms = {(each.exec_type, each.trade_id, each.instrument, each.last_px, each.last_qty) for each in fills}
    if sorted(fill.side for fill in fills) != [Side.BUY, Side.SELL] or len(terms) != 1:
        return False
    ((exec_type, trade_id, instrument, price, lots),) = terms
    if exec_type != ExecType.TRADE or not 0 < trade_id <= books.totals()[2] or min(price, lots) <= 0:
        return False
    if instruments.get(instrument) is None or not all(_is_fill(fill, books) for fill in fills):
        return False
    if all(fill.settlement is None for fill in fills):
        return True
    assets = books.assets(instrument)
    return assets is not None and all(_is_settled(fill, assets) for fill in fills)


def _is_fill(fill: FullReport, books: Books) -> bool:
    return (
        0 < fill.order_id <= books.totals()[1]
        and books.account_sequence(fill.account) > 0
        and (fill.fee or 0) <= fill.last_px * fill.last_qty
        and fill.fee_rounding < (WHOLE_RATE if fill.fee else 1)
        and max(len(fill.text_id), len(fill.orig_text_id)) <= MAX_TEXT_ID
        and fill.movement is None
    )


def _is_settled(fill: FullReport, assets: InstrumentAssets) -> bool:
    settled, lots = fill.settlement, fill.last_qty
    if settled is None or fill.balance is None:
        return False
    amounts = {assets.base: lots * assets.base_per_lot, assets.quote: fill.last_px * lots * assets.quote_per_amount}
    paid, received = (assets.quote, assets.base) if fill.side == Side.BUY else (assets.base, assets.quote)
    return (
        (fill.balance.asset, settled.paid) == (paid, amounts[paid])
        and (settled.received_asset, settled.received) == (received, amounts[received])
        and abs(settled.fee) <= amounts.get(settled.fee_asset, -1)
        and all(abs(change) < MAX_AMOUNT_UNITS for change in _changes(fill).values())
    )


def _is_of_order(report: FullReport, fills: Sequence[FullReport]) -> bool:
    return report.ord_status in _STATUSES and any(report.order_id == fill.order_id for fill in fills)


def _with_symbol(instrument: int, instruments: InstrumentTable) -> list[Instrument]:
    """An instrument and its successors under the same symbol: a new tick size or lot size makes a new instrument."""
    traded = instruments.all()[instrument - 1]
    return [each for each in instruments.with_symbol(traded.symbol) if each.number >= instrument]


# --- orders --------------------------------------------------------------------------------


def _open_order(order_id: int, books: Books) -> FullReport | None:
    try:
        return unpack_full_report(books.order_status(order_id, 0))
    except KeyError:
        return None


def _held_asset(order: FullReport, books: Books) -> int | None:
    """The asset that an order's hold locks; None without assets, or for a market buy that is not a waiting stop."""
    if (assets := books.assets(order.instrument)) is None:
        return None
    if order.side == Side.SELL:
        return assets.base
    return assets.quote if order.price or order.flags & WAITS else None


class _Orders:
    """Cancels orders for a bust, and tracks the state of the trade's two orders, even if they end meanwhile."""

    def __init__(self, fills: Sequence[FullReport], last_reports: Sequence[FullReport], setting: BustSetting) -> None:
        self._books = setting.bookings.books
        self._run_ahead = setting.run_ahead
        self._ids = {fill.order_id for fill in fills}
        self._last = {each.order_id: each for each in last_reports}

    def state(self, fill: FullReport) -> dict[str, int]:
        """The current status and quantities of a fill's order, as fields of a report."""
        now = _open_order(fill.order_id, self._books) or self._last.get(fill.order_id)
        if now is None:
            # The order has ended, but the command does not say how.  The bust report must not show it as open.
            return {"ord_status": OrdStatus.CANCELED if fill.leaves_qty else OrdStatus.FILLED, "leaves_qty": 0}
        return {name: getattr(now, name) for name in _ORDER_STATE}

    def run(self, records: bytes) -> Generator[None]:
        """Let the books execute commands ahead of the bust."""
        outcome = yield from self._run_ahead(pack_batch(records))
        for place, chunk in enumerate(outcome.full_reports):
            if place:
                yield
            self._last |= {each.order_id: each for each in unpack_full_reports(chunk) if each.order_id in self._ids}

    def cancel(self, account: int, asset: int, amount: int) -> Generator[None]:
        """Cancel an account's orders that hold an asset, newest first, until ``amount`` has been freed."""
        books = self._books
        needed = books.balance(account, asset).free + amount
        for place, order_id in enumerate(sorted(books.order_ids(account), reverse=True), 1):
            if books.balance(account, asset).free >= needed:
                return
            # The order may have been cancelled together with its other OCO leg.
            order = _open_order(order_id, books)
            if order and _held_asset(order, books) == asset:
                command = CommandRecord(CommandType.CANCEL, account=account, orig_cl_ord_id=order.cl_ord_id)
                yield from self.run(command.pack())
            if not place % _ORDERS_PER_STEP:
                yield


# --- balances ------------------------------------------------------------------------------


def _changes(report: FullReport) -> Counter[int]:
    """The net change of each asset for the report's account, fee included."""
    changes: Counter[int] = Counter()
    for row in movements(report):
        changes[row.asset] += row.amount
    return changes


def _opposites(
    fills: Sequence[FullReport], cover: int | None, orders: _Orders, setting: BustSetting
) -> Iterator[FullReport]:
    """The reversing report for each party, each followed by the fee account's report if there was a fee."""
    # From level FAIR_BUSTS on, if the covering account is a party to the trade, reverse its fill first: it may need the
    # proceeds to pay for the other party.  Otherwise reverse a rebate first, because the fee account may need that
    # money to refund the other party's fee.
    first = cover if setting.is_fair else None
    for fill in sorted(fills, key=lambda each: (each.account != first, each.settlement.fee if each.settlement else 0)):
        report = replace(fill, exec_type=ExecType.TRADE_CANCEL, command=0, balance=None, **orders.state(fill))
        settled, assets = fill.settlement, setting.bookings.books.assets(fill.instrument)
        if settled is None or fill.balance is None or assets is None:
            yield report
            continue
        opposite = SettlementPart(
            settled.received, settled.paid, -settled.fee, settled.fee_asset, fill.balance.asset, 0, 0
        )
        yield replace(report, balance=BalancePart(settled.received_asset, 0, 0), settlement=opposite)
        if settled.fee:
            refund = MovementPart(-settled.fee, MovementKind.FEE, fill.account)
            yield _movement(fill, _fee_account(fill.instrument, assets, setting), settled.fee_asset, refund)


def _fee_account(instrument: int, traded: InstrumentAssets, setting: BustSetting) -> int:
    """The account that refunds a fee: from level FAIR_BUSTS on, the fee account of the symbol's latest instrument.

    A relisting with other assets counts as another market, and is skipped.
    """
    heirs = _with_symbol(instrument, setting.instruments) if setting.is_fair else ()
    for heir in reversed(heirs):
        assets = setting.bookings.books.assets(heir.number)
        if assets is not None and (assets.base, assets.quote) == (traded.base, traded.quote):
            return assets.fee_account
    return traded.fee_account


def _movement(trade: FullReport, account: int, asset: int, movement: MovementPart) -> FullReport:
    return movement_report(account, asset, movement, instrument=trade.instrument, trade_id=trade.trade_id)


class _Plan:
    """A dry run of a bust against the current balances; building the plan changes nothing.

    ``reports`` has the reversing postings and the covering account's payments.  ``to_free`` has the amounts that
    cancellations must free first, by account and asset.  If an account is short of funds, ``refusal`` is set, and the
    other two are meaningless.
    """

    def __init__(self, fills: Sequence[FullReport], cover: int | None, orders: _Orders, setting: BustSetting) -> None:
        self.reports: list[FullReport] = []
        self.to_free: Counter[tuple[int, int]] = Counter()
        self.refusal: MoneyOutcome | None = None
        self._trade, self._cover, self._setting = fills[0], cover, setting
        # Whether the covering account takes over the lots that a party cannot give back.  In a self-trade it does not:
        # the party repays it in full instead.
        self._is_taken_over = setting.is_fair and fills[0].account != fills[1].account
        self._planned: Counter[tuple[int, int]] = Counter()
        #: Amounts that the covering account has paid without receiving lots in return, by account and asset.
        self._lent: Counter[tuple[int, int]] = Counter()
        for report in _opposites(fills, cover, orders, setting):
            self.refusal = self.refusal or self._add(report)
        # In a self-trade, the second reversal returns what the first one took, so the account repays the cover.
        for (account, asset), amount in self._lent.items():
            self._pay_cover(account, asset, amount)

    def _add(self, report: FullReport) -> MoneyOutcome | None:
        """Add a reversing report and any cover payments it needs; returns the refusal if an account is short."""
        account, cover, settled, lots_taken = report.account, self._cover, report.settlement, 0
        for asset, change in _changes(report).items():
            if (missing := self._missing(account, asset, -change)) > 0:
                if settled and self._is_taken_over:
                    # The covering account takes over whole lots at the trade price, so the party gets nothing for free.
                    per_lot = settled.paid // report.last_qty
                    lots_taken = min(-(-missing // per_lot), report.last_qty)
                    missing = max(missing, lots_taken * per_lot)
                payer, needed = (account, -change) if cover is None or cover == account else (cover, missing)
                if (available := self._free(payer, asset)) < needed:
                    return MoneyOutcome(Reason.INSUFFICIENT_FUNDS, report.trade_id, payer, asset, needed, available)
                self._pay(payer, account, asset, missing)
                self._lent[account, asset] += 0 if lots_taken else missing
            self._planned[account, asset] += change
        self.reports.append(report)
        if settled:
            self._pay_cover(account, settled.received_asset, lots_taken * settled.received // report.last_qty)
        return None

    def _missing(self, account: int, asset: int, needed: int) -> int:
        """How much of ``needed`` an account lacks.  From level FAIR_BUSTS on, first plans to free its orders' holds."""
        missing = needed - self._free(account, asset)
        if missing > 0 and self._setting.is_fair:
            # Funds reserved for a withdrawal cannot be freed, because the bank may already have paid them out.
            locked = self._setting.bookings.books.balance(account, asset).locked
            held = locked - self._setting.reserved(account, asset) - self.to_free[account, asset]
            if freed := min(missing, held):
                self.to_free[account, asset] += freed
                self._planned[account, asset] += freed
            return missing - freed
        return missing

    def _free(self, account: int, asset: int) -> int:
        return self._setting.bookings.books.balance(account, asset).free + self._planned[account, asset]

    def _pay_cover(self, account: int, asset: int, amount: int) -> None:
        """Move ``amount`` from ``account`` to the covering account, but no more than ``account`` has free."""
        if self._cover is not None and (amount := min(amount, self._free(account, asset))):
            self._pay(account, self._cover, asset, amount)

    def _pay(self, payer: int, payee: int, asset: int, amount: int) -> None:
        for account, change, other in (payer, -amount, payee), (payee, amount, payer):
            self.reports.append(_movement(self._trade, account, asset, MovementPart(change, MovementKind.COVER, other)))
            self._planned[account, asset] += change


# --- positions -----------------------------------------------------------------------------


class _Correction(msgspec.Struct, frozen=True):
    """A fill's contribution to a position, in the units of the instrument that holds the position now."""

    instrument: int
    lots: int
    notional: int
    exact_fee: int
    quote_fee: int
    base_fee: int


def _correction(fill: FullReport, setting: BustSetting) -> _Correction | None:
    """What to subtract from a position to undo a fill; None if a change of tick or lot size makes that fractional."""
    instruments, books = setting.instruments, setting.bookings.books
    # Such a change moves the positions to the next instrument with the symbol.
    traded, *_ = heirs = _with_symbol(fill.instrument, instruments)
    heir = next((each for each in heirs if books.position(fill.account, each.number) is not None), traded)
    up, down = ratios(traded, heir)
    booked = (fill.last_qty, Unit.LOTS), (fill.last_px * fill.last_qty, Unit.AMOUNT), (fill.exact_fee, Unit.AMOUNT)
    (lots, notional, fee), rests = zip(*(divmod(value * up[unit], down[unit]) for value, unit in booked), strict=True)
    settled, assets = fill.settlement, books.assets(fill.instrument)
    quote_fee = settled.fee if settled and assets and settled.fee_asset == assets.quote else 0
    base_fee = settled.fee - quote_fee if settled else 0
    has_fraction = any(rests) or (fee % WHOLE_RATE and setting.bookings.level < levels.RUNNING_FEES)
    return None if has_fraction else _Correction(heir.number, lots, notional, fee, quote_fee, base_fee)


def _unbook(report: FullReport, correction: _Correction, books: Books) -> FullReport:
    """Correct the account's position, and return the bust report with the corrected position."""
    instrument, lots, notional, exact_fee, quote_fee, base_fee = astuple(correction)
    books.unbook(report.account, instrument, report.side, lots, notional, exact_fee, quote_fee, base_fee)
    position = books.position(report.account, instrument)
    # After a relisting, the position is in other units than the report's instrument, and would be misread.
    if position is None or instrument != report.instrument:
        return replace(report, fee=None, fee_rounding=0, position=None)
    return replace(report, position=position.bought - position.sold)
