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

import math
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import zip_longest
from typing import Final, cast

from matchengine.errors import RefusedError
from matchengine.exchange.codec import CommandRecord, unpack_answer, unpack_batch
from matchengine.exchange.types import ExecType
from matchengine.up.flows.contract_index import ContractIndex
from matchengine.up.flows.mark_path import MarkPath
from matchengine.up.flows.market_access import MarketAccess, MarketView, batches_of
from matchengine.up.flows.mover_batch import (
    DOWN,
    DRIVER,
    UP,
    USUAL_MODEL,
    LiveContractBatch,
    MarketModel,
    MoverBatch,
    SpikeBatch,
    first_on_the_way,
)
from matchengine.up.flows.order_rules import OrderRules
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.arguments import phase_name
from matchengine.venue.client.exchange import BUY, SELL
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection
from matchengine.venue.typed_records import reason_name

#: A triggered order, or one that a user has just sent, can leave the last price elsewhere.
_ATTEMPTS: Final = 5
#: A deposit lasts for about this many batches.
_RESERVE: Final = 1000


class PriceMover:
    """Acts in the instrument ``symbol``; a contract has an ``index``.  Prices and quantities are decimal strings.

    The methods raise ValueError for an argument that the instrument's rules forbid, and RefusedError if the state of
    the market is in the way.
    """

    def __init__(
        self,
        access: MarketAccess,
        symbol: str,
        index: ContractIndex | None = None,
        *,
        model: MarketModel = USUAL_MODEL,
        mark_path: MarkPath | None = None,
        is_live: bool = False,
    ) -> None:
        self._model = model
        self._mark_path = mark_path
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
                batch.arrive(price, lots)
            batch.quote()
            last_price = await self._send(batch)
            if not leg:
                return
            goal, _ = leg[-1]
            if last_price == batch.traded_price:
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
        direction = DOWN if order.side == BUY else UP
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
            batch.take_exactly(DRIVER[direction], price, ahead + unfilled)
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
        while pause and (pause := first_on_the_way(batch.pauses, pause, goal)):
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
        view = view._replace(index_price=await self._index.read(self._access, contract))
        if not self._mark_path:
            return view
        return view._replace(risks=self._index.risks_on_path(contract, view.risks, self._mark_path))

    async def _new_batch(self) -> MoverBatch:
        view = await self.view()
        if self._index and self._is_live:
            return LiveContractBatch(view, self._model, await self._access.exit_rate(view.rules.instrument))
        return MoverBatch(view, self._model)

    async def _send(self, batch: MoverBatch) -> int:
        """Returns the price of the batch's last trade, or 0."""
        await provide(self._access, batch.status.instrument, batch.holds())
        # All parts are sent before any is judged, because the last one lays the book.
        answers = []
        for index_path, commands in batch.parts():
            if self._index and index_path:
                await self._index.move(self._access, batch.rules.instrument, index_path, self._mark_path)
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
    """Make deposits, unless each account can pay for orders of this many lots and this many ticks times lots."""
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


def _levels(rules: OrderRules, side: str, levels: Sequence[object]) -> Iterator[tuple[int, int]]:
    """In ticks and lots."""
    for at, level in enumerate(levels):
        if not isinstance(level, tuple | list) or len(level) != 2:
            raise ValueError(f"{side}[{at}]: {level!r:.40} is not a pair of a price and a quantity")
        price = rules.parse_price(f"{side}[{at}] price", level[0])
        lots = rules.parse_quantity(f"{side}[{at}] quantity", level[1])
        rules.check_size(f"{side}[{at}] quantity", lots, price)
        yield price, lots
