"""What each account has traded in each instrument, and its limits there."""

from __future__ import annotations

from typing import Final, final

from librt.vecs import append, vec
from mypy_extensions import i32, i64

from matchengine.exchange.kernel.codes import (
    AMOUNT,
    AMOUNT_OUT_OF_LIMITS,
    BUY,
    LOTS,
    LOW_32,
    MAX_INT64,
    MAX_ORDER_AMOUNT,
    MAX_ORDER_QUANTITY,
    MAX_POSITION,
    POSITION_OUT_OF_LIMITS,
    QUANTITY_OUT_OF_LIMITS,
)
from matchengine.exchange.kernel.number_table import NumberTable
from matchengine.exchange.kernel.order_checks import signed_32
from matchengine.exchange.kernel.rows import IN_BLOCK, Rows
from matchengine.exchange.kernel.units import Units
from matchengine.exchange.kernel.wide_numbers import WORDS, add, add_product, put, whole

#: Limits of one instrument have numbers from this one on.
FIRST: Final = MAX_ORDER_QUANTITY
LIMITS: Final = 3
#: Quantities and amounts of what was bought and sold, and fees.
SUMS: Final = 5
#: Behind the sums: what is open to buy and to sell, as far as the ledger counts that.
_OPEN: Final = SUMS
#: Words of a position: its limits, then its sums and what is open.
WIDTH: Final = LIMITS + (SUMS + 2) * WORDS
#: A pair is a number of 32 bits: 2^20 accounts with 2^12 instruments each.
_INSTRUMENTS: Final = 4096
_MILLION: Final = 1_000_000
#: Larger sums are not converted to other units.  It leaves room for more trades than there can be.
_MOST: Final[int] = 1 << 160


