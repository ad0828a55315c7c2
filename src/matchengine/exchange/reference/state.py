"""The state that the stages share: the books, the accounts, and the indexes of open orders.

An open order appears in several indexes, and reserves quantity and funds.  Orders are opened, resized and closed here,
so that all of these stay in step.
"""

from collections.abc import Collection

from matchengine.exchange import levels
from matchengine.exchange.books import Clearance
from matchengine.exchange.fee_rates import charged_rate
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.reference.accounts import Accounts
from matchengine.exchange.reference.funds import Funds, affordable
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import FOR_CLOSE, Order
from matchengine.exchange.reference.queues import Queues
from matchengine.exchange.reference.rules import Rules, lowest
from matchengine.exchange.reference.texts import Texts
from matchengine.exchange.types import A_DAY, Limit, Phase, Reason, Rule, TimeInForce


class State:
    """The whole state of the reference book.

    An order is open from :meth:`open` until :meth:`set_leaves` sets its remaining quantity to 0, even while it is in no
    queue.
    """

    def __init__(self, level: int) -> None:
        self.level = level
        #: The current exchange time.
        self.time = 0
        #: The clearing house's pre-trade verdict on the current futures command; None for a batch without one.
        self.clearance: Clearance | None = None
        #: The reason that the current batch gives for the orders that its mass cancel ends.
        self.cancel_reason = Reason.NONE
        #: The number of orders after which the batch's mass cancel stops, or 0.
        self.max_cancels = 0
        self.last_order_id = 0
        self.last_trade_id = 0
        #: The last time priority number (``Order.place``) given to a hidden order.  Snapshots store this counter.
        self.last_turn = 0
        self.books: dict[int, OrderBook] = {}
        self.accounts = Accounts()
        self.funds = Funds()
        self.texts = Texts()
        self.orders: dict[int, Order] = {}
        #: The open orders, by account and ``cl_ord_id``.
        self._names: dict[int, dict[int, Order]] = {}
        #: The orders that have an expiry time, and the instruments that have a scheduled phase change or end of day.
        self.expiries: Queues[Order] = Queues()
        self.schedule: Queues[Rules] = Queues()
        self.anonymous: set[int] = set()

    @property
    def is_unlimited(self) -> bool:
        """Whether the current command is exempt from the maximums for quantity, notional, open orders and rate."""
        return self.clearance is not None and self.clearance.is_unlimited

    def open_book(self) -> OrderBook:
        """Add the book of the next instrument."""
        instrument = len(self.books) + 1
        book = OrderBook(Rules(instrument, self.schedule, self.anonymous))
        self.books[instrument] = book
        return book

    # --- the life of an order --------------------------------------------------------------

    def open(self, order: Order) -> None:
        """Index an order, and reserve its quantity.  It holds no funds until :meth:`hold` is called."""
        self.orders[order.order_id] = order
        self._names.setdefault(order.account, {})[order.cl_ord_id] = order
        self.accounts.reserve(order, order.leaves)
        if order.expire_time:
            self.expiries.add(order.expire_time, order.order_id, order)
        if order.is_for_day:
            self.books[order.instrument].day_orders[order.order_id] = order

    def hold(self, order: Order) -> int:
        """Set an order's hold to what it needs now; returns the change in the locked balance."""
        assets = self.books[order.instrument].assets
        if not assets:
            return 0
        return self.funds.hold(assets, order, self.orders.get(order.oco_leg))

    def outrun_leg(self, order: Order) -> None:
        """Release the hold of an order's other OCO leg, which is about to be cancelled.

        This is called when the order trades, is triggered or ends.
        """
        if order.oco_leg:
            self.orders[order.oco_leg].oco_cancel_pending = True
            self.hold(order)

    def rename(self, order: Order, cl_ord_id: int) -> None:
        """Give an open order another client id."""
        names = self._names[order.account]
        names[cl_ord_id] = names.pop(order.cl_ord_id)
        order.cl_ord_id = cl_ord_id

    def set_expiry(self, order: Order, time: int) -> None:
        """Set when an open order expires; 0 for never."""
        if order.expire_time:
            self.expiries.remove(order.expire_time, order.order_id)
        order.expire_time = time
        if time:
            self.expiries.add(time, order.order_id, order)

    def set_leaves(self, order: Order, leaves: int) -> None:
        """Set an open order's remaining quantity, and adjust its reservation and hold.  At 0, the order is closed."""
        self.accounts.reserve(order, leaves - order.leaves)
        order.leaves = leaves
        self.hold(order)
        if leaves:
            return
        self.outrun_leg(order)
        names = self._names[order.account]
        del names[order.cl_ord_id]
        del self.orders[order.order_id]
        if not names:
            del self._names[order.account]
        if order.expire_time:
            self.set_expiry(order, 0)
        if order.is_for_day:
            del self.books[order.instrument].day_orders[order.order_id]
        if order.distance:
            self.books[order.instrument].trail(order, mark=0, distance=0)

    # --- questions -------------------------------------------------------------------------

    def next_end(self) -> int:
        """The time of the next expiry, cancel timer, phase change or end of day, or 0."""
        rules = self.schedule.first()
        next_phase = rules.due if rules else 0
        return lowest(self.expiries.first_key(), self.accounts.timers.first_key(), next_phase)

    def max_notional(self, order: Order) -> int:
        """The lower of the instrument's and the account's maximum notional for an order; 0 if neither applies."""
        if self.is_unlimited:
            return 0
        of_account = self.accounts.position(order.account, order.instrument).max_order_amount
        of_instrument = self.books[order.instrument].rules[Rule.MAX_AMOUNT]
        return lowest(of_account, of_instrument)

    def within_notional(self, order: Order, price: int) -> int:
        """The lots of an order that fit within its maximum notional at ``price``."""
        most = self.max_notional(order)
        return min(order.leaves, most // price) if most else order.leaves

    def buying_power(self, order: Order) -> int | None:
        """The notional that a market buy or a buy by amount can pay for, as a taker, out of the free balance.

        Returns None for other orders, whose holds cover their fills, and in an instrument without assets.
        """
        book = self.books[order.instrument]
        if not book.assets or not order.pays_as_it_goes:
            return None
        free = self.funds.spendable(book.assets, order)
        return affordable(book.assets, self.taker_rate(order), free, max(order.fee_rounding, 0))

    def credited_to(self, order: Order) -> int:
        """What counts as prepaid of its fee when the funds of a market buy are checked before it trades."""
        return max(order.fee_rounding, 0) if self.level >= levels.NEAREST_FEES else 0

    def maker_rate(self, order: Order) -> int:
        """The fee rate of an order's account as a maker, before a rebate is capped."""
        book = self.books[order.instrument]
        own = self.accounts.position(order.account, order.instrument).maker_fee
        return charged_rate(book.assets, own, book.rules[Rule.MAKER_FEE])

    def taker_rate(self, order: Order) -> int:
        """The fee rate of an order's account as a taker."""
        book = self.books[order.instrument]
        own = self.accounts.position(order.account, order.instrument).taker_fee
        return charged_rate(book.assets, own, book.rules[Rule.TAKER_FEE])

    def find(self, account: int, cl_ord_id: int) -> Order | None:
        """An account's open order with this client id, or None."""
        names = self._names.get(account)
        return names.get(cl_ord_id) if names else None

    def find_id(self, account: int, order_id: int) -> Order | None:
        """An account's open order with this exchange-assigned OrderID, or None."""
        order = self.orders.get(order_id)
        return order if order and order.account == account else None

    def orders_of(self, account: int) -> Collection[Order]:
        """All open orders of an account."""
        return self._names.get(account, {}).values()

    def limit(self, account: int, limit: int) -> int:
        """The value of an account-wide limit; ORDERS is the number of open orders while MAX_ORDERS is set."""
        if limit == Limit.ORDERS and self.accounts.limit(account, Limit.MAX_ORDERS):
            return len(self.orders_of(account))
        return self.accounts.limit(account, limit)

    def describe(self, order: Order, time: int) -> OpenOrder:
        """Describe an open order, using only the fields that survive a snapshot at every level."""
        is_outside_book = order.stop or order.peg
        return OpenOrder(
            order_id=order.order_id,
            account=order.account,
            cl_ord_id=order.cl_ord_id,
            instrument=order.instrument,
            side=order.side,
            price=order.price,
            leaves_qty=order.leaves,
            cum_qty=order.cum,
            stop_price=order.stop,
            peg=order.peg if order.is_floating else 0,
            peg_offset=order.peg_offset,
            time_in_force=self._time_in_force(order, time),
            expire_time=self._expire_time(order),
            display=order.display,
            trail=order.distance,
            self_trade=order.self_trade if is_outside_book else 0,
            partner=order.oco_leg,
            is_take_profit=order.is_take_profit,
            activation_price=order.activation,
        )

    def _expire_time(self, order: Order) -> int:
        if order.is_for_auction:
            return 0
        if order.is_for_day:
            return self.books[order.instrument].rules[Rule.DAY_END]
        return order.expire_time

    def _time_in_force(self, order: Order, time: int) -> TimeInForce:
        end = order.expire_time
        if order.is_for_day:
            return TimeInForce.AT_THE_CLOSE if order.is_for_auction else TimeInForce.DAY
        if order.is_for_auction:
            # An auction order that joined the book below the level SEPARATE_AUCTIONS has no expiry time.  Unless it
            # was later marked as an opening order, only the current phase shows which auction it is for.
            is_closing = self.books[order.instrument].rules[Rule.PHASE] == Phase.CLOSING_AUCTION
            may_be_for_close = end or is_closing or order.peg == FOR_CLOSE
            if may_be_for_close and not order.is_for_opening:
                return TimeInForce.AT_THE_CLOSE
            return TimeInForce.AT_THE_OPENING
        if not end:
            return TimeInForce.GTC
        # Below feature level TRADING_DAYS, a DAY order is stored as an order that expires at the next midnight.
        ends_at_midnight = end % A_DAY == 0 and end - time <= A_DAY
        return TimeInForce.DAY if ends_at_midnight else TimeInForce.GTD
