"""Sets a book, moves a price and fills an order, with ordinary orders of two of the venue's own accounts.

Rules of this file.  Only trades trigger stops, so a price moves by trades between the two accounts.  They trade at the
price of each stop on the way, with enough in the book to fill it there.  Each batch first cancels the orders of all
accounts of the instrument's flow, and is one log entry unless it is very long: no user sees the book in between.

In a contract, any fill may move a liquidation price.  So there each pause on the way has a batch of its own, and the
market is read again after it.  The way begins at the index, wherever users have left the last price, and the index
goes to each price before the trade there.  The mark needs a log entry of its own, so a batch is divided where the mark
has to wait for orders.

A live contract is shared by strangers, whose stops must neither delay its mark nor inflate its book.  So a move there
has no pauses, offers a limited quantity for stops, and keeps the backstop in the book.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import pairwise, zip_longest
from typing import Final, cast

from matchengine.errors import RefusedError
from matchengine.exchange.codec import CommandRecord, unpack_answer, unpack_batch
from matchengine.exchange.types import CommandType, ExecType, OrdType, TimeInForce
from matchengine.flows.backstop import backstop
from matchengine.flows.contract_index import ContractIndex
from matchengine.flows.market_access import MarketAccess, MarketView, UserOrder, batches_of
from matchengine.flows.order_rules import OrderRules
from matchengine.traders.agents import AGENTS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.arguments import phase_name
from matchengine.venue.client.exchange import BUY, SELL
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection
from matchengine.venue.typed_records import reason_name
from matchengine.venue_file.model import first_account

_DOWN: Final = -1
_UP: Final = 1
#: The side that drives a price in a direction.
_DRIVER: Final = {_DOWN: SELL, _UP: BUY}
#: The standard book: how far its price levels are from the price, in basis points but at least a tick apart, and the
#: notional of each in the quote asset.
_LEVELS_BP: Final = (0, 1, 2, 5, 10)
_LEVEL_NOTIONAL: Final = 100_000
BOOK_ORDERS: Final = 2 * len(_LEVELS_BP)
#: A triggered order, or one that a user has just sent, can leave the last price elsewhere.
_ATTEMPTS: Final = 5
_MAX_BAND_STEPS: Final = 10_000
#: A deposit lasts for about so many batches.
_RESERVE: Final = 1000


class PriceMover:
    """Acts in the instrument ``symbol``; a contract has an ``index``.  Prices and quantities are decimal strings.

    The methods raise ValueError for an argument that the instrument's rules forbid, and RefusedError if the state of
    the market is in the way.
    """

    def __init__(
        self, access: MarketAccess, symbol: str, index: ContractIndex | None = None, *, is_live: bool = False
    ) -> None:
        self._is_live = is_live
        self._index = index
        self._access = access
        self._symbol = symbol

    async def set_book(self, bids: Sequence[tuple[str, str]], asks: Sequence[tuple[str, str]]) -> str:
        """Replace the venue's own orders by these (price, quantity).  Returns the middle of them, or "" for none."""
        batch = await self._new_batch()
        rules = batch.rules
        bid_levels = list(_levels(rules, "bids", bids))
        ask_levels = list(_levels(rules, "asks", asks))
        best = []
        if bid_levels:
            best.append(max(price for price, _ in bid_levels))
        if ask_levels:
            best.append(min(price for price, _ in ask_levels))
        if bid_levels and ask_levels:
            best_bid, best_ask = best
            if best_bid >= best_ask:
                raise ValueError(
                    f"bids: {rules.price_text(best_bid)} is not below the ask {rules.price_text(best_ask)}"
                )
        if best and batch.phase in (pb.PHASE_HALTED, pb.PHASE_CLOSED):
            raise RefusedError(f"{self._symbol} is {phase_name(batch.phase)}, and accepts no orders")
        for price, lots in bid_levels:
            batch.offer(BUY, price, lots)
        for price, lots in ask_levels:
            batch.offer(SELL, price, lots)
        middle = sum(best) // len(best) if best else 0
        if self._index and middle:
            # Only as far as the book contradicts it: a thin side is a test of slippage, and no crash.
            above_bids = max([self._index.price or middle, *(price for price, _ in bid_levels)])
            batch.move_index(min([above_bids, *(price for price, _ in ask_levels)]), must_wait=True)
        await self._send(batch)
        return rules.price_text(middle) if middle else ""

    async def move(self, path: Sequence[str], quantities: Sequence[str] = (), *, is_gap: bool = False) -> None:
        """Trade at each price of ``path`` in turn, and leave the standard book around the last price.

        Each trade has its one of the ``quantities``, or else that of the smallest order.  A gap leads to the first
        price: nothing is offered on the way, so stops are filled, and positions liquidated, at its end.
        """
        batch = await self._new_batch()
        rules = batch.rules
        steps = []
        for price_text, quantity in zip_longest(path, quantities):
            price = rules.parse_price("price", price_text)
            lots = rules.parse_quantity("quantity", quantity) if quantity else 0
            steps.append((price, lots))
        done = 0
        attempts = 0
        while True:
            # A trailing stop follows the price, so stops are read again at each turn of the path.
            must_pause = batch.pauses and any(price not in batch.clear_prices for price, _ in steps[done:])
            leg = steps[done : done + 1] if must_pause else steps[done:]
            for at, (price, lots) in enumerate(leg, done):
                is_jump = is_gap and not at
                if must_pause and not is_jump:
                    batch = await self._walk(batch, price)
                batch.approach(price, is_gap=is_jump)
                batch.trade_at(price, lots)
            batch.quote()
            last_price = await self._send(batch)
            if not leg:
                return
            goal, _ = leg[-1]
            if last_price == goal:
                done += len(leg)
                attempts = 0
            else:
                attempts += 1
            if attempts == _ATTEMPTS:
                raise RefusedError(f"price: other orders prevent {self._symbol} from reaching {rules.price_text(goal)}")
            if done == len(steps):
                return
            batch = await self._new_batch()

    async def fill(
        self, order: pb.OrderResponse, quantity: str | None, lots_ahead: Callable[[int], Awaitable[int]]
    ) -> None:
        """Move the price to that of a resting order, and trade ``quantity`` of it; by default all that is left.

        Users' orders that are ahead of it in the book are filled first; ``lots_ahead`` counts them for an order id.
        """
        name = f"order {order.order_id}"
        if order.stop_price or order.trail:
            raise RefusedError(f"{name} is a stop that has not triggered; move the price to trigger it")
        if order.peg:
            raise RefusedError(f"{name} is a floating peg, which has no place in the book; set a book that crosses it")
        batch = await self._new_batch()
        rules = batch.rules
        price = rules.ticks(order.price)
        leaves = rules.lots(order.leaves_qty)
        lots = leaves if quantity is None else rules.parse_quantity("quantity", quantity)
        if lots > leaves:
            raise ValueError(f"quantity: {quantity} is more than the {order.leaves_qty} that are left of {name}")
        is_partial = lots < leaves
        if is_partial:
            rules.check_size("quantity", lots, price, is_market=True)
        if is_partial and batch.is_pro_rata and batch.orders_at(order.side, price) > 1:
            raise RefusedError(f"{name} shares each trade with other orders at its price, because of pro_rata")
        direction = _DOWN if order.side == BUY else _UP
        batch = await self._walk(batch, price)
        batch.approach(price)
        must_wait = batch.must_index_wait(price)
        batch.surround(price, direction, is_shown=must_wait)
        batch.move_index(price, must_wait=must_wait)
        batch.quote()
        await self._send(batch)
        goal = leaves - lots
        # More than once if an iceberg shows another part.
        while True:
            batch = await self._new_batch()
            unfilled = batch.lots_left(order.order_id, price) - goal
            if unfilled <= 0:
                return
            batch.surround(price, direction)
            ahead = await lots_ahead(order.order_id)
            batch.take_exactly(_DRIVER[direction], price, ahead + unfilled)
            batch.quote()
            if not await self._send(batch):
                raise RefusedError(f"{name} cannot trade at {order.price}, which is beyond a price band")

    async def spike(self, order: pb.OrderResponse, *, is_partial: bool) -> None:
        """Take the last price to an order and back in one batch, so that no flow comes in between.

        That fills the order or half of its rest, or triggers it if it is a stop.  Orders on the way trade too.
        """
        name = f"order {order.order_id}"
        batch = SpikeBatch(await self.view())
        price = batch.rules.ticks(order.price)
        leaves = batch.lots_left(order.order_id, price)
        has_fixed_price = not (order.peg or order.trail) and (order.price or order.stop_price)
        if not has_fixed_price or order.last_report.futures.by_mark:
            raise RefusedError(f"{name} does not wait for a fixed last price")
        if order.stop_price:
            if is_partial:
                raise RefusedError(f"{name} is a stop, which cannot trigger in part")
            batch.trigger(batch.rules.ticks(order.stop_price))
        elif not leaves:
            raise RefusedError(f"{name} has left its price")
        elif not is_partial:
            batch.fill(order.side, price, batch.lots_at(order.side, price))
        elif batch.orders_at(order.side, price) > 1 or leaves // 2 < batch.rules.min_quantity:
            raise RefusedError(f"{name} shares its price with another order, or is too small to be halved")
        else:
            batch.fill(order.side, price, leaves // 2)
        batch.quote()
        await self._send(batch)

    async def _walk(self, batch: MoverBatch, goal: int) -> MoverBatch:
        """Trade at each pause before ``goal`` in a contract.  Takes an unused batch, and returns one."""
        if not batch.is_contract:
            return batch
        batch.require_reachable(goal)
        # Counted from the last pause and not from the last price, which a triggered order may have taken back.
        pause = batch.price
        while pause and (pause := _nearest(batch.pauses, pause, goal)):
            batch.trade_at(pause)
            batch.quote()
            await self._send(batch)
            batch = await self._new_batch()
        return batch

    async def view(self) -> MarketView:
        """The market, with the risks of a contract at the prices at which a move meets them."""
        view = await self._access.view(self._symbol)
        if not self._index:
            return view
        contract = view.rules.instrument
        index_price = await self._index.read(self._access, contract)
        return view._replace(index_price=index_price, risks=self._index.risks_on_path(contract, view.risks))

    async def _new_batch(self) -> MoverBatch:
        view = await self.view()
        if self._index and self._is_live:
            return LiveContractBatch(view, await self._access.exit_rate(view.rules.instrument))
        return MoverBatch(view)

    async def _send(self, batch: MoverBatch) -> int:
        """Returns the price of the batch's last trade, or 0."""
        await provide(self._access, batch.status.instrument, batch.holds())
        # All parts are sent before any is judged, because the last one lays the book.
        answers = []
        for index_path, commands in batch.parts():
            if self._index and index_path:
                await self._index.move(self._access, batch.rules.instrument, index_path)
            answers += [(packed, await self._access.execute(packed)) for packed in batches_of(commands)]
        last_price = 0
        for packed, answer in answers:
            for report in unpack_answer(answer):
                if report.exec_type == ExecType.REJECTED:
                    cause = _explain(batch, unpack_batch(packed)[report.command], reason_name(report.reason))
                    raise RefusedError(f"{self._symbol} has rejected an order of the venue: {cause}")
                if report.exec_type == ExecType.TRADE:
                    last_price = report.last_px
        return last_price


def _nearest(prices: Iterable[int], start: int, goal: int) -> int:
    """The first of the prices on the way, without its two ends; 0 if there is none."""
    ahead = (price for price in prices if min(start, goal) < price < max(start, goal))
    return min(ahead, key=lambda price: abs(price - start), default=0)


def _explain(batch: MoverBatch, rejected: CommandRecord, reason: str) -> str:
    status = batch.status
    order = pb.NewOrder(
        symbol=status.instrument.symbol,
        side=cast("pb.Side", rejected.side),
        ord_type=pb.ORD_TYPE_LIMIT if rejected.price else pb.ORD_TYPE_MARKET,
        price=batch.rules.price_text(rejected.price) if rejected.price else "",
        quantity=batch.rules.quantity_text(rejected.quantity),
    )
    command = pb.Command(account=rejected.account, new_order=order)
    return explain_rejection(command, reason, RejectionFacts([status.instrument], status)) or reason


async def provide(access: MarketAccess, listed: pb.Instrument, holds: Iterable[tuple[int, int, int]]) -> None:
    """Make deposits, unless each account can pay for orders of so many lots and so many ticks times lots."""
    if not listed.HasField("assets"):
        return
    lot = Decimal(listed.lot_size)
    tick = Decimal(listed.tick_size)
    deposits = []
    for account, lots, notional in holds:
        free = await access.free_balances(account)
        for asset, held in (listed.assets.base, lots * lot), (listed.assets.quote, notional * tick * lot):
            if free.get(asset, 0) < 2 * held:  # with any fee
                deposits.append(fundings.deposit(account, asset, str(math.ceil(_RESERVE * held))))
    await access.fund(deposits)


def cancellations(instrument: int) -> list[CommandRecord]:
    """The commands that cancel all of the venue's own orders in an instrument."""
    first = first_account(instrument)
    return [_cancellation(instrument, account) for account in range(first, first + AGENTS)]


def _cancellation(instrument: int, account: int) -> CommandRecord:
    return CommandRecord(CommandType.CANCEL_ALL, instrument=instrument, account=account)


def level_lots(rules: OrderRules, price: int) -> int:
    """The quantity of each price level in the standard book around ``price``."""
    return math.ceil(_LEVEL_NOTIONAL / (price * rules.unit))


def _levels(rules: OrderRules, side: str, levels: Sequence[object]) -> Iterator[tuple[int, int]]:
    """In ticks and lots."""
    for at, level in enumerate(levels):
        if not isinstance(level, tuple | list) or len(level) != 2:
            raise ValueError(f"{side}[{at}]: {level!r:.40} is not a pair of a price and a quantity")
        price = rules.parse_price(f"{side}[{at}] price", level[0])
        lots = rules.parse_quantity(f"{side}[{at}] quantity", level[1])
        rules.check_size(f"{side}[{at}] quantity", lots, price)
        yield price, lots


def _stops_in(view: MarketView) -> list[UserOrder]:
    return [order for order in view.orders if order.stop_price or order.is_trailing]


def _pauses_in(view: MarketView) -> set[int]:
    pauses = set(view.risks.liquidation_prices)
    for order in _stops_in(view):
        pauses |= {order.stop_price, order.activation_price}
    if view.status.instrument.contract_asset:
        pauses |= {order.price for order in view.orders}
    return pauses - {0}


def _stop_lots_in(view: MarketView) -> int:
    """At least as much as all stops could trade."""
    if view.risks.conditional_orders:
        # One that closes a position has no quantity, and the other orders may first enlarge that position.
        return view.risks.position_lots + sum(order.lots for order in view.orders)
    return sum(order.lots for order in _stops_in(view))


class MoverBatch:
    """Commands for the market of ``view``.  Prices are ticks, quantities lots.

    The maker's orders rest, and the taker's are immediate.
    """

    def __init__(self, view: MarketView) -> None:
        self.status = view.status
        self.rules = view.rules
        self.phase = view.status.rules.phase
        self.is_contract = bool(view.status.instrument.contract_asset)
        self.is_pro_rata = view.status.rules.pro_rata
        self.clear_prices = view.clear_prices()
        self._instrument = view.status.instrument.instrument
        self._orders = view.orders
        self._maker = first_account(self._instrument)
        self._taker = self._maker + 1
        self.commands = cancellations(self._instrument)
        #: The prices that the index takes before the command at each position.
        self._index_paths: dict[int, list[int]] = {0: []}
        self._mark_triggers = view.risks.mark_triggers
        #: What the orders could hold of each account's base asset, in lots.
        self._lots = Counter[int]()
        #: The same for the quote asset, in ticks times lots.
        self._notional = Counter[int]()
        #: The prices at which a move has to trade.
        self.pauses = _pauses_in(view)
        self._stop_lots = _stop_lots_in(view)
        #: (price, lots) of all that may rest on each side.  Much counts twice, but hidden quantities are included.
        self._resting: dict[pb.Side, list[tuple[int, int]]] = {}
        for side, shown in (BUY, view.bids), (SELL, view.asks):
            self._resting[side] = [*shown, *((each.price, each.lots) for each in view.orders if each.side == side)]
        best = [levels[0][0] for levels in (view.bids, view.asks) if levels]
        self._best_bid = view.bids[0][0] if view.bids else 0
        middle = sum(best) // len(best) if best else 0
        #: Where the commands so far leave the price; 0 in a market without a trade and without a book.
        self.price = view.index_price or view.last_price or middle

    def orders_at(self, side: pb.Side, price: int) -> int:
        """How many users' orders have this side and price."""
        return sum((each.side, each.price) == (side, price) for each in self._orders)

    def lots_left(self, order_id: int, price: int) -> int:
        """What is open of a user's order; 0 if it has ended, or has another price now."""
        return sum(each.lots for each in self._orders if (each.order_id, each.price) == (order_id, price))

    def approach(self, goal: int, *, is_gap: bool = False) -> None:
        """Trade at each pause before ``goal``, and wherever the dynamic band requires a step."""
        rules = self.rules
        self.require_reachable(goal)
        direction = _UP if goal > self.price else _DOWN
        while self.price:
            # A trailing stop may be between two prices of the tick table.
            steps = [] if is_gap else [rules.rounded(price, direction) for price in self.pauses]
            if rules.band:
                steps.append(rules.rounded(self.price + direction * rules.band_step, direction))
            nearest = _nearest(steps, self.price, goal)
            if not nearest:
                return
            self.trade_at(nearest)

    def require_reachable(self, goal: int) -> None:
        """Raise RefusedError if the phase or a band keeps the price from ``goal``."""
        rules = self.rules
        symbol = self.status.instrument.symbol
        text = rules.price_text
        if self.phase != pb.PHASE_CONTINUOUS:
            raise RefusedError(f"{symbol} is in the phase {phase_name(self.phase)}; this needs continuous trading")
        if not rules.is_in_static_band(goal):
            raise RefusedError(
                f"price: {text(goal)} is beyond the static band of {symbol}, which is {text(rules.static_band)} around "
                f"{text(rules.reference_price)}; widen static_band, or set another reference_price first"
            )
        has_dynamic_band = rules.band and self.price
        if has_dynamic_band and abs(goal - self.price) > _MAX_BAND_STEPS * rules.band:
            raise RefusedError(
                f"price: {text(goal)} is more than {_MAX_BAND_STEPS} times the band of {symbol}, {text(rules.band)}, "
                f"away from {text(self.price)}"
            )

    def trade_at(self, price: int, lots: int = 0) -> None:
        """Fill the orders that are in the way, and make a trade at ``price``."""
        direction = _UP if price > self.price else _DOWN
        driver = _DRIVER[direction]
        other = _DRIVER[-direction]
        lots = max(lots, self.rules.min_lots(price))
        self.rules.check_size("quantity", lots, price)
        must_wait = self.must_index_wait(price)
        self.surround(price, direction, is_shown=must_wait)
        # Before the maker's order, so that a user's order at this price is filled in one piece.
        self.take(driver, price, self._crossed(driver, price))
        self.offer(other, price, self._crossed(other, price) + self._stop_lots + lots)
        self.move_index(price, must_wait=must_wait)
        self.take(driver, price, lots)
        self._cancel_maker()

    def must_index_wait(self, price: int) -> bool:
        """Whether the mark, on its way to ``price``, triggers a stop that needs a book or passes an unfilled order."""
        if not self.is_contract:
            return False
        low, high = sorted((self.price, price))
        triggers_stop = any(low <= trigger <= high for trigger in self._mark_triggers)
        return triggers_stop or any(low < order.price < high and not order.stop_price for order in self._orders)

    def move_index(self, price: int, *, must_wait: bool) -> None:
        """Let a contract's index take ``price``: after the commands so far, or else without dividing them."""
        position = len(self.commands) if must_wait else max(self._index_paths)
        self._index_paths.setdefault(position, []).append(price)

    def parts(self) -> Iterator[tuple[list[int], list[CommandRecord]]]:
        """The prices that the index takes, each time with the commands that follow."""
        for start, end in pairwise([*self._index_paths, len(self.commands)]):
            yield self._index_paths[start], self.commands[start:end]

    def surround(self, price: int, direction: int, *, is_shown: bool = False) -> None:
        """Fill the orders up to the neighbours of ``price``, and offer enough there for all stops.

        If the batch is divided after this, the book ``is_shown`` to users, and has something for their orders too.
        """
        lots = self._stop_lots
        if is_shown:
            lots += min(level_lots(self.rules, price), self._max_lots(price))
        # The far side first: an order that is filled on the way may trigger a stop.
        for towards in (direction, -direction):
            side = _DRIVER[-towards]
            neighbour = self.rules.next_price(price, towards)
            if self.rules.allows(neighbour):
                self.offer(side, neighbour, self._crossed(side, neighbour) + lots)
        self.price = price

    def quote(self) -> None:
        """Replace the maker's orders by the standard book, which depends only on the price."""
        rules = self.rules
        middle = self.price
        self._cancel_maker()
        lots = level_lots(rules, middle)
        for direction in (_DOWN, _UP):
            price = middle
            for distance_bp in _LEVELS_BP:
                min_distance = abs(price - middle) + 1
                distance = max(min_distance, middle * distance_bp // 10_000)
                price = rules.rounded(middle + direction * distance, direction)
                if rules.allows(price):
                    self.offer(_DRIVER[-direction], price, min(lots, self._max_lots(price)))

    def offer(self, side: pb.Side, price: int, lots: int) -> None:
        """Add orders of the maker."""
        self._add(self._maker, TimeInForce.GTC, side, price, lots)

    def take(self, side: pb.Side, price: int, lots: int) -> None:
        """Add orders of the taker."""
        self._add(self._taker, TimeInForce.IOC, side, price, lots)

    def take_exactly(self, side: pb.Side, price: int, lots: int) -> None:
        """Take ``lots`` that rest at the best price, which is ``price``, even below the minimum notional."""
        rules = self.rules
        if lots >= rules.min_lots(price):
            self.take(side, price, lots)
            return
        # A larger order would fill too much, or reach the next user's order.  A market order has no minimum notional.
        self._append(self._taker, OrdType.MARKET, TimeInForce.IOC, side, price, max(lots, rules.min_quantity))

    def holds(self) -> list[tuple[int, int, int]]:
        """What the commands could hold, as :func:`provide` takes it."""
        return [(account, lots, self._notional[account]) for account, lots in self._lots.items()]

    def _crossed(self, side: pb.Side, price: int) -> int:
        """At least as much as an order could trade at once."""
        if side == BUY:
            return sum(lots for ask, lots in self._resting[SELL] if ask <= price)
        return sum(lots for bid, lots in self._resting[BUY] if bid >= price or not bid)

    def _max_lots(self, price: int) -> int:
        return self.rules.max_lots(max(price, self._best_bid))  # at which a sell order is valued

    def _add(self, account: int, time_in_force: TimeInForce, side: pb.Side, price: int, lots: int) -> None:
        """As many orders as the instrument's maximum requires; none for no lots."""
        rules = self.rules
        max_lots = self._max_lots(price)
        parts = (lots + max_lots - 1) // max_lots
        for part in range(parts):
            share = (lots + part) // parts
            size = max(share, rules.min_lots(price))
            self._append(account, OrdType.LIMIT, time_in_force, side, price, size)

    def _append(
        self, account: int, ord_type: OrdType, time_in_force: TimeInForce, side: pb.Side, price: int, lots: int
    ) -> None:
        """Add an order that trades at ``price``, and count what it could hold."""
        self._lots[account] += lots
        self._notional[account] += lots * price
        order = CommandRecord(
            CommandType.NEW,
            side=side,
            ord_type=ord_type,
            time_in_force=time_in_force,
            instrument=self._instrument,
            account=account,
            cl_ord_id=len(self.commands),
            price=price if ord_type == OrdType.LIMIT else 0,
            quantity=lots,
        )
        self.commands.append(order)

    def _cancel_maker(self) -> None:
        self.commands.append(_cancellation(self._instrument, self._maker))


class SpikeBatch(MoverBatch):
    """Commands that take the last price somewhere and back.  The index of a contract stays where it is."""

    def move_index(self, price: int, *, must_wait: bool) -> None:
        """Do nothing, so that the batch is not divided, and liquidates no position."""

    def lots_at(self, side: pb.Side, price: int) -> int:
        """What users' orders in the book have open at this side and price."""
        resting = (each for each in self._orders if not each.stop_price)
        return sum(each.lots for each in resting if (each.side, each.price) == (side, price))

    def trigger(self, stop_price: int) -> None:
        """Trade at a stop price, and return."""
        start = self.price or stop_price
        for price in stop_price, start:
            self.approach(price)
            self.trade_at(price)

    def fill(self, side: pb.Side, price: int, lots: int) -> None:
        """Take ``lots`` of the orders at a price, and return unless that would fill more of them."""
        start = self.price or price
        direction = _DOWN if side == BUY else _UP
        self.approach(price)
        self.surround(price, direction)
        self.take_exactly(_DRIVER[direction], price, lots)
        self._cancel_maker()
        if direction * (price - start) > 0:
            self.approach(start)
            self.trade_at(start)


class LiveContractBatch(MoverBatch):
    """Commands for a contract in real time.  They do not depend on conditional orders, which cost users no margin."""

    def __init__(self, view: MarketView, exit_rate: int) -> None:
        resting = [order for order in view.orders if not (order.stop_price or order.is_trailing)]
        super().__init__(view._replace(orders=resting))
        self.pauses = set()
        self._exit_rate = exit_rate
        self._has_backstop = False

    def trade_at(self, price: int, lots: int = 0) -> None:
        """See :class:`MoverBatch`."""
        self._stop_lots = min(level_lots(self.rules, price), self._max_lots(price))
        self._move_backstop(price)
        super().trade_at(price, lots)

    def must_index_wait(self, price: int) -> bool:  # noqa: ARG002 - of the base class
        """Always, since a mark that is ahead of the backstop would tell users when to trade with it."""
        return True

    def quote(self) -> None:
        """See :class:`MoverBatch`."""
        if not self._has_backstop:
            self._move_backstop(self.price)
        super().quote()

    def _move_backstop(self, price: int) -> None:
        self.commands += backstop(self.rules, self._exit_rate, self.price, price)
        self._has_backstop = True
