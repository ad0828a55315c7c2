"""Simulated traders: market makers, a trader who follows trends, and noise.

Rules of this file.  A turn stands for a fixed time.  What the agents send in it depends only on the seed and on the
answers to the turns before.  Agents that trade alone therefore make the same prices again.  Strangers control the
rest of the book, so no trade moves the agents' value, and every order has a limit close to that value or better.
"""

import math
import random
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec

from matchengine.exchange.codec import Attributes, CommandRecord, ReportRecord, pack_batch, unpack_answer
from matchengine.exchange.types import MAX_INT64, CommandType, ExecType, OrderFlag, OrdType, Reason, Side, TimeInForce

#: Fewer commands would not be enough for the makers to follow the price.
MIN_COMMANDS: Final = 10
_MAKERS: Final = 3
#: Accounts of all agents.
AGENTS: Final = _MAKERS + 2
#: The place of the trend follower's account among them.
TREND_FOLLOWER: Final = _MAKERS
#: A maker trades this many units at a time for each command of a turn, times its number.
_UNITS_PER_COMMAND: Final = 10
#: A maker with a position moves its quotes by up to this many spreads.
_MAX_SKEW: Final = 2
_TURNS_PER_S: Final = 50
#: What the first maker earns on each side, as a share of the price.  The others ask for two and three times as much.
_SPREAD: Final = 2e-4
#: The most that an agent pays above the value, or accepts below it, as a share of the value.
_REACH: Final = 2e-3
#: The value stays between a hundredth of the first price and a hundred times as much.
_RANGE: Final = 100
_REPLACE: Final = OrderFlag.QUANTITY_IS_LEAVES | OrderFlag.LOSE_PLACE
_BID, _ASK = 1, 2
#: This many times what it trades at a time is enough for an agent's orders and position.
_STAKE: Final = 2000
#: This many orders of the noise trader fill the book at a fresh start.
_FIRST_ORDERS: Final = 60
#: The largest order of the noise trader, in units.
_NOISE_UNITS: Final = 50
#: The exchange allows an iceberg this many slices.
_SLICES: Final = 100
#: A maker moves its quotes by one spread when its position is this many of its orders.
_ORDERS_PER_SKEW: Final = 20
#: How often a maker replaces an order that seems right.
_REFRESH_CHANCE: Final = 0.2
#: The deep maker's stake has its depth this many times, so the depth remains after users have filled it twice.
_DEPTHS_IN_STAKE: Final = 3
#: The trend is the price's distance from its moving average over about this many turns.
_TREND_TURNS: Final = 20
#: The trend follower ignores a trend of up to this many spreads.
_MIN_TREND_SPREADS: Final = 2
#: How often it trades in a turn with a trend.
_FOLLOW_CHANCE: Final = 0.3
#: Its largest position, in its orders.
_MAX_TREND_ORDERS: Final = 20
#: The noise trader keeps as many resting orders as this many turns have commands.
_NOISE_TURNS: Final = 20
#: How often its order takes from the book, and does not rest.
_TAKE_CHANCE: Final = 0.3
#: The mean distance of its resting orders from the price, in spreads.
_NOISE_SPREADS: Final = 5
#: The time for which the volatility is given.
_MINUTE_S: Final = 60