@final
class Positions:
    """A slot for each pair of an account's slot and a holder.

    Each instrument has a holder, a number under which its positions are found.  One that takes the place of another
    gets the holder of that, so its positions are where they were.
    """

    def __init__(self, multiplier: i64) -> None:
        self.pairs: Final = NumberTable(multiplier)
        self.rows: Final = Rows(WIDTH)
        #: By instrument, its holder, or 0 if another one has that now; and by holder, the instrument.
        self.holders: vec[i32] = vec[i32]([0])
        self.instruments: vec[i32] = vec[i32]([0])

    def open_book(self) -> None:
        """Make a holder for the next instrument."""
        number = i32(len(self.holders))
        self.holders = append(self.holders, number)
        self.instruments = append(self.instruments, number)

    def find(self, account: i64, instrument: i64) -> i64:
        """The slot of an account's slot and an instrument, or 0."""
        # An instrument that was replaced has handed its positions over, and has no holder.
        holder = i64(self.holders[instrument])
        return self.pairs.find(signed_32((account - 1) * _INSTRUMENTS + holder - 1)) if holder != 0 else 0

    def slot(self, account: i64, instrument: i64) -> i64:
        """The same, made if there is none; the instrument is not one that was replaced."""
        slot = self.find(account, instrument)
        if slot != 0:
            return slot
        holder = i64(self.holders[instrument])
        return self.pairs.enter(signed_32((account - 1) * _INSTRUMENTS + holder - 1))

    def limits_of(self, slot: i64) -> list[int]:
        """The three limits."""
        return [int(self.rows.get(slot, 0)), int(self.rows.get(slot, 1)), int(self.rows.get(slot, 2))]

    def sums_of(self, slot: i64) -> list[int]:
        """The five sums."""
        return sums_in(self.rows.words_of(slot), slot)

    def limit(self, slot: i64, limit: i64) -> i64:
        """The value of a limit, or 0."""
        return self.rows.get(slot, limit - FIRST)

    def set_limit(self, slot: i64, limit: i64, value: i64) -> None:
        """Set a limit."""
        self.rows.set(slot, limit - FIRST, value)

    # --- another instrument with other units -------------------------------------------------

    def is_in(self, slot: i64, instrument: i64) -> bool:
        """Whether a position is one in an instrument."""
        return holder_of(self.pairs.numbers[slot]) == i64(self.holders[instrument])

    def fits(self, slot: i64, units: Units) -> bool:
        """Whether all numbers of a position can be told in other units."""
        words = self.rows.words_of(slot)
        at: i64 = 0
        while at < LIMITS:
            if not 0 <= units.exact(int(words[place(slot) + at]), limit_unit(at)) <= int(MAX_INT64):
                return False
            at += 1
        at = 0
        while at < SUMS:
            if not 0 <= units.exact(whole(words, place_of_sum(slot, at)), sum_unit(at)) < _MOST:
                return False
            at += 1
        return True

    def convert(self, slot: i64, units: Units) -> None:
        """Tell a position, which fits, in other units."""
        words = self.rows.words_of(slot)
        at: i64 = 0
        while at < LIMITS:
            words[place(slot) + at] = i64(units.exact(int(words[place(slot) + at]), limit_unit(at)))
            at += 1
        at = 0
        while at < SUMS:
            put(words, place_of_sum(slot, at), units.exact(whole(words, place_of_sum(slot, at)), sum_unit(at)))
            at += 1

    def hand_over(self, instrument: i64, to: i64) -> None:
        """Give all positions in an instrument to another one, which has none."""
        holder = self.holders[instrument]
        self.holders[to] = holder
        self.instruments[i64(holder)] = i32(to)
        self.holders[instrument] = 0

    # --- what is open ------------------------------------------------------------------------

    def open(self, slot: i64, side: i64) -> int:
        """What is open on a side, which may be a side index."""
        return whole(self.rows.words_of(slot), place_of_sum(slot, _OPEN + (side & 1)))

    def shift_open(self, slot: i64, side: i64, quantity: i64) -> None:
        """Note that so much more is open on a side, or less."""
        add(self.rows.words_of(slot), place_of_sum(slot, _OPEN + (side & 1)), quantity)

    def forget_open(self, slot: i64) -> None:
        """Begin to count what is open from 0."""
        words = self.rows.words_of(slot)
        put(words, place_of_sum(slot, _OPEN), 0)
        put(words, place_of_sum(slot, _OPEN + 1), 0)

    def has_limits(self) -> bool:
        """Whether any position is limited."""
        slot: i64 = 1
        while slot < self.pairs.slots:
            if self.limit(slot, MAX_POSITION) != 0:
                return True
            slot += 1
        return False

    # --- sums --------------------------------------------------------------------------------

    def load(self, account: i64, instrument: i64, limits: list[int], sums: list[int]) -> None:
        """Add a whole position for an account's slot."""
        slot = self.slot(account, instrument)
        words = self.rows.words_of(slot)
        number: i64 = 0
        while number < LIMITS:
            words[place(slot) + number] = i64(limits[number])
            number += 1
        number = 0
        while number < SUMS:
            put(words, place_of_sum(slot, number), sums[number])
            number += 1

    def book(self, slot: i64, way: i64, price: i64, quantity: i64, fee: i64) -> None:
        """Add a fill; the fee is in millionths, and rounded up."""
        words = self.rows.words_of(slot)
        at = place_of_sum(slot, 0 if way == BUY else 2)
        add(words, at, quantity)
        add_product(words, at + WORDS, price, quantity)
        if fee != 0:
            at = place_of_sum(slot, 4)
            # This rounds up, because the quotient of a negative number is rounded down.
            put(words, at, whole(words, at) - (-int(price) * int(quantity) * int(fee) // _MILLION))

    def fault_of_order(self, slot: i64, way: i64, price: i64, quantity: i64, cum: i64, others: int) -> i64:
        """The first limit that an order breaks, or 0; ``cum`` is what it has traded of ``quantity`` already.

        ``price`` is the one at which it is valued, or 0.  ``others`` is what other orders of its side have open and
        counts for the position as well.
        """
        most = self.limit(slot, MAX_ORDER_QUANTITY)
        if most != 0 and quantity > most:
            return QUANTITY_OUT_OF_LIMITS
        most = self.limit(slot, MAX_ORDER_AMOUNT)
        # By division, because an amount may exceed 64 bits.
        if most != 0 and price != 0 and quantity > most // price:
            return AMOUNT_OUT_OF_LIMITS
        most = self.limit(slot, MAX_POSITION)
        if most != 0:
            words = self.rows.words_of(slot)
            position = whole(words, place_of_sum(slot, 0)) - whole(words, place_of_sum(slot, 2))
            if way != BUY:
                position = -position
            # Python's integers, because these sums may exceed 64 bits.
            if position + others + int(quantity - cum) > int(most):
                return POSITION_OUT_OF_LIMITS
        return 0


def account_of(pair: i32) -> i64:
    """The account's slot in a pair."""
    return (i64(pair) & LOW_32) // _INSTRUMENTS + 1


def holder_of(pair: i32) -> i64:
    """The holder in a pair."""
    return (i64(pair) & LOW_32) % _INSTRUMENTS + 1


def place(slot: i64) -> i64:
    """Where the words of a position begin in their block."""
    return (slot & IN_BLOCK) * WIDTH


def place_of_sum(slot: i64, number: i64) -> i64:
    """Where those of one of its sums begin."""
    return place(slot) + LIMITS + number * WORDS


def sums_in(words: vec[i64], slot: i64) -> list[int]:
    """The five sums of a position, in the words of its block."""
    return [
        whole(words, place_of_sum(slot, 0)),
        whole(words, place_of_sum(slot, 1)),
        whole(words, place_of_sum(slot, 2)),
        whole(words, place_of_sum(slot, 3)),
        whole(words, place_of_sum(slot, 4)),
    ]


def limit_unit(place: i64) -> i64:
    """The unit of a limit."""
    return AMOUNT if place == MAX_ORDER_AMOUNT - FIRST else LOTS


def sum_unit(place: i64) -> i64:
    """The unit of a sum: quantities and amounts take turns, and the fees are an amount."""
    return LOTS if place == 0 or place == 2 else AMOUNT
