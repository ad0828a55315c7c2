"""What the stages work on: the books, the accounts, and the open orders by their ids and names."""

from __future__ import annotations

from collections.abc import Collection

from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.reference.accounts import Accounts
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import FOR_CLOSE, Order
from matchengine.exchange.reference.queues import Queues
from matchengine.exchange.reference.rules import Rules
from matchengine.exchange.reference.texts import Texts
from matchengine.exchange.types import A_DAY, Limit, Phase, Rule, TimeInForce


class State:
    """An order is open from :meth:`open` until :meth:`set_leaves` leaves it nothing, also while it is in no queue."""

    def __init__(self, level: int) -> None:
        self.level = level
        #: That of the last batch.
        self.time = 0
        self.last_order_id = 0
        self.last_trade_id = 0
        #: The last place of a hidden order, which snapshots have.
        self.last_turn = 0
        self.books: dict[int, OrderBook] = {}
        self.accounts = Accounts()
        self.texts = Texts()
        self.orders: dict[int, Order] = {}
        #: By account and ``cl_ord_id``.
        self._names: dict[int, dict[int, Order]] = {}
        #: The orders that end by time, and the rules that begin a phase by time.
        self.expiries: Queues[Order] = Queues()
        self.schedule: Queues[Rules] = Queues()
        self.anonymous: set[int] = set()

    def open_book(self) -> OrderBook:
        """Add the book of the next instrument."""
        instrument = len(self.books) + 1
        book = self.books[instrument] = OrderBook(Rules(instrument, self.schedule, self.anonymous))
        return book

    # --- the life of an order --------------------------------------------------------------

    def open(self, order: Order) -> None:
        """Take in an order, and reserve its quantity."""
        self.orders[order.order_id] = order
        self._names.setdefault(order.account, {})[order.cl_ord_id] = order
        self.accounts.reserve(order, order.leaves)
        if order.expire_time:
            self.expiries.add(order.expire_time, order.order_id, order)

    def rename(self, order: Order, cl_ord_id: int) -> None:
        """Give an open order another client id."""
        names = self._names[order.account]
        names[cl_ord_id] = names.pop(order.cl_ord_id)
        order.cl_ord_id = cl_ord_id

    def set_expiry(self, order: Order, time: int) -> None:
        """Set when an open order ends; 0 for never."""
        if order.expire_time:
            self.expiries.remove(order.expire_time, order.order_id)
        order.expire_time = time
        if time:
            self.expiries.add(time, order.order_id, order)

    def set_leaves(self, order: Order, leaves: int) -> None:
        """Change what is left of an open order, and what is reserved for it."""
        self.accounts.reserve(order, leaves - order.leaves)
        order.leaves = leaves
        if leaves:
            return
        names = self._names[order.account]
        del self.orders[order.order_id], names[order.cl_ord_id]
        if not names:
            del self._names[order.account]
        if order.expire_time:
            self.set_expiry(order, 0)
        if order.distance:
            self.books[order.instrument].trail(order, 0, 0)

    # --- questions -------------------------------------------------------------------------

    def next_end(self) -> int:
        """When something comes about by time next, or 0."""
        rules = self.schedule.first()
        times = self.expiries.first_key(), self.accounts.timers.first_key(), rules[Rule.DUE] if rules else 0
        return min(filter(None, times), default=0)

    def find(self, account: int, cl_ord_id: int) -> Order | None:
        """An account's open order, or None."""
        names = self._names.get(account)
        return names.get(cl_ord_id) if names else None

    def orders_of(self, account: int) -> Collection[Order]:
        """All open orders of an account."""
        return self._names.get(account, {}).values()

    def limit(self, account: int, limit: int) -> int:
        """As :meth:`Accounts.limit`, with the number of open orders while there is a limit for it."""
        if limit == Limit.ORDERS and self.accounts.limit(account, Limit.MAX_ORDERS):
            return len(self.orders_of(account))
        return self.accounts.limit(account, limit)

    def describe(self, order: Order, time: int) -> OpenOrder:
        """An open order as far as snapshots of all levels have it."""
        return OpenOrder(
            order.order_id, order.account, order.cl_ord_id, order.instrument, order.side, order.price, order.leaves,
            order.cum, order.stop, order.peg if order.is_floating else 0, order.peg_offset,
            time_in_force=self._time_in_force(order, time),
            expire_time=0 if order.is_for_auction else order.expire_time,
            display=order.display,
            trail=order.distance,
            self_trade=order.self_trade if order.stop or order.peg else 0,
            partner=order.oco_leg,
        )  # fmt: skip

    def _time_in_force(self, order: Order, time: int) -> TimeInForce:
        end = order.expire_time
        if order.is_for_auction:
            # An order from below SEPARATE_AUCTIONS is for whichever auction comes next, and has no end.
            is_closing = self.books[order.instrument].rules[Rule.PHASE] == Phase.CLOSING_AUCTION
            is_for_close = not order.is_for_opening and (end or is_closing or order.peg == FOR_CLOSE)
            return TimeInForce.AT_THE_CLOSE if is_for_close else TimeInForce.AT_THE_OPENING
        if not end:
            return TimeInForce.GTC
        return TimeInForce.DAY if end % A_DAY == 0 and end - time <= A_DAY else TimeInForce.GTD
