"""The command under way, and the rules that a command may break on its own."""

from __future__ import annotations

from typing import final

from librt.strings import read_i64_le
from mypy_extensions import i64

from matchengine.exchange.kernel.codes import (
    A_DAY,
    A_MILLION,
    ACCOUNT_NOT_GRANTED,
    ANONYMOUS,
    AT_THE_CLOSE,
    AT_THE_OPENING,
    AUCTION_ONLY,
    AUCTION_TIME,
    BLOCKED,
    BUY,
    CANCEL,
    CANCEL_BEYOND_BAND,
    CLOSED,
    CLOSED_AT,
    CLOSING_AUCTION,
    CLOSING_AUCTION_AT,
    CONTINUOUS,
    CONTINUOUS_AT,
    DAY,
    DECREMENT,
    DELISTED,
    FLOATING,
    FOK,
    GROUP,
    GTC,
    GTD,
    HALF,
    HALTED,
    INVALID_CL_ORD_ID,
    INVALID_DISPLAY_QUANTITY,
    INVALID_EXPIRE_TIME,
    INVALID_FLAGS,
    INVALID_LIMIT,
    INVALID_MIN_QUANTITY,
    INVALID_ORD_TYPE,
    INVALID_PEG,
    INVALID_RULE,
    INVALID_SIDE,
    INVALID_STOP_PRICE,
    INVALID_TIME_IN_FORCE,
    IOC,
    IOC_REMAINDER,
    KEEP_PRICE,
    KEEP_QUANTITY,
    LENIENT_CHANGES,
    LIMIT,
    LOSE_PLACE,
    LOW_32,
    LOW_PRICE,
    MAKER_FEE,
    MARKET,
    MARKET_REMAINDER,
    MAX_DIGITS,
    MAX_FLOATING_OFFSET,
    MAX_INT64,
    MAX_ORDER_QUANTITY,
    MAX_PARTS,
    MAX_POSITION,
    MAX_RATE,
    MIN_SHARE,
    OLD_FLAGS,
    OPENING_AUCTION,
    OPENING_ONLY,
    PEG_MARKET,
    PEG_MIDPOINT,
    PEG_PRIMARY,
    PHASE,
    PHASES,
    POSITIONS,
    POST_ONLY,
    PRE_OPEN,
    PRICE_DIGITS,
    PRICE_NEGATIVE,
    PRICE_NOT_ALLOWED,
    PRICE_STEP,
    PRICE_ZERO,
    PRO_RATA,
    QUANTITY_IS_LEAVES,
    QUANTITY_NEGATIVE,
    QUANTITY_NOT_ALLOWED,
    QUANTITY_OVERFLOW,
    QUANTITY_ZERO,
    REASONS,
    REFERENCE_PRICE,
    REFRESH_SEED,
    REPLACE,
    REPRICE_POST_ONLY,
    SELF_TRADE_SHIFT,
    SELF_TRADES,
    SELL,
    STATIC_BAND,
    STOP,
    STOP_LIMIT,
    TAKER_FEE,
    TERMS_NOT_ALLOWED,
    TOP_ORDER,
    TRAIL_PERCENT,
    TRAIL_TICKS,
    UNKNOWN_COMMAND,
    UNKNOWN_INSTRUMENT,
    VOLATILITY_AUCTION,
)
from matchengine.exchange.kernel.unseen_orders import FOR_CLOSE, group_code


def signed_32(number: i64) -> i64:
    """The low 32 bits as a signed number."""
    return ((number & 0xFFFF_FFFF) ^ 0x8000_0000) - 0x8000_0000


