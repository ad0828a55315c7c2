"""When a conditional order triggers.  All prices in this file are marks, also the last price."""

from collections.abc import Generator, Iterator
from typing import Final

from matchengine.exchange.codec import Attributes
from matchengine.exchange.futures.alarms import Alarms
from matchengine.exchange.futures.wallets import BUY, SIGN, ConditionalOrder, TrailGroup
from matchengine.exchange.types import AttributeFlag, FuturesFlag, Trail

#: A trail in percent counts in hundredths of a percent.
WHOLE_PRICE: Final = 10_000


def attributes_of(order: ConditionalOrder) -> Attributes:
    """The attributes, which every conditional order has."""
    assert order.command.attributes is not None
    return order.command.attributes


def activation_price(order: ConditionalOrder) -> int:
    """The price at which a trailing stop is yet to become active, or 0."""
    if order.best:
        return 0
    return attributes_of(order).activation_price * order.position.contract.marks_per_tick


def trigger_price(order: ConditionalOrder) -> int:
    """The price at which an order triggers now; for a trailing stop that is not active, once it is."""
    given = attributes_of(order)
    marks_per_tick = order.position.contract.marks_per_tick
    if not given.trail:
        return given.stop_price * marks_per_tick
    best = order.best or activation_price(order)
    if given.trail == Trail.PERCENT:
        distance = -(-best * given.trail_distance // WHOLE_PRICE)
    else:
        distance = given.trail_distance * marks_per_tick
    return best + SIGN[order.command.side] * distance


def followed_price(order: ConditionalOrder) -> int:
    """The present value of the price that an order follows, or 0."""
    contract = order.position.contract
    if order.flags & FuturesFlag.BY_MARK:
        return contract.mark
    return contract.last_price_as_mark


def is_reached(order: ConditionalOrder, price: int) -> bool:
    """Whether a price makes an order trigger, or makes a trailing stop active."""
    if activation := activation_price(order):
        return price <= activation if _triggers_on_rise(order) else price >= activation
    return price >= trigger_price(order) if _triggers_on_rise(order) else price <= trigger_price(order)


def _triggers_on_rise(order: ConditionalOrder) -> bool:
    takes_profit = bool(attributes_of(order).flags & AttributeFlag.TAKE_PROFIT)
    return (order.command.side == BUY) != takes_profit


class Triggers:
    """The conditional orders that follow one price of a contract.

    A new best price is the best price of every trailing stop that it moves, for good.  These stops then form one group
    with one alarm, so the next price costs as much for thousands of them as for one.
    """

    def __init__(self) -> None:
        self._orders: dict[int, ConditionalOrder] = {}
        #: The prices at which the orders outside groups trigger or become active, by their ids.
        self._order_alarms = Alarms()
        #: Both by the groups' numbers.  A group's alarm rings at a new best price, and when its nearest stop triggers.
        self._groups: dict[int, TrailGroup] = {}
        self._group_alarms = Alarms()

    def add(self, order: ConditionalOrder) -> None:
        """Watch an order; an active trailing stop comes with a group of its own."""
        self._orders[order.order_id] = order
        if group := order.group:
            group.number = order.order_id
            self._groups[group.number] = group
            _join(group, order)
            self._watch(group)
            return
        activation = activation_price(order)
        trigger = 0 if activation else trigger_price(order)
        if _triggers_on_rise(order):
            self._order_alarms.set(order.order_id, low=activation, high=trigger)
        else:
            self._order_alarms.set(order.order_id, low=trigger, high=activation)

    def remove(self, order: ConditionalOrder) -> None:
        """Stop watching an order, unless it has triggered already."""
        if self._orders.pop(order.order_id, None) is None:
            return
        if group := order.group:
            group.distances.discard(order.order_id)
            self._watch(group)
        else:
            self._order_alarms.discard(order.order_id)

    def follow(self, price: int) -> Generator[None, None, list[ConditionalOrder]]:
        """Show the orders a price; removes and returns those that trigger, in the order in which they execute."""
        triggered = []
        for order_id in self._order_alarms.take_ringing(price):
            order = self._orders.pop(order_id)
            if activation_price(order):
                order.group = TrailGroup(price)
                self.add(order)
            else:
                triggered.append((_turn(order), order))
            yield
        moved: dict[tuple[int, int], list[TrailGroup]] = {}
        for number in self._group_alarms.take_ringing(price):
            group = self._groups[number]
            nearest = self._nearest(group)
            if is_reached(nearest, price):
                # The group's new alarm rings in this loop again, if the price has also reached the next stop.
                self.remove(nearest)
                triggered.append((_turn(nearest), nearest))
            else:
                kind = nearest.command.side, attributes_of(nearest).trail
                moved.setdefault(kind, []).append(group)
            yield
        for groups in moved.values():
            yield from self._merge(groups, price)
        return [order for _, order in sorted(triggered)]

    def _merge(self, groups: list[TrailGroup], best: int) -> Iterator[None]:
        # A stop changes only to a group that is then at least twice as large as its own, and therefore rarely.
        largest = max(groups, key=lambda each: len(each.distances))
        for group in groups:
            if group is largest:
                continue
            del self._groups[group.number]
            for order_id in group.distances:
                _join(largest, self._orders[order_id])
                yield
        largest.best = best
        self._watch(largest)

    def _nearest(self, group: TrailGroup) -> ConditionalOrder:
        return self._orders[group.distances.first_high_key()]

    def _watch(self, group: TrailGroup) -> None:
        """Set the alarm of a group, or forget an empty one."""
        if not group.distances:
            del self._groups[group.number]
            self._group_alarms.discard(group.number)
            return
        nearest = self._nearest(group)
        if _triggers_on_rise(nearest):
            self._group_alarms.set(group.number, low=group.best - 1, high=trigger_price(nearest))
        else:
            self._group_alarms.set(group.number, low=trigger_price(nearest), high=group.best + 1)


def _join(group: TrailGroup, order: ConditionalOrder) -> None:
    order.group = group
    group.distances.set(order.order_id, high=attributes_of(order).trail_distance)


def _turn(order: ConditionalOrder) -> tuple[int, int, int]:
    """Orders that a rise triggers come first; then the price that was reached first decides, and then the age."""
    if _triggers_on_rise(order):
        return 0, trigger_price(order), order.order_id
    return 1, -trigger_price(order), order.order_id
