"""Run the demonstration: send orders around a seeded random walk, kill the leader, compare the result."""

import asyncio
import heapq
import random
import time
from contextlib import AbstractAsyncContextManager, nullcontext
from decimal import Decimal
from pathlib import Path
from typing import Final

import msgspec

from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.errors import ClusterError
from matchengine.exchange.codec import CommandRecord, pack_batch
from matchengine.exchange.types import CommandType, ExecType, OrdType, Side, TimeInForce
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.replication.client.nodes.server_role import MemberRole, role_of
from matchengine.tools.demo.answer_ledger import AnswerLedger, LedgerLevels, LedgerVerdict, levels_of
from matchengine.tools.demo.screen import LADDER_LEVELS, Picture, Screen
from matchengine.up.traders.market import CASH, SYMBOL, list_with_assets
from matchengine.util.extras import MissingExtraError, needs_extra
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader

#: They trade with each other.  What each gets lasts for the longest run at the highest rate.
_ACCOUNTS: Final = range(1, 5)
_FUNDS: Final = {CASH: Decimal("250000000.00"), SYMBOL: Decimal(25_000_000)}
_BATCHES_PER_S: Final = 50
_PICTURES_PER_S: Final = 5
_DOWN_S: Final = 1.5
_TIMEOUT_S: Final = 60.0
#: Client ids of the two orders that reveal the next order and trade numbers, far above those of the flow.
_PROBE_ID: Final = 1 << 62
_PROBE_PRICE: Final = "1000000.00"


class DemoResult(msgspec.Struct, frozen=True):
    """The figures of the last lines; ``owned`` is what all accounts have in the end, by asset."""

    sent: int
    acknowledged: int
    lost: int
    doubled: int
    hashes_agree: bool
    deposited: dict[str, Decimal]
    owned: dict[str, Decimal]

    @property
    def good(self) -> bool:
        """Whether all orders were acknowledged, no order and no unit was lost or doubled, and all nodes agree."""
        is_whole = self.sent == self.acknowledged and self.owned == self.deposited
        return is_whole and not self.lost and not self.doubled and self.hashes_agree

    def text(self) -> str:
        """The result in two lines."""
        agree = "yes" if self.hashes_agree else "no"
        deposited = " and ".join(f"{amount:,} {asset}" for asset, amount in self.deposited.items())
        changes = (f"{abs(self.owned[asset] - amount):,} {asset}" for asset, amount in self.deposited.items())
        return (
            f"deposited {deposited}; made or lost {' and '.join(changes)}\n"
            f"sent {self.sent:,}, acknowledged {self.acknowledged:,}, lost {self.lost}, doubled {self.doubled}, "
            f"state hashes agree: {agree}"
        )


async def run_demo(
    seconds: float,
    seed: int,
    rate: int,
    screen: Screen,
    work_dir: Path | None,
    engine: ClusterEngine = ClusterEngine.MATCHENGINE,
) -> DemoResult:
    """Send ``rate`` commands per second to three nodes for ``seconds``, and kill the leader half-way."""
    with work_directory(work_dir) as directory:
        cluster = LocalCluster(3, directory, engine)
        try:
            await cluster.start()
            async with (
                _page(cluster, directory),
                ExchangeClient(cluster.addresses, name="demo", recv_window_s=None) as client,
                ExchangeReader(cluster.addresses) as reader,
            ):
                return await _Demo(cluster, client, reader, screen).run(seconds, seed, rate)
        finally:
            await cluster.stop()


def _page(cluster: LocalCluster, directory: Path) -> AbstractAsyncContextManager[object]:
    """Serve the page during a block, and print its address; nothing without the extra ``web``."""
    try:
        with needs_extra("web"):
            from matchengine.gateways.web.server.server import Settings  # noqa: PLC0415 - its packages are optional
            from matchengine.gateways.web.serving import listen, serving  # noqa: PLC0415 - as above
    except MissingExtraError:
        return nullcontext()
    (address,) = free_addresses(1)
    listening = listen(address)
    print(f"watch it at http://{address}/", flush=True)
    return serving(Settings(cluster.addresses, KeyFile(directory / "keys.json")), listening)