@final
class CurrentCommand:
    """The fields of one command record."""

    def __init__(self) -> None:
        #: The feature level, which decides what commands can do.
        self.level: i64 = 0
        self.type: i64 = 0
        #: As the command has it: any number from 0 to 255.
        self.way: i64 = 0
        self.ord_type: i64 = 0
        self.time_in_force: i64 = 0
        self.flags: i64 = 0
        self.instrument: i64 = 0
        self.account: i64 = 0
        #: Why a gateway could not make a valid command of what it has received, or 0.
        self.invalid: i64 = 0
        self.cl_ord_id: i64 = 0
        self.orig_cl_ord_id: i64 = 0
        self.price: i64 = 0
        self.quantity: i64 = 0
        #: From the TERMS before the command; 0 where there are none.
        self.has_terms: bool = False
        self.stop_price: i64 = 0
        self.display: i64 = 0
        self.min_quantity: i64 = 0
        self.expire_time: i64 = 0
        self.partner: i64 = 0
        #: What the stop price is: 0 a price, or the distance of one that follows the last trade.
        self.trail: i64 = 0
        #: From which price the order gets its own, or 0, and how far that is from it.
        self.peg: i64 = 0
        self.peg_offset: i64 = 0

    def read_terms(self, batch: bytes, at: i64) -> None:
        """Take the TERMS record that begins at ``at``; they are for the next command."""
        self.has_terms = True
        self.stop_price = read_i64_le(batch, at + 8)
        self.display = read_i64_le(batch, at + 16)
        self.min_quantity = read_i64_le(batch, at + 24)
        self.expire_time = read_i64_le(batch, at + 32)
        # Level 1 ignores what follows.  To read it there would change what entries do that are in logs already.
        self.partner = read_i64_le(batch, at + 40) if self.level > 1 else 0
        head = read_i64_le(batch, at) if self.level > 1 else 0
        self.trail = (head >> 8) & 0xFF
        self.peg = (head >> 16) & 0xFF
        self.peg_offset = head >> 32

    def forget_terms(self) -> None:
        """Go back to an order without terms."""
        self.has_terms = False
        self.stop_price = 0
        self.display = 0
        self.min_quantity = 0
        self.expire_time = 0
        self.partner = 0
        self.trail = 0
        self.peg = 0
        self.peg_offset = 0

    def distance(self) -> i64:
        """How far a stop price follows: in ticks or, below 0, in hundredths of a percent."""
        return -self.stop_price if self.trail == TRAIL_PERCENT else self.stop_price

    def read(self, batch: bytes, at: i64) -> None:
        """Take the record that begins at ``at``."""
        head = read_i64_le(batch, at)
        owner = read_i64_le(batch, at + 8)
        self.type = head & 0xFF
        self.way = (head >> 8) & 0xFF
        self.ord_type = (head >> 16) & 0xF
        self.time_in_force = (head >> 20) & 0xF
        self.flags = (head >> 24) & 0xFF
        self.instrument = head >> 32
        # Accounts are unsigned in the layout.  The kernel has the signed numbers with the same bits.
        self.account = signed_32(owner)
        self.invalid = owner >> 32
        self.cl_ord_id = read_i64_le(batch, at + 16)
        self.orig_cl_ord_id = read_i64_le(batch, at + 24)
        self.price = read_i64_le(batch, at + 32)
        self.quantity = read_i64_le(batch, at + 40)

    def known_way(self) -> i64:
        """The side, or 0 if it is neither of the two."""
        return self.way if self.way == BUY or self.way == SELL else 0

    def is_stop(self) -> bool:
        """Whether the order waits for a stop price."""
        return self.ord_type == STOP or self.ord_type == STOP_LIMIT

    def is_for_auction(self) -> bool:
        """Whether the order is only for one auction."""
        return self.time_in_force == AT_THE_OPENING or self.time_in_force == AT_THE_CLOSE

    def auction_code(self) -> i64:
        """What stands in the terms of an order that is only for one auction."""
        return OPENING_ONLY if self.time_in_force == AT_THE_OPENING and self.level > 3 else AUCTION_ONLY

    def fits_phase(self, phase: i64) -> bool:
        """Whether a new order is accepted in a phase; see :mod:`matchengine.exchange.phases`."""
        # From level 3 on, an order for the close may come early, and waits outside the book.
        waits = self.time_in_force == AT_THE_CLOSE and self.level > 2
        if phase == CONTINUOUS and not waits:
            return not self.is_for_auction()
        if phase == CLOSED or phase == HALTED or phase == DELISTED or self.ord_type == MARKET:
            return False
        # While orders are collected, nothing trades at once, and there are no best prices.
        if self.min_quantity != 0 or (self.peg != 0 and not self.is_floating()):
            return False
        if self.time_in_force == AT_THE_OPENING:
            return phase == PRE_OPEN or phase == OPENING_AUCTION
        if self.time_in_force == AT_THE_CLOSE:
            return phase == CLOSING_AUCTION or waits
        return self.time_in_force != IOC and self.time_in_force != FOK

    def is_floating(self) -> bool:
        """Whether the order's price follows the book."""
        return self.peg > FLOATING and self.level > 2

    def group(self, phase: i64) -> i64:
        """The code of the order's group if it comes in a phase and will not be in the book, or 0."""
        if self.is_floating():
            return group_code(self.peg - FLOATING, self.peg_offset)
        return FOR_CLOSE if self.time_in_force == AT_THE_CLOSE and phase != CLOSING_AUCTION else 0

    def has_limit(self) -> bool:
        """Whether the order has a limit price."""
        return self.ord_type == LIMIT or self.ord_type == STOP_LIMIT

    def can_rest(self) -> bool:
        """Whether a remainder stays in the book."""
        return self.has_limit() and self.time_in_force != IOC and self.time_in_force != FOK

    def remainder(self) -> i64:
        """Why a part that does not trade at once is cancelled, or 0."""
        if self.ord_type == MARKET:
            return MARKET_REMAINDER
        return IOC_REMAINDER if self.time_in_force == IOC else 0

    def fault_of_new(self, instruments: i64, time: i64) -> i64:
        """The first rule that a NEW command breaks, or 0; that its name is free is left to be checked."""
        # The order of these rules is replicated behaviour, because a report names the first one that is broken.
        if self.invalid != 0:
            return self._gateway_fault()
        if self.flags != 0 and not self._has_flags_of_new():
            return INVALID_FLAGS
        if self.instrument <= 0 or self.instrument > instruments:
            return UNKNOWN_INSTRUMENT
        if self.way != BUY and self.way != SELL:
            return INVALID_SIDE
        return self._fault_of_order(time)

    def _fault_of_order(self, time: i64) -> i64:
        """The first rule that kind, price, quantity or terms break, or 0."""
        if self.ord_type != MARKET and self.ord_type != LIMIT and (self.level == 0 or not self.is_stop()):
            return INVALID_ORD_TYPE
        if self.time_in_force != GTC and not self._has_other_time_in_force():
            return INVALID_TIME_IN_FORCE
        if not self.has_limit():
            if self.price != 0:
                return PRICE_NOT_ALLOWED
        elif self.price <= 0 and (self.price != 0 or self.peg == 0):
            # A pegged order may have no price of its own, but not a negative one.
            return self._price_fault()
        if self.quantity <= 0:
            return self._quantity_fault()
        if self.cl_ord_id == 0:
            return INVALID_CL_ORD_ID
        # Most orders have no terms, and are done here.
        if self.level == 0 or (not self.has_terms and not self.is_stop() and self.time_in_force != GTD):
            return 0
        return self._fault_of_terms(time)

    def _has_other_time_in_force(self) -> bool:
        """Whether it is one beside GTC that the order may have."""
        tif = self.time_in_force
        if self.is_for_auction():
            return self.level > 1 and self.ord_type == LIMIT
        # A stop order waits, so it cannot be for now.
        if tif == IOC or (tif == FOK and self.level != 0):
            return not self.is_stop()
        return self.level != 0 and (tif == DAY or tif == GTD)

    def _fault_of_terms(self, time: i64) -> i64:
        if self.is_stop() != (self.stop_price > 0) or self.stop_price < 0 or not self._has_valid_trail():
            return INVALID_STOP_PRICE
        if self.display < 0 or (self.display != 0 and not self.can_rest()):
            return INVALID_DISPLAY_QUANTITY
        if self.level > 1 and has_too_many_parts(self.quantity, self.display):
            return INVALID_DISPLAY_QUANTITY
        if self.min_quantity < 0 or self.min_quantity > self.quantity:
            return INVALID_MIN_QUANTITY
        # The minimum has to trade when the order comes, and neither of these does that.
        if self.min_quantity != 0 and (self.is_stop() or self.flags & POST_ONLY != 0):
            return INVALID_MIN_QUANTITY
        if (self.expire_time <= time) if self.time_in_force == GTD else (self.expire_time != 0):
            return INVALID_EXPIRE_TIME
        return 0 if self._has_valid_peg() else INVALID_PEG

    def _has_valid_peg(self) -> bool:
        if self.peg == 0:
            return self.peg_offset == 0
        if self.is_floating():
            # It has to last, without terms for which it would have to be in the book.
            is_plain = self.display == 0 and self.min_quantity == 0 and self.partner == 0
            # Of two such orders that meet, one has to take.
            if self.flags & POST_ONLY != 0 and self.level > 3:
                return False
            return (
                is_plain and self.ord_type == LIMIT and self.lasts() and can_float(self.peg - FLOATING, self.peg_offset)
            )
        return self.ord_type == LIMIT and is_reference(self.peg)

    def _has_valid_trail(self) -> bool:
        """A distance in percent is less than the whole price."""
        if self.trail == TRAIL_PERCENT:
            return self.is_stop() and self.stop_price < 10_000
        return self.trail == 0 or (self.trail == TRAIL_TICKS and self.is_stop())

    def end_time(self, time: i64) -> i64:
        """When the order expires, or 0: a DAY order does at the next midnight, UTC."""
        # There may be no leader when the closing auction should end, and the order is not for the next morning.
        is_for_today = self.time_in_force == DAY or (self.time_in_force == AT_THE_CLOSE and self.level > 3)
        return next_midnight(time) if is_for_today else self.expire_time

    def self_trade(self) -> i64:
        """What happens where the order meets one of its own account."""
        return (self.flags & SELF_TRADES) >> SELF_TRADE_SHIFT

    def _has_flags_of_new(self) -> bool:
        """Whether all flags have a meaning for a new order: POST_ONLY only for one that can rest."""
        if self.level == 0 or self.self_trade() > DECREMENT:
            return False
        others = self.flags & ~SELF_TRADES
        return others == 0 or (others == POST_ONLY and self.ord_type == LIMIT and self.can_rest())

    def fault_of_rule(self, instruments: i64) -> i64:
        """The first rule that a SET_RULE breaks, or 0."""
        if self.invalid != 0:
            return self._gateway_fault()
        if self.flags != 0:
            return INVALID_FLAGS
        if self.instrument <= 0 or self.instrument > instruments:
            return UNKNOWN_INSTRUMENT
        # A step is checked against those that there are.
        is_step = self.way == PRICE_STEP and self.level > 2
        return 0 if is_step or is_rule(self.way, self.price, self.level) else INVALID_RULE

    def fault_of_limit(self, instruments: i64) -> i64:
        """The first rule that a SET_LIMIT breaks, or 0."""
        if self.invalid != 0:
            return self._gateway_fault()
        if self.flags != 0:
            return INVALID_FLAGS
        # 0 stands for all instruments.
        if self.instrument < 0 or self.instrument > instruments:
            return UNKNOWN_INSTRUMENT
        return 0 if is_limit(self.way, self.price, self.instrument) else INVALID_LIMIT

    def is_timer(self) -> bool:
        """Whether a CANCEL_ALL takes effect later."""
        return self.has_terms and self.level > 1

    def fault_of_cancel_all(self, instruments: i64, time: i64) -> i64:
        """The first rule that a CANCEL_ALL breaks, or 0."""
        if self.invalid != 0:
            return self._gateway_fault()
        if self.flags != 0:
            return INVALID_FLAGS
        if self.instrument < 0 or self.instrument > instruments:
            return UNKNOWN_INSTRUMENT
        # 0 stands for both sides.
        if self.way > SELL:
            return INVALID_SIDE
        return self._fault_of_timer(time) if self.is_timer() else 0

    def _fault_of_timer(self, time: i64) -> i64:
        """Only the orders of a whole account can be cancelled later."""
        if self.instrument != 0 or self.way != 0 or self.stop_price != 0 or self.trail != 0 or self.display != 0:
            return TERMS_NOT_ALLOWED
        if self.min_quantity != 0 or self.partner != 0 or self.peg != 0 or self.peg_offset != 0:
            return TERMS_NOT_ALLOWED
        return INVALID_EXPIRE_TIME if self.expire_time < 0 or self.expire_time > MAX_INT64 - time else 0

    def lasts(self) -> bool:
        """Whether the order is one that waits in the book or for its stop price."""
        tif = self.time_in_force
        return self.ord_type != MARKET and (tif == DAY or tif == GTC or tif == GTD)

    def fault_of_amend(self, cum: i64) -> i64:
        """The first rule that a command on an open order breaks, or 0; a new name is left to be checked."""
        if self.invalid != 0:
            return self._gateway_fault()
        if self.has_terms:
            return TERMS_NOT_ALLOWED
        if self.type == REPLACE:
            return self._fault_of_replace(cum)
        if self.flags != 0:
            return INVALID_FLAGS
        if self.type == CANCEL or self.quantity > 0:
            return 0
        return self._quantity_fault()

    def _fault_of_replace(self, cum: i64) -> i64:
        # Level 0 rejects the flags that came later, as programs from before them do.
        if self.flags > OLD_FLAGS and (self.level == 0 or self.self_trade() > DECREMENT):
            return INVALID_FLAGS
        if self.flags & KEEP_PRICE != 0:
            if self.price != 0:
                return PRICE_NOT_ALLOWED
        elif self.price <= 0:
            return self._price_fault()
        if self.flags & KEEP_QUANTITY != 0:
            return QUANTITY_NOT_ALLOWED if self.quantity != 0 else 0
        if self.quantity <= 0:
            return self._quantity_fault()
        # Together with what has been executed, the quantity has to fit into 64 bits.
        if self.flags & QUANTITY_IS_LEAVES == 0 or (self.quantity < HALF and cum < HALF):
            return 0
        return QUANTITY_OVERFLOW if self.quantity > MAX_INT64 - cum else 0

    def takes_a_name(self) -> bool:
        """Whether a REPLACE gives its order a name that it does not have."""
        return self.cl_ord_id != 0 and self.cl_ord_id != self.orig_cl_ord_id

    def leaves_after(self, cum: i64) -> i64:
        """What a REPLACE leaves open of an order that has traded ``cum``; 0 or less if that is its new quantity."""
        return self.quantity if self.flags & QUANTITY_IS_LEAVES != 0 else self.quantity - cum

    def only_reduces(self, price: i64, leaves: i64, cum: i64) -> bool:
        """Whether a REPLACE counts as a reduction of such an order: less quantity, and the same price and place."""
        is_in_place = self.price == price and self.flags & LOSE_PLACE == 0
        return self.level >= LENIENT_CHANGES and is_in_place and self.leaves_after(cum) < leaves

    def is_refused(self) -> bool:
        """Whether the command is for an account that its sender may not act for."""
        # Below level 2 this number is an unknown reason.
        return self.invalid == ACCOUNT_NOT_GRANTED and self.level > 1

    def _gateway_fault(self) -> i64:
        """Why the gateway has rejected the command, or UNKNOWN_COMMAND if ``invalid`` is not a valid reason."""
        if self.is_refused():
            return ACCOUNT_NOT_GRANTED
        # Reasons from 63 on have no bit in REASONS.
        if 0 < self.invalid < 63 and (REASONS >> self.invalid) & 1 != 0:
            return self.invalid
        return UNKNOWN_COMMAND

    def _price_fault(self) -> i64:
        return PRICE_NEGATIVE if self.price != 0 else PRICE_ZERO

    def _quantity_fault(self) -> i64:
        return QUANTITY_NEGATIVE if self.quantity != 0 else QUANTITY_ZERO


