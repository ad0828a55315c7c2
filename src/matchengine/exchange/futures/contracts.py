"""Contracts: their terms, their prices, and the batch that lists one.

Rules of this file.  Amounts are in the smallest unit of the settlement asset.  A mark is finer than a tick, and counts
in the last of :func:`~matchengine.exchange.decimals.mark_decimals`.  The highest price times the largest position is at
most MAX_NOTIONAL, so the sums of all accounts fit the 128 bits that reports and snapshots have for them.
"""

import struct
from bisect import bisect_left
from itertools import pairwise
from math import isqrt
from typing import Final

import msgspec

from matchengine.exchange.assets import MAX_CONTRACT_ASSET
from matchengine.exchange.codec import BATCH_HEADER_BYTES, Definition, pack_batch_header, pack_definition
from matchengine.exchange.decimals import marks_per_tick
from matchengine.exchange.full_reports import pack_amount, unpack_amount
from matchengine.exchange.futures.ladder import Ladder
from matchengine.exchange.instruments import Instrument, is_definition
from matchengine.exchange.layout import KIND_CONTRACT
from matchengine.exchange.queries import Asset
from matchengine.exchange.types import MAX_INT64, WHOLE_RATE, Reason, Side

MAX_NOTIONAL: Final = 10**28
MAX_BRACKETS: Final = 32
MAX_LEVERAGE: Final = 1000
MAX_FEE: Final = WHOLE_RATE // 10
#: The alarms of ``liquidation.py`` rely on this bound.
MAX_MAINTENANCE_RATE: Final = WHOLE_RATE // 2
#: Funding rates have as many decimals as Binance's.
FUNDING_DECIMALS: Final = 8
WHOLE_FUNDING_RATE: Final = 10**FUNDING_DECIMALS
MAX_FUNDING_RATE: Final = WHOLE_FUNDING_RATE // 20
DEFAULT_FUNDING_RATE: Final = WHOLE_FUNDING_RATE // 10_000
#: A market order trades at most this many percent beyond the mark, as in Binance's largest contracts.
MARKET_BOUND_PERCENT: Final = 5
KEPT_FUNDINGS: Final = 1000
FUNDING_HOURS: Final = (1, 2, 3, 4, 6, 8, 12, 24)

_AN_HOUR_NS: Final = 3600 * 10**9
#: asset, fund account, fee account, maker fee, taker fee, funding hours, brackets, minimum notional
_TERMS: Final = struct.Struct("<IIIIIBB2x16s")
#: cap, maximum leverage, maintenance rate
_BRACKET: Final = struct.Struct("<16sII")


