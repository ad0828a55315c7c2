"""Reserve and settle: each account's open quantity, positions and risk limits.

Pre-trade checks need an account's exposure without a scan of its orders, so the totals are kept here as orders open,
fill and end.
"""

from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.layout import MAX_ACCOUNTS
from matchengine.exchange.positions import booked
from matchengine.exchange.queries import Position
from matchengine.exchange.reference.orders import NO_REASON, Order
from matchengine.exchange.reference.queues import Queues
from matchengine.exchange.types import NO_OWN_RATE, Limit, Reason

NO_POSITION: Final = Position(
    bought=0,
    bought_amount=0,
    sold=0,
    sold_amount=0,
    fees=0,
    max_order_quantity=0,
    max_order_amount=0,
    max_position=0,
)
#: The per-instrument limits, each with the field of a Position that stores it.
INSTRUMENT_LIMITS: Final[dict[int, str]] = {
    Limit.MAX_ORDER_QUANTITY: "max_order_quantity",
    Limit.MAX_ORDER_AMOUNT: "max_order_amount",
    Limit.MAX_POSITION: "max_position",
    Limit.MAKER_FEE: "maker_fee",
    Limit.TAKER_FEE: "taker_fee",
}

_SECOND_NS: Final = 10**9


class Booking(msgspec.Struct, gc=False):
    """The result of booking a fill to a position."""

    #: The fee, in millionths of a unit of notional (one tick times one lot); 0 if the instrument has assets.  Below the
    #: level RUNNING_FEES, it is rounded up to a whole unit.
    exact_fee: int
    #: The net position after this fill: lots bought minus lots sold.
    position: int


class Accounts:
    """The sequence numbers, limits, positions and cancel timers of all accounts, by account number."""

    def __init__(self) -> None:
        #: The sequence number of each account's last numbered report.  The accounts are in order of admission.
        self.sequences: dict[int, int] = {}
        #: The accounts that were admitted beyond MAX_ACCOUNTS.
        self.excess: set[int] = set()
        #: The account-wide limits, by account and limit.
        self.limits: dict[tuple[int, int], int] = {}
        #: The accounts that may enter no spot orders.
        self.frozen: set[int] = set()
        #: The positions with a limit or a settled fill, by account and instrument, the oldest first.
        self.positions: dict[tuple[int, int], Position] = {}
        #: The accounts that have a cancel-all timer (a dead man's switch), by the time at which it fires.
        self.timers: Queues[int] = Queues()
        self._timer_of: dict[int, int] = {}
        #: How many conditional futures orders each account has in the clearing house; they count towards MAX_ORDERS.
        self.outside_orders: dict[int, int] = {}
        #: The total open quantity of the orders, by account, instrument and side.
        self.reserved: dict[tuple[int, int, int], int] = {}

    def admit(self, account: int) -> None:
        """Register an account, unless it is known already."""
        if account not in self.sequences:
            if len(self.sequences) >= MAX_ACCOUNTS:
                self.excess.add(account)
            self.sequences[account] = 0

    def has_room_for(self, account: int) -> bool:
        """Whether an account is, or can be, among the first MAX_ACCOUNTS."""
        if account in self.sequences:
            return account not in self.excess
        return len(self.sequences) < MAX_ACCOUNTS

    def has_room_for_all(self, accounts: set[int]) -> bool:
        """Whether all unregistered accounts in the set can be admitted without exceeding MAX_ACCOUNTS."""
        new = sum(account not in self.sequences for account in accounts)
        return not new or len(self.sequences) + new <= MAX_ACCOUNTS

    def next_sequence(self, account: int) -> int:
        """Advance an account's report sequence number, and return the new number."""
        self.admit(account)
        self.sequences[account] += 1
        return self.sequences[account]

    def set_timer(self, account: int, time: int) -> None:
        """Set when all orders of an account are cancelled; 0 for never."""
        before = self._timer_of.pop(account, 0)
        if before:
            self.timers.remove(before, account)
        if time:
            self._timer_of[account] = time
            self.timers.add(time, account, account)

    def all_timers(self) -> list[tuple[int, int]]:
        """All cancel timers as (account, firing time) pairs, the earliest first."""
        return [(account, self._timer_of[account]) for account in self.timers]

    # --- limits ----------------------------------------------------------------------------

    def limit(self, account: int, limit: int) -> int:
        """The value of an account-wide limit, or 0 if it is not set."""
        return self.limits.get((account, limit), 0)

    def position(self, account: int, instrument: int) -> Position:
        """An account's position and limits in an instrument."""
        return self.positions.get((account, instrument), NO_POSITION)

    def set_limit(self, account: int, instrument: int, limit: int, value: int) -> None:
        """Set a limit for one instrument, or for the whole account if ``instrument`` is 0."""
        self.admit(account)
        if instrument:
            changes = {INSTRUMENT_LIMITS[limit]: None if value == NO_OWN_RATE else value}
            self.positions[account, instrument] = msgspec.structs.replace(self.position(account, instrument), **changes)
        else:
            self.limits[account, limit] = value

    def have_one_owner(self, account: int, other: int) -> bool:
        """Whether two accounts count as one owner for self-trade prevention."""
        if account == other:
            return True
        group = self.limit(account, Limit.GROUP)
        return group > 0 and group == self.limit(other, Limit.GROUP)

    def count_message(self, account: int, time: int) -> Reason:
        """Count a new order or a REPLACE against the rate limit; TOO_FAST if this second's quota is used up."""
        if not self.limit(account, Limit.MAX_RATE):
            return NO_REASON
        if self.has_used_up_rate(account, time):
            return Reason.TOO_FAST
        second = time // _SECOND_NS
        if self.limit(account, Limit.SECOND) != second:
            self.limits[account, Limit.SECOND] = second
            self.limits[account, Limit.RATE] = 0
        self.limits[account, Limit.RATE] = self.limit(account, Limit.RATE) + 1
        return NO_REASON

    def has_used_up_rate(self, account: int, time: int) -> bool:
        """Whether the account has used up this second's quota of new orders and REPLACE commands."""
        is_this_second = self.limit(account, Limit.SECOND) == time // _SECOND_NS
        return is_this_second and 0 < self.limit(account, Limit.MAX_RATE) <= self.limit(account, Limit.RATE)

    # --- reserve ---------------------------------------------------------------------------

    def reserve(self, order: Order, quantity: int) -> None:
        """Add a quantity, which may be negative, to the account's open quantity in the order's instrument and side."""
        place = order.account, order.instrument, order.side
        total = self.reserved.get(place, 0) + quantity
        if total:
            self.reserved[place] = total
        else:
            del self.reserved[place]

    # --- settle ----------------------------------------------------------------------------

    def settle(
        self, order: Order, price: int, quantity: int, exact_fee: int, quote_fee: int, base_fee: int, level: int
    ) -> Booking | None:
        """Book a fill to its account's position; None for an account beyond MAX_ACCOUNTS, which has no positions."""
        self.admit(order.account)
        if order.account in self.excess:
            return None
        old = self.position(order.account, order.instrument)
        if level >= levels.PROFIT_TOTALS and not (old.bought or old.sold):
            old = replace(old, has_base_fees=True)
        new = booked(old, order.side, quantity, price * quantity, exact_fee, quote_fee, base_fee)
        self.positions[order.account, order.instrument] = new
        return Booking(exact_fee=exact_fee, position=new.bought - new.sold)