class MarketSettings(msgspec.Struct, frozen=True):
    """What kind of market the agents make.

    ``volatility`` is the standard deviation of the price's relative change in a minute.  ``rate`` is the number of
    commands in a second, and ``account`` the first of AGENTS accounts.  With a ``depth``, the last maker quotes that
    many lots on each side.
    """

    seed: int
    volatility: float
    rate: int
    account: int
    depth: int = 0

    @property
    def commands(self) -> int:
        """Commands in a turn."""
        return max(MIN_COMMANDS, self.rate // _TURNS_PER_S)

    @property
    def turn_s(self) -> float:
        """How long a turn is."""
        return self.commands / self.rate

    @property
    def quoted_units(self) -> int:
        """What the makers quote together on each side, in units of the smallest order and without a ``depth``."""
        return _UNITS_PER_COMMAND * self.commands * sum(range(1, _MAKERS + 1))


def farthest_quote(price: int) -> int:
    """The distance from a price within which all makers quote, both in ticks."""
    return (_MAKERS + _MAX_SKEW) * _View(price, price, step=1).spread


class OrderGrid(msgspec.Struct, frozen=True):
    """Prices are multiples of ``step`` ticks.  Orders have from ``unit`` lots up to ``most``."""

    step: int = 1
    unit: int = 1
    most: int = MAX_INT64


_EVERY_TICK: Final = OrderGrid()


class _View(msgspec.Struct):
    """What agents look at, in ticks.

    ``price`` is the last price, or the nearest one within reach of the ``value``.  ``trend`` is how far it has moved.
    """

    value: float
    price: float
    step: int
    trend: float = 0

    @property
    def spread(self) -> int:
        return max(self.step, round(self.value * _SPREAD))

    def worst(self, side: int) -> float:
        """The highest price at which an agent buys, or the lowest at which it sells."""
        reach = max(2 * self.step, self.value * _REACH)  # with large ticks, the makers are two steps away
        return self.value + (reach if side == Side.BUY else -reach)


class Agent(ABC):
    """One trader with an account of its own.  ``position`` is in lots, ``cash`` in ticks times lots."""

    def __init__(self, name: str, settings: MarketSettings, instrument: int, number: int, grid: OrderGrid) -> None:
        self.name = name
        self.account = settings.account + number
        self.position = 0
        self.cash = 0
        self._instrument = instrument
        self._grid = grid
        self._number = number
        #: How much it trades at a time.  Resting orders have to last for what comes in a turn.
        self._lots = _UNITS_PER_COMMAND * settings.commands * grid.unit
        #: (side, price, lots) of its open orders by client id.
        self._open: dict[int, tuple[int, int, int]] = {}

    @abstractmethod
    def act(self, view: _View, chance: random.Random) -> Iterable[bytes]:
        """Its next commands."""

    @property
    def stake(self) -> int:
        """How many lots it wants to own, and to be able to pay for."""
        return _STAKE * self._lots

    def take(self, report: ReportRecord) -> None:
        """Note a report about one of its orders."""
        if report.exec_type == ExecType.TRADE:
            lots = report.last_qty if report.side == Side.BUY else -report.last_qty
            self.position += lots
            self.cash -= lots * report.last_px
        if report.exec_type == ExecType.CANCEL_REJECTED:
            # Somebody else has traded with the order, or another session has cancelled it.
            if report.reason == Reason.UNKNOWN_ORDER:
                self._open.pop(report.orig_cl_ord_id, None)
        elif report.leaves_qty:
            self._open[report.cl_ord_id] = (report.side, report.price, report.leaves_qty)
        else:
            self._open.pop(report.cl_ord_id, None)

    def _order(
        self, cl_ord_id: int, side: Side, lots: int, price: int, stays: TimeInForce = TimeInForce.GTC, shown: int = 0
    ) -> bytes:
        return CommandRecord(
            CommandType.NEW,
            side=side,
            ord_type=OrdType.LIMIT,
            time_in_force=stays,
            instrument=self._instrument,
            account=self.account,
            cl_ord_id=cl_ord_id,
            price=price,
            quantity=min(lots, self._grid.most),
            attributes=Attributes(display_quantity=shown) if shown else None,
        ).pack()

    def _taking_order(self, cl_ord_id: int, side: Side, lots: int, view: _View) -> bytes:
        """An order that takes what the book has within reach of the value."""
        return self._order(cl_ord_id, side, lots, self._on_grid(side, view.worst(side)), TimeInForce.IOC)

    def _on_grid(self, side: Side, price: float) -> int:
        """The next possible price, away from the other side."""
        steps = price / self._grid.step
        return max(1, math.floor(steps) if side == Side.BUY else math.ceil(steps)) * self._grid.step

    def _change(self, kind: CommandType, target: int, flags: int = 0, price: int = 0, lots: int = 0) -> bytes:
        return CommandRecord(
            kind, flags=flags, account=self.account, orig_cl_ord_id=target, price=price, quantity=lots
        ).pack()

    def leave(self) -> bytes:
        """The command that cancels all its orders."""
        self._open.clear()
        return CommandRecord(CommandType.CANCEL_ALL, instrument=self._instrument, account=self.account).pack()


class Maker(Agent):
    """Keeps a bid and an ask around the value, and moves both to get rid of its position."""

    def _quotes(self, view: _View) -> Iterator[tuple[int, Side, int, int]]:
        """The client id, side, lots and price of both orders."""
        width = self._number + 1
        lots = min(self._lots * width, self._grid.most)
        skew = self.position / (_ORDERS_PER_SKEW * lots)
        middle = view.value - view.spread * max(-_MAX_SKEW, min(_MAX_SKEW, skew))
        for cl_ord_id, side, distance in ((_BID, Side.BUY, -width), (_ASK, Side.SELL, width)):
            yield cl_ord_id, side, lots, self._on_grid(side, middle + distance * view.spread)

    def act(self, view: _View, chance: random.Random) -> Iterator[bytes]:
        """See :class:`Agent`."""
        for cl_ord_id, side, lots, price in self._quotes(view):
            if (known := self._open.get(cl_ord_id)) is None:
                yield self._order(cl_ord_id, side, lots, price)
            # Also an order that seems right: only the answer tells that a stranger has traded with it.
            elif known != (side, price, lots) or chance.random() < _REFRESH_CHANCE:
                yield self._change(CommandType.REPLACE, cl_ord_id, _REPLACE, price, lots)


class DeepMaker(Maker):
    """Quotes icebergs of the whole ``depth``.  Users who cannot fill those cannot trade at a worse price either."""

    def __init__(self, name: str, settings: MarketSettings, instrument: int, number: int, grid: OrderGrid) -> None:
        super().__init__(name, settings, instrument, number, grid)
        self._depth = min(settings.depth, grid.most)

    @property
    def stake(self) -> int:
        """See :class:`Agent`."""
        return super().stake + _DEPTHS_IN_STAKE * self._depth

    def act(self, view: _View, chance: random.Random) -> Iterator[bytes]:  # noqa: ARG002 - of the contract
        """New orders in each turn: a replacement would be refused after a fill, or meet its own other side."""
        yield self.leave()
        for cl_ord_id, side, lots, price in self._quotes(view):
            shown = max(lots, math.ceil(self._depth / _SLICES))
            yield self._order(cl_ord_id, side, max(lots, self._depth), price, shown=shown if shown < self._depth else 0)


class TrendFollower(Agent):
    """Buys when the price has risen, and sells when it has fallen, up to a position."""

    def act(self, view: _View, chance: random.Random) -> Iterator[bytes]:
        """See :class:`Agent`."""
        has_trend = abs(view.trend) > _MIN_TREND_SPREADS * view.spread
        if has_trend and chance.random() < _FOLLOW_CHANCE:
            side = Side.BUY if view.trend > 0 else Side.SELL
            position = self.position + (self._lots if side == Side.BUY else -self._lots)
            if abs(position) <= _MAX_TREND_ORDERS * self._lots:
                yield self._taking_order(_BID, side, self._lots, view)


class Noise(Agent):
    """Trades without a reason: orders at prices near the last one, orders that take, and cancels of old orders."""

    def __init__(self, name: str, settings: MarketSettings, instrument: int, number: int, grid: OrderGrid) -> None:
        super().__init__(name, settings, instrument, number, grid)
        self._ids = 0
        self._sent: deque[int] = deque()
        self._max_open = _NOISE_TURNS * settings.commands

    def act(self, view: _View, chance: random.Random) -> Iterator[bytes]:
        """Commands without an end."""
        while True:
            if len(self._sent) > self._max_open:
                oldest = self._sent.popleft()
                if oldest in self._open:
                    yield self._change(CommandType.CANCEL, oldest)
                    continue
            yield self.new_order(view, chance, rests=chance.random() >= _TAKE_CHANCE)

    def withdraw(self, view: _View) -> Iterator[bytes]:
        """Cancels of the orders that the value has left behind."""
        highest, lowest = view.worst(Side.BUY), view.worst(Side.SELL)
        for cl_ord_id, (side, price, _) in self._open.items():
            if price > highest if side == Side.BUY else price < lowest:
                yield self._change(CommandType.CANCEL, cl_ord_id)

    def new_order(self, view: _View, chance: random.Random, *, rests: bool) -> bytes:
        """An order on either side."""
        self._ids += 1
        side = chance.choice((Side.BUY, Side.SELL))
        lots = chance.randint(self._grid.unit, _NOISE_UNITS * self._grid.unit)
        if not rests:
            return self._taking_order(self._ids, side, lots, view)
        away = 1 + int(chance.expovariate(1 / (_NOISE_SPREADS * view.spread)))
        self._sent.append(self._ids)
        return self._order(
            self._ids, side, lots, self._on_grid(side, view.price + (-away if side == Side.BUY else away))
        )


class Agents:
    """All traders of an instrument, whose price begins at this many ticks.

    Each turn, send :meth:`turn` and pass the answer to :meth:`take`.  The first turn is a fresh start: it cancels the
    orders that their accounts have, and fills the book.  So is one after a lost answer, behind which there may be
    orders that the agents do not know, and whose ids they would use again.
    """

    def __init__(self, settings: MarketSettings, instrument: int, price: int, grid: OrderGrid = _EVERY_TICK) -> None:
        self.settings = settings
        self.first = price
        #: The price of their last trade.
        self.last = price
        self.trades = 0
        self.lots = 0
        self.lowest = self.highest = price
        #: How many orders the exchange has refused, by reason.
        self.rejected = Counter[str]()
        self._chance = random.Random(settings.seed)
        self._view = _View(price, price, grid.step)
        self._average = float(price)
        self._has_answer = False
        makers = [*[Maker] * (_MAKERS - 1), DeepMaker if settings.depth else Maker]
        self._acting: list[Agent] = [
            *(maker(f"maker {number + 1}", settings, instrument, number, grid) for number, maker in enumerate(makers)),
            TrendFollower("trend", settings, instrument, TREND_FOLLOWER, grid),
        ]
        self._noise = Noise("noise", settings, instrument, _MAKERS + 1, grid)
        self.all = [*self._acting, self._noise]
        #: Those that may lack funds; whoever gives them their stakes takes them out.
        self.short = {agent.account for agent in self.all}
        self._by_account = {agent.account: agent for agent in self.all}

    @property
    def value(self) -> float:
        """What they think the instrument is worth, in ticks."""
        return self._view.value

    def forget_orders(self) -> None:
        """Make the next turn a fresh start."""
        self._has_answer = False

    def forget_seed(self) -> None:
        """Draw from the operating system from now on, so that nobody can compute the next values."""
        self._chance = random.SystemRandom()

    def turn(
        self, seconds: float = 0, jump: float = 1, backstop: Callable[[int], Iterable[CommandRecord]] = lambda _: ()
    ) -> bytes:
        """The commands of the next turn, as a packed batch.  It stands for ``seconds``, by default for ``turn_s``.

        ``jump`` multiplies the price.  That is a fresh start, so none of their orders trades in the gap.
        ``backstop`` gets the new value, and returns commands that precede all their orders.
        """
        self._move_value(seconds or self.settings.turn_s, jump)
        start = [command.pack() for command in backstop(round(self.value))]
        if not self._has_answer or jump != 1:
            start = [*(agent.leave() for agent in self.all), *start, *self._fresh_start()]
        self._has_answer = False
        self._observe_price()
        return pack_batch(b"".join(start + self._commands(seconds)))

    def _move_value(self, seconds: float, jump: float) -> None:
        """One step of the value's random walk."""
        deviation = self.settings.volatility * math.sqrt(seconds / _MINUTE_S)
        factor = jump * math.exp(self._chance.gauss(0, deviation))
        self._view.value = min(max(self.value * factor, self.first / _RANGE), self.first * _RANGE)

    def _observe_price(self) -> None:
        """Bring the view's price and trend up to the last trade."""
        view = self._view
        view.price = min(max(self.last, view.worst(Side.SELL)), view.worst(Side.BUY))
        self._average += (view.price - self._average) / _TREND_TURNS
        view.trend = view.price - self._average

    def _commands(self, seconds: float) -> list[bytes]:
        """What the agents want to do, with noise up to a turn's number of commands."""
        view = self._view
        commands = [*self._noise.withdraw(view)]
        commands += [command for agent in self._acting for command in agent.act(view, self._chance)]
        noise = self._noise.act(view, self._chance)
        commands += [next(noise) for _ in range(self.settings.commands - len(commands))]
        if seconds > self.settings.turn_s:  # it may be all that a candle has
            commands.append(self._noise.new_order(view, self._chance, rests=False))
        return commands

    def _fresh_start(self) -> list[bytes]:
        self._average = self._view.price = self.last = round(self._view.value)
        return [self._noise.new_order(self._view, self._chance, rests=True) for _ in range(_FIRST_ORDERS)]

    def leave(self) -> bytes:
        """A batch that cancels the orders of all agents."""
        return pack_batch(b"".join(agent.leave() for agent in self.all))

    def take(self, answer: bytes) -> None:
        """Note the reports of a packed answer."""
        trade_id, self._has_answer = 0, True
        for report in unpack_answer(answer):
            if report.exec_type == ExecType.REJECTED:
                self.rejected[Reason(report.reason).name] += 1
            elif report.exec_type == ExecType.TRADE and report.trade_id != trade_id:  # the maker's has the same id
                trade_id = report.trade_id
                self._note(report.last_px, report.last_qty)
            agent = self._by_account.get(report.account)
            if agent is not None:
                agent.take(report)
                if report.reason == Reason.INSUFFICIENT_FUNDS:
                    self.short.add(agent.account)

    def _note(self, price: int, lots: int) -> None:
        self.last = price
        self.lowest, self.highest = min(self.lowest, price), max(self.highest, price)
        self.trades += 1
        self.lots += lots