def next_midnight(time: i64) -> i64:
    """When the day of ``time`` ends, in UTC."""
    return (time // A_DAY + 1) * A_DAY if time <= MAX_INT64 - A_DAY else MAX_INT64


def has_too_many_parts(quantity: i64, display: i64) -> bool:
    """Whether an iceberg would trade in more parts than it may; ``display`` is 0 for other orders."""
    return display != 0 and (quantity - 1) // display >= MAX_PARTS


def is_reference(peg: i64) -> bool:
    """Whether an order can get its price from this one."""
    return peg == PEG_MIDPOINT or peg == PEG_MARKET or peg == PEG_PRIMARY


def can_float(reference: i64, offset: i64) -> bool:
    """Whether an order's price can follow a reference at this offset."""
    return is_reference(reference) and -MAX_FLOATING_OFFSET <= offset <= MAX_FLOATING_OFFSET


def is_rule(rule: i64, value: i64, level: i64) -> bool:
    """Whether a command may give a rule this value at a feature level."""
    if rule == ANONYMOUS or rule == TOP_ORDER:
        return level > 2 and 0 <= value <= 1
    if rule == CANCEL_BEYOND_BAND:
        return level > 3 and 0 <= value <= 1
    if rule == STATIC_BAND or rule == REFERENCE_PRICE:
        return level > 5 and value >= 0
    if rule == PHASE:
        return 0 <= value <= VOLATILITY_AUCTION and (PHASES >> value) & 1 != 0
    if CONTINUOUS_AT <= rule <= CLOSED_AT:
        # These rules have the numbers of the phases, and there is no phase 3.
        return 0 <= value <= A_DAY and rule != CLOSING_AUCTION_AT - 1
    if rule == MIN_SHARE or rule == REFRESH_SEED:
        return value >= 0
    if rule == PRICE_DIGITS:
        return 0 <= value <= MAX_DIGITS
    if MAKER_FEE <= rule <= TAKER_FEE:
        return 0 <= value <= A_MILLION
    return (LOW_PRICE <= rule <= AUCTION_TIME and value >= 0) or (
        (rule == POSITIONS or rule == PRO_RATA or rule == REPRICE_POST_ONLY) and 0 <= value <= 1
    )


def is_limit(limit: i64, value: i64, instrument: i64) -> bool:
    """Whether a command may give a limit this value, in one instrument or in all (0)."""
    if value < 0 or (limit == BLOCKED and value > 1) or (limit == GROUP and value > LOW_32):
        return False
    if instrument == 0:
        return BLOCKED <= limit <= MAX_RATE
    return MAX_ORDER_QUANTITY <= limit <= MAX_POSITION
