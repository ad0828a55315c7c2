"""The resting orders of one side of a recorded book.  ``known_orders.pxd`` lets Cython compile it.

A rank is a price, negated for bids, so that lower is better on both sides.
"""


class Order:
    """A resting order, which is open while it has a quantity.  In a queue, a lower ``turn`` is ahead."""

    __slots__ = ("ahead", "behind", "known", "level", "order_id", "quantity", "turn")

    order_id: int
    quantity: int
    turn: int
    known: KnownSide
    level: Level
    ahead: Order | None
    behind: Order | None


class Level:
    """The queue of the orders at one rank, and their total quantity."""

    __slots__ = ("first", "last", "rank", "total")

    rank: int
    total: int
    first: Order | None
    last: Order | None


class KnownSide:
    """The ``levels`` of one side, the best first."""

    def __init__(self, *, is_buy: bool) -> None:
        self.is_buy = is_buy
        self.levels: list[Level] = []
        self._turn = 0

    def rank_of(self, price: int) -> int:
        """The rank of a price on this side."""
        return -price if self.is_buy else price

    def levels_before(self, rank: int) -> int:
        """The number of levels with a better rank."""
        low = 0
        high = len(self.levels)
        while low < high:
            middle = (low + high) >> 1
            level = self.levels[middle]
            if level.rank < rank:
                low = middle + 1
            else:
                high = middle
        return low

    def level_at(self, rank: int) -> Level | None:
        """The level with this rank, if there is one."""
        return self._level_if(self.levels_before(rank), rank)

    def _level_if(self, place: int, rank: int) -> Level | None:
        if place == len(self.levels):
            return None
        level = self.levels[place]
        return level if level.rank == rank else None

    def best(self) -> Level | None:
        """The best level, if there is one."""
        return self.levels[0] if self.levels else None

    def add(self, order_id: int, rank: int, quantity: int) -> Order:
        """Put an order at the end of its queue."""
        place = self.levels_before(rank)
        level = self._level_if(place, rank)
        if level is None:
            level = Level.__new__(Level)
            level.rank = rank
            level.total = 0
            level.last = None
            self.levels.insert(place, level)
        self._turn += 1
        order = Order.__new__(Order)
        order.order_id = order_id
        order.quantity = quantity
        order.turn = self._turn
        order.known = self
        order.level = level
        order.ahead = level.last
        order.behind = None
        if level.last is None:
            level.first = order
        else:
            level.last.behind = order
        level.last = order
        level.total += quantity
        return order

    def take(self, order: Order, quantity: int) -> None:
        """Subtract ``quantity`` from an open order, or all that it has."""
        level = order.level
        taken = min(quantity, order.quantity)
        order.quantity -= taken
        level.total -= taken
        if order.quantity:
            return
        if order.ahead is None:
            level.first = order.behind
        else:
            order.ahead.behind = order.behind
        if order.behind is None:
            level.last = order.ahead
        else:
            order.behind.ahead = order.ahead
        order.ahead = None
        order.behind = None
        if level.first is None:
            del self.levels[self.levels_before(level.rank)]

    def next_in_turn(self, order: Order | None) -> Order | None:
        """The order that an incoming one fills after ``order``, or first of all, by price and time."""
        if order is not None and order.behind is not None:
            return order.behind
        place = 0 if order is None else self.levels_before(order.level.rank) + 1
        if place == len(self.levels):
            return None
        level = self.levels[place]
        return level.first