class _Demo:
    def __init__(self, cluster: LocalCluster, client: ExchangeClient, reader: ExchangeReader, screen: Screen) -> None:
        self._cluster = cluster
        self._client = client
        self._reader = reader
        self._screen = screen
        self._ledger = AnswerLedger()
        self._sent = 0
        self._acknowledged = 0
        self._story = ""

    async def run(self, seconds: float, seed: int, rate: int) -> DemoResult:
        flow = OrderFlow(seed, await list_with_assets(self._client))
        await self._client.fund(
            fundings.deposit(account, asset, str(amount)) for account in _ACCOUNTS for asset, amount in _FUNDS.items()
        )
        self._started = time.monotonic()
        with self._screen:
            await self._play(flow, seconds, rate)
        verdict = await self._verdict()
        statuses = await self._cluster.state_hashes()
        agree = len({status.state_hash for status in statuses}) == 1
        deposited = {asset: amount * len(_ACCOUNTS) for asset, amount in _FUNDS.items()}
        owned = dict.fromkeys(deposited, Decimal())
        async for balance in self._reader.all_balances():
            owned[balance.asset] += Decimal(balance.free) + Decimal(balance.locked)
        return DemoResult(self._sent, self._acknowledged, verdict.lost, verdict.doubled, agree, deposited, owned)

    async def _play(self, flow: OrderFlow, seconds: float, rate: int) -> None:
        """Send the orders and kill the leader; the first error ends both."""
        watching = asyncio.create_task(self._watch())
        acts = [asyncio.create_task(self._send(flow, seconds, rate)), asyncio.create_task(self._accident(seconds / 2))]
        try:
            async with asyncio.timeout(seconds + _TIMEOUT_S):
                await asyncio.gather(*acts)
        except TimeoutError:
            raise ClusterError(f"not finished after {seconds + _TIMEOUT_S:g} s{self._cluster.last_words()}") from None
        finally:
            for task in (watching, *acts):
                task.cancel()

    # --- the stream ------------------------------------------------------------------------

    async def _send(self, flow: OrderFlow, seconds: float, rate: int) -> None:
        count = max(1, rate // _BATCHES_PER_S)
        last: asyncio.Future[pb.SubmitResponse] | None = None
        for number in range(int(seconds * rate / count)):
            await asyncio.sleep(self._started + number * count / rate - time.monotonic())
            last = await self._client.submit(flow.batch(count))
            last.add_done_callback(lambda answered: self._answered(answered, count))
            self._sent += count
        if last is not None:
            await last

    def _answered(self, answered: asyncio.Future[pb.SubmitResponse], count: int) -> None:
        if not answered.cancelled() and answered.exception() is None:
            self._acknowledged += count
            self._ledger.take(answered.result().packed)

    async def _accident(self, after_s: float) -> None:
        await asyncio.sleep(after_s)
        victim = self._cluster.node_at(self._client.session.leader)
        streams, killed = self._client.session.streams, time.monotonic()
        victim.kill()
        self._story = f"{victim.id}, the leader, was killed"
        acknowledged = self._acknowledged
        while self._client.session.streams == streams or self._acknowledged == acknowledged:
            if self._client.session.streams == streams:
                acknowledged = self._acknowledged
            await asyncio.sleep(0.005)
        failover_ms = (time.monotonic() - killed) * 1000
        self._story += f"; orders were acknowledged again after {failover_ms:.0f} ms"
        await asyncio.sleep(_DOWN_S)
        victim.start()
        await self._cluster.caught_up(victim)
        self._story += f"; {victim.id} is back and has caught up"

    # --- the result ------------------------------------------------------------------------

    async def _verdict(self) -> LedgerVerdict:
        """Compare the ledger with the whole book and with the numbers of the next order and trade."""
        depth = await self._reader.depth(SYMBOL, 0)
        found = _levels(depth)
        order_id, trade_id = await self._probe()
        return self._ledger.judge(found, order_id, trade_id)

    async def _probe(self) -> tuple[int, int]:
        """The numbers of the next order and the next trade.

        A sell order far above the market rests.  A buy order at the same price then trades in any case.
        """
        reports = await self._client.send([_probe_order(_PROBE_ID, SELL), _probe_order(_PROBE_ID + 1, BUY)])
        orders = [report.order_id for report in reports if report.exec_type == chr(ExecType.NEW)]
        trades = [report.trade_id for report in reports if report.exec_type == chr(ExecType.TRADE)]
        return orders[0], trades[0]

    # --- pictures --------------------------------------------------------------------------

    async def _watch(self) -> None:
        while True:
            statuses = await self._cluster.statuses()
            roles = [
                (node.id, role_of(s) if s else MemberRole.NO_ANSWER)
                for node, s in zip(self._cluster.nodes, statuses, strict=True)
            ]
            depth = await self._reader.depth(SYMBOL, LADDER_LEVELS)
            self._screen.show(self._picture(roles, depth))
            await asyncio.sleep(1 / _PICTURES_PER_S)

    def _picture(self, roles: list[tuple[str, MemberRole]], depth: pb.DepthResponse) -> Picture:
        return Picture(
            time.monotonic() - self._started,
            self._sent,
            self._acknowledged,
            self._ledger.trades,
            roles,
            depth.asks,
            depth.bids,
            tuple(self._ledger.recent),
            self._story,
        )


def _probe_order(cl_ord_id: int, side: pb.Side) -> pb.Command:
    order = pb.NewOrder(
        cl_ord_id=cl_ord_id,
        symbol=SYMBOL,
        side=side,
        ord_type=pb.ORD_TYPE_LIMIT,
        time_in_force=pb.TIME_IN_FORCE_GTC,
        price=_PROBE_PRICE,
        quantity="1",
    )
    return pb.Command(account=_account_of(cl_ord_id), new_order=order)


def _levels(depth: pb.DepthResponse) -> LedgerLevels:
    bids = [(level.price_ticks, level.quantity_lots, level.orders) for level in depth.bids]
    asks = [(level.price_ticks, level.quantity_lots, level.orders) for level in depth.asks]
    return levels_of(bids, asks)


# --- flow ----------------------------------------------------------------------------------

_START_TICKS: Final = 10_000
_LOWEST_MID: Final = 100
_WIDTH_TICKS: Final = 12
_LIFE_COMMANDS: Final = (50, 1500)
_CROSSING: Final = 0.12
_IOC: Final = 0.08


def _account_of(cl_ord_id: int) -> int:
    return _ACCOUNTS[cl_ord_id % len(_ACCOUNTS)]


class OrderFlow:
    """Packed batches; the same seed gives the same batches.

    Every order is cancelled after a random number of further commands, so the book stays small.  The exchange rejects
    the cancel if the order has been filled.
    """

    def __init__(self, seed: int, instrument: int) -> None:
        self._random = random.Random(seed)
        self._instrument = instrument
        self._mid = _START_TICKS
        self._commands = 0
        self._last_id = 0
        self._cancels: list[tuple[int, int]] = []

    def batch(self, count: int) -> bytes:
        """The next ``count`` commands."""
        return pack_batch(b"".join([self._command().pack() for _ in range(count)]))

    def _command(self) -> CommandRecord:
        self._commands += 1
        if self._cancels and self._cancels[0][0] <= self._commands:
            _, cl_ord_id = heapq.heappop(self._cancels)
            return CommandRecord(CommandType.CANCEL, account=_account_of(cl_ord_id), orig_cl_ord_id=cl_ord_id)
        return self._new_order()

    def _new_order(self) -> CommandRecord:
        chance = self._random
        self._mid = max(_LOWEST_MID, self._mid + chance.choice((-1, 0, 0, 0, 1)))
        side = chance.choice((Side.BUY, Side.SELL))
        away = -chance.randint(0, 3) if chance.random() < _CROSSING else chance.randint(1, _WIDTH_TICKS)
        price = self._mid - away if side is Side.BUY else self._mid + away
        self._last_id += 1
        time_in_force = TimeInForce.IOC if chance.random() < _IOC else TimeInForce.GTC
        if time_in_force == TimeInForce.GTC:
            heapq.heappush(self._cancels, (self._commands + chance.randint(*_LIFE_COMMANDS), self._last_id))
        return CommandRecord(
            CommandType.NEW,
            side=side,
            ord_type=OrdType.LIMIT,
            time_in_force=time_in_force,
            instrument=self._instrument,
            account=_account_of(self._last_id),
            cl_ord_id=self._last_id,
            price=price,
            quantity=chance.randint(1, 100),
        )