def cut(dividend: int, divisor: int) -> int:
    """The quotient, cut towards zero as Binance cuts amounts; the divisor is above 0."""
    if dividend < 0:
        return -(-dividend // divisor)
    return dividend // divisor


class Bracket(msgspec.Struct, frozen=True, gc=False):
    """The rules for a notional up to ``cap``; the rate is in millionths."""

    cap: int
    max_leverage: int
    maintenance_rate: int


class ContractTerms(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """What an operator decides about a contract; fees are in millionths."""

    asset: int
    fund_account: int
    fee_account: int
    maker_fee: int
    taker_fee: int
    funding_hours: int
    min_notional: int
    brackets: tuple[Bracket, ...]

    def fault(self) -> str:
        """The first rule that these terms break, with its field and value, or ""."""
        if self.asset > MAX_CONTRACT_ASSET:
            return f"asset: it has the number {self.asset}, and a contract needs one of the first {MAX_CONTRACT_ASSET}"
        for field, fee in ("maker_fee", self.maker_fee), ("taker_fee", self.taker_fee):
            if fee > MAX_FEE:
                return f"{field}: {fee} millionths are above the limit of {MAX_FEE}"
        if self.funding_hours not in FUNDING_HOURS:
            return f"funding_hours: {self.funding_hours} does not divide 24"
        if not 0 <= self.min_notional <= MAX_NOTIONAL:
            return f"min_notional: {self.min_notional} units are not from 0 to {MAX_NOTIONAL}"
        if not 1 <= len(self.brackets) <= MAX_BRACKETS:
            return f"brackets: {len(self.brackets)} are not 1 to {MAX_BRACKETS}"
        for number, bracket in enumerate(self.brackets, 1):
            if fault := _fault_of_bracket(bracket):
                return f"brackets: in bracket {number}, {fault}"
        for number, (lower, higher) in enumerate(pairwise(self.brackets), 2):
            if higher.cap <= lower.cap:
                return f"brackets: the cap of bracket {number} is not above the previous cap"
            if higher.max_leverage > lower.max_leverage or higher.maintenance_rate < lower.maintenance_rate:
                return f"brackets: bracket {number} has a higher leverage or a lower rate than the previous bracket"
        return ""

    def pack(self) -> bytes:
        """Their bytes in the batch that lists a contract, and in snapshots."""
        head = _TERMS.pack(
            self.asset,
            self.fund_account,
            self.fee_account,
            self.maker_fee,
            self.taker_fee,
            self.funding_hours,
            len(self.brackets),
            pack_amount(self.min_notional),
        )
        rows = [_BRACKET.pack(pack_amount(b.cap), b.max_leverage, b.maintenance_rate) for b in self.brackets]
        return head + b"".join(rows)


def _fault_of_bracket(bracket: Bracket) -> str:
    if not 0 < bracket.cap <= MAX_NOTIONAL:
        return f"the cap of {bracket.cap} units is not from 1 to {MAX_NOTIONAL}"
    if not 1 <= bracket.max_leverage <= MAX_LEVERAGE:
        return f"the leverage {bracket.max_leverage} is not from 1 to {MAX_LEVERAGE}"
    if bracket.maintenance_rate > MAX_MAINTENANCE_RATE:
        return f"the maintenance rate of {bracket.maintenance_rate} millionths is above {MAX_MAINTENANCE_RATE}"
    if bracket.maintenance_rate * bracket.max_leverage >= WHOLE_RATE:
        return f"a position at {bracket.max_leverage}x would begin below its maintenance margin"
    return ""


def unpack_terms(packed: bytes) -> tuple[ContractTerms, bytes]:
    """The terms with which some bytes begin, and the rest; ValueError if they are cut off."""
    if len(packed) < _TERMS.size:
        raise ValueError(f"contract: {len(packed)} bytes are too few for its terms")
    asset, fund_account, fee_account, maker_fee, taker_fee, hours, count, min_notional = _TERMS.unpack_from(packed)
    end = _TERMS.size + count * _BRACKET.size
    if len(packed) < end:
        raise ValueError(f"contract: {len(packed)} bytes are too few for {count} brackets")
    rows = _BRACKET.iter_unpack(packed[_TERMS.size : end])
    terms = ContractTerms(
        asset=asset,
        fund_account=fund_account,
        fee_account=fee_account,
        maker_fee=maker_fee,
        taker_fee=taker_fee,
        funding_hours=hours,
        min_notional=unpack_amount(min_notional),
        brackets=tuple(Bracket(unpack_amount(cap), leverage, rate) for cap, leverage, rate in rows),
    )
    return terms, packed[end:]


def pack_listing(definition: Definition, terms: ContractTerms) -> bytes:
    """The batch that lists a contract, or gives the contract with this definition other terms."""
    return pack_batch_header(KIND_CONTRACT, 1) + terms.pack() + pack_definition(definition)[BATCH_HEADER_BYTES:]


def unpack_listing(body: bytes) -> tuple[bytes, ContractTerms] | None:
    """The packed definition and the terms that follow the header of such a batch; None for other bytes."""
    try:
        terms, definition = unpack_terms(body)
    except ValueError:
        return None
    return (definition, terms) if is_definition(definition) else None


class PastFunding(msgspec.Struct, frozen=True, gc=False):
    """When funding was due, and at which rate and mark it was paid."""

    time: int
    rate: int
    mark: int


class Contract:
    """A listed contract with its prices.  ``unit`` is the amount that one tick times one lot is worth."""

    def __init__(self, instrument: Instrument, asset: Asset, terms: ContractTerms) -> None:
        self.instrument = instrument
        self.number = instrument.number
        self.asset = asset
        size = instrument.tick_size * instrument.lot_size * 10**asset.decimals
        self.unit: int
        self.unit, self._unit_rest = divmod(size, 10 ** (instrument.price_decimals + instrument.quantity_decimals))
        self.marks_per_tick = marks_per_tick(instrument)
        #: In lots, together with the open orders on its side.
        self.largest_position = isqrt(MAX_NOTIONAL // max(self.unit, 1))
        #: In ticks.  As a mark, it fits 64 bits.
        self.highest_price = min(self.largest_position, MAX_INT64 // self.marks_per_tick)
        #: In ticks; 0 before the first trade.
        self.last_price = 0
        #: 0 if there is none yet.
        self.mark = 0
        self.is_pinned = False
        #: Whether the mark stays where it was pinned, until an index or an operator pins it again.
        self.is_released = False
        #: Whether the level FIXED_MARKS is in force.  Below it, a mark that is not pinned is the last price.
        self.has_fixed_marks = False
        self.funding_rate = DEFAULT_FUNDING_RATE
        self.funding_time = 0
        self.fundings: list[PastFunding] = []
        #: The resting orders of all accounts, by side.
        self.depth: dict[int, Ladder] = {Side.BUY: Ladder(1), Side.SELL: Ladder(-1)}
        #: By account, the rates that replace those of the terms.  The books keep them, and these are copies.
        self._own_maker_fees: dict[int, int] = {}
        self._own_taker_fees: dict[int, int] = {}
        #: The highest of those taker rates, or None if it has to be looked up.
        self._highest_own_taker_fee: int | None = 0
        self.set_terms(terms)

    def set_terms(self, terms: ContractTerms) -> None:
        """Take other terms."""
        self.terms = terms
        self._caps = [bracket.cap for bracket in terms.brackets]
        #: The amount of each bracket, in millionths of a unit.
        self.exact_amounts = [0]
        for lower, higher in pairwise(terms.brackets):
            step = lower.cap * (higher.maintenance_rate - lower.maintenance_rate)
            self.exact_amounts.append(self.exact_amounts[-1] + step)

    def set_own_rates(self, account: int, maker_fee: int | None, taker_fee: int | None) -> None:
        """Take an account's own fee rates; with None, it pays the rate of the terms."""
        self._highest_own_taker_fee = None
        for own_fees, rate in (self._own_maker_fees, maker_fee), (self._own_taker_fees, taker_fee):
            if rate is None:
                own_fees.pop(account, None)
            else:
                own_fees[account] = rate

    def maker_fee(self, account: int) -> int:
        """The rate that an account pays as a maker."""
        return self._own_maker_fees.get(account, self.terms.maker_fee)

    def taker_fee(self, account: int) -> int:
        """The rate that an account pays as a taker."""
        return self._own_taker_fees.get(account, self.terms.taker_fee)

    def highest_own_taker_fee(self) -> int:
        """The highest taker rate that is an account's own, or 0."""
        if self._highest_own_taker_fee is None:
            self._highest_own_taker_fee = max(self._own_taker_fees.values(), default=0)
        return self._highest_own_taker_fee

    def fault(self) -> Reason:
        """Why the contract cannot be listed, or NONE."""
        if self.terms.fault():
            return Reason.INVALID_CONTRACT
        if self._unit_rest or not self.highest_price:
            return Reason.UNITS_DO_NOT_FIT
        return Reason.NONE

    def plan_funding(self, time: int) -> None:
        """Make funding due at the first of its times after ``time``."""
        self.funding_time = self.last_funding_time(time) + self.terms.funding_hours * _AN_HOUR_NS

    def last_funding_time(self, time: int) -> int:
        """The last of its funding times up to ``time``."""
        return time - time % (self.terms.funding_hours * _AN_HOUR_NS)

    @property
    def pinned_mark(self) -> int:
        """The mark price if it is pinned, or 0."""
        return self.mark if self.is_pinned else 0

    @property
    def last_price_as_mark(self) -> int:
        """The last price in the unit of marks."""
        return self.last_price * self.marks_per_tick

    @property
    def is_mark_last_price(self) -> bool:
        """Whether every trade moves the mark to its own price."""
        return not (self.is_pinned or self.has_fixed_marks)

    def set_mark(self, mark: int) -> None:
        """Pin the mark, or with 0 release it."""
        was_ever_pinned = self.is_pinned or self.is_released
        self.is_pinned = bool(mark)
        self.is_released = self.has_fixed_marks and was_ever_pinned and not mark
        self.mark = self.last_price_as_mark if self.is_mark_last_price else mark or self.mark

    def market_bound(self, side: int) -> int:
        """In ticks.  Without it, whoever empties the book could take the whole wallet of the next market order."""
        sign = 1 if side == Side.BUY else -1
        # Rounded away from the mark, so that a coarse tick leaves a price to trade at.
        return -sign * (-sign * self.mark * (100 + sign * MARKET_BOUND_PERCENT) // (100 * self.marks_per_tick))

    @property
    def highest_mark(self) -> int:
        """The highest price as a mark."""
        return self.highest_price * self.marks_per_tick

    @property
    def max_leverage(self) -> int:
        """The leverage that the smallest positions may have."""
        return self.terms.brackets[0].max_leverage

    def value(self, lots: int, mark: int) -> int:
        """What this many lots are worth at a mark, with their sign."""
        return cut(lots * mark * self.unit, self.marks_per_tick)

    def bracket_of(self, notional: int) -> int:
        """The index of the bracket for a notional that is not below 0; beyond all caps, the last one."""
        return min(bisect_left(self._caps, notional), len(self._caps) - 1)

    def maintenance_margin(self, notional: int) -> int:
        """For a notional that is not below 0."""
        at = self.bracket_of(notional)
        return (notional * self.terms.brackets[at].maintenance_rate - self.exact_amounts[at]) // WHOLE_RATE

    def max_notional(self, leverage: int) -> int:
        """The last cap that allows a leverage."""
        return max(bracket.cap for bracket in self.terms.brackets if bracket.max_leverage >= leverage)
