"""Clients that trade and read on a few instruments at a time, and record every call with its outcome."""

import asyncio
import contextlib
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import zip_longest
from random import Random
from typing import Any, Final, Literal

import msgspec

from matchengine.errors import BusyError, MatchEngineError, RefusedError
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.types import (
    A_DAY,
    CommandType,
    OrderFlag,
    OrdStatus,
    OrdType,
    Peg,
    SelfTrade,
    Side,
    TimeInForce,
    Trail,
)
from matchengine.tools.chaos.call_history import (
    LOT_SIZE,
    TICK_SIZE,
    BookCommand,
    CallHistory,
    CallRefused,
    CallResult,
    Depth,
    DepthLevels,
    Expiry,
    Lapse,
    OrderQuery,
    Record,
    SeenReport,
    Submit,
    answer_of,
    depth_of,
    order_of,
)
from matchengine.tools.chaos.grants import GrantChanges, is_refused
from matchengine.tools.chaos.pace import pace
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

#: The assets of all instruments that have some, with their decimals.
BASE: Final = "COIN"
QUOTE: Final = "CASH"
ASSETS: Final = {BASE: 8, QUOTE: 4}
FEE_ACCOUNT: Final = 0

_TAKER_FEE: Final = 730
#: Of the instruments of a round: how fees are paid, and the maker's rate.  Those behind them have no assets.
_FEES: Final[tuple[tuple[Literal["quote", "received"], int], ...]] = (
    ("quote", 210),
    ("received", 210),
    ("quote", -110),
)
_TIMEOUT_S: Final = 3.0
_READ_S: Final = 5.0
_OPEN_S: Final = 5.0
_WINDOW: Final = 8
_LAST_BATCHES: Final = 2
_LAST_MOMENT_S: Final = 0.01
#: If a trader that has said so does not return within this time, its orders are cancelled.
_RETURN_S: Final = 1.0
#: In ticks: all prices are near it.
MIDDLE: Final = 10_000
_SPREAD: Final = 4
_MAX_OPEN: Final = 5
_LEVELS: Final = 1000
#: The most reads that a trader begins together.
_MAX_READS: Final = 3
#: For how long orders are good that end at a time of their own.
_GOOD_S: Final = (0.05, 3.0)
#: Types of orders that never rest, with their times in force.
_IMMEDIATE: Final = (
    (OrdType.MARKET, TimeInForce.IOC),
    (OrdType.LIMIT, TimeInForce.IOC),
    (OrdType.LIMIT, TimeInForce.FOK),
)
#: The order is not open, or not known.
_OVER: Final = (OrdStatus.FILLED, OrdStatus.CANCELED, OrdStatus.REJECTED)
#: What a change names: price and total, price and open quantity, only a price, only a total.
_CHANGES: Final = (
    0,
    OrderFlag.QUANTITY_IS_LEAVES,
    OrderFlag.LOSE_PLACE,
    OrderFlag.KEEP_QUANTITY,
    OrderFlag.KEEP_PRICE,
)


class TradingProgress:
    """Counts acknowledged writes and measures the longest time without one."""

    def __init__(self) -> None:
        self.acknowledged = 0
        #: The time of the last acknowledgement, for each account that has had one.
        self.answered_s: dict[int, float] = {}
        self.longest_gap_s = 0.0
        self.longest_gap_at_s = 0.0
        self._begun = self._last = time.monotonic()

    def begin(self) -> None:
        """Trading begins: the time until now is no gap."""
        self._last = time.monotonic()

    def note(self, account: int) -> None:
        """Count one acknowledged write."""
        self.acknowledged += 1
        self.answered_s[account] = time.monotonic()
        self.sample()
        self._last = time.monotonic()

    def answered_since(self, since_s: float) -> set[int]:
        """The accounts with an acknowledged write after this monotonic time."""
        return {account for account, answered_s in self.answered_s.items() if answered_s > since_s}

    def sample(self) -> None:
        """Update the longest gap; a gap also counts before it has ended."""
        gap_s = time.monotonic() - self._last
        if gap_s > self.longest_gap_s:
            self.longest_gap_s, self.longest_gap_at_s = gap_s, self._last - self._begun


class ChaosMarket:
    """The instruments that are traded now.  New ones replace them every ``round_s``, which keeps each history short."""

    def __init__(self, addresses: Sequence[str], at_once: int, round_s: float, tls: str = "") -> None:
        self.symbols: tuple[str, ...] = ()
        self.listed: list[str] = []
        self._addresses = addresses
        self._at_once = at_once
        self._round_s = round_s
        self._tls = tls

    async def add_assets(self) -> None:
        """Add the assets of the instruments, before any fault; raises NoLeaderError."""
        async with self._client() as client:
            for asset, decimals in ASSETS.items():
                await client.add_asset(asset, decimals)

    async def run(self) -> None:
        """List new instruments and switch trading to them, until cancelled."""
        while True:
            with contextlib.suppress(MatchEngineError):
                async with self._client() as client:
                    while True:
                        await self._next_round(client)
                        await asyncio.sleep(self._round_s)
            await asyncio.sleep(0.1)

    def _client(self) -> ExchangeClient:
        return ExchangeClient(self._addresses, name="market", timeout_s=_OPEN_S, tls=self._tls, recv_window_s=None)

    async def _next_round(self, client: ExchangeClient) -> None:
        first = len(self.listed) // self._at_once * self._at_once
        symbols = tuple(f"I{first + number}" for number in range(self._at_once))
        for symbol, fees in zip_longest(symbols, _FEES[: len(symbols)]):
            if symbol not in self.listed:
                # The instrument may exist already if an earlier attempt had an unknown outcome.
                await client.add_instrument(symbol, TICK_SIZE, LOT_SIZE)
                if fees is None:
                    await client.set_rules(symbol, positions=True)
                else:
                    mode, maker_fee = fees
                    await client.set_assets(
                        symbol, BASE, QUOTE, fee_account=FEE_ACCOUNT, fee_mode=mode, max_fee=_TAKER_FEE
                    )
                    # These fees are meant to need rounding, which the audit checks.
                    await client.set_rules(symbol, positions=True, maker_fee=maker_fee, taker_fee=_TAKER_FEE)
                self.listed.append(symbol)
        self.symbols = symbols


def prefers_nonvoters(account: int) -> bool:
    """Whether its readers do.  The others read at every node, so that stale reads of any of them would show."""
    return account % 2 == 0


class Trader:
    """One account with its own session; a restart abandons all calls in flight.

    ``tls`` is the directory of the trader's certificate, and ``reader_tls`` of one whose grant is never revoked.
    """

    def __init__(
        self,
        number: int,
        addresses: Sequence[str],
        market: ChaosMarket,
        history: CallHistory,
        progress: TradingProgress,
        chance: Random,
        rate: float,
        grants: GrantChanges,
        tls: str = "",
        reader_tls: str = "",
    ) -> None:
        self.number = number
        self.lost_sessions = 0
        self._addresses = addresses
        self._market = market
        self._history = history
        self._progress = progress
        self._chance = chance
        self._rate = rate
        self._grants = grants
        self._tls = tls
        self._reader_tls = reader_tls
        self._last_id = 0
        #: The side of each order that may be open, by instrument and id.
        self._open: dict[str, dict[int, Side]] = defaultdict(dict)
        #: Whether the exchange may cancel all orders soon, and whether it may hear of that only later.
        self._may_lapse = self._may_lapse_later = False
        self._restart = asyncio.Event()
        self._in_flight: set[asyncio.Future[pb.SubmitResponse]] = set()

    def remembered(self) -> Iterator[tuple[str, int]]:
        """Instrument and id of the orders that may still be open."""
        for symbol, orders in self._open.items():
            for cl_ord_id in orders:
                yield symbol, cl_ord_id

    def restart(self) -> None:
        """End the session as a crash would, without waiting for calls in flight."""
        self._restart.set()

    async def run(self, stop: asyncio.Event) -> None:
        """Trade until ``stop``, then wait for calls in flight."""
        reader = ExchangeReader(
            self._addresses,
            account=self.number,
            timeout_s=_READ_S,
            tls=self._reader_tls,
            prefer_nonvoters=prefers_nonvoters(self.number),
        )
        async with reader:
            while not stop.is_set():
                name = f"trader-{self.number}"
                client = ExchangeClient(
                    self._addresses,
                    account=self.number,
                    name=name,
                    timeout_s=_OPEN_S,
                    window=_WINDOW,
                    tls=self._tls,
                    recv_window_s=None,
                )
                try:
                    async with client:
                        await self._trade(client, reader, stop)
                    if self._may_lapse:
                        await asyncio.sleep(self._chance.uniform(0, 3 * _RETURN_S))
                except MatchEngineError:
                    self.lost_sessions += 1
                    await asyncio.sleep(0.1)

    async def _trade(self, client: ExchangeClient, reader: ExchangeReader, stop: asyncio.Event) -> None:
        self._restart.clear()
        if self._may_lapse:
            await client.cancel_all_after(0)
            self._may_lapse = False
            self._grants.release(self.number)
        while not self._restart.is_set() and not stop.is_set():
            await pace(self._chance.expovariate(self._rate))
            if self._market.symbols:
                symbol = self._chance.choice(self._market.symbols)
                await self._act(client, reader, symbol)
        if self._restart.is_set():
            await self._crash(client, reader)
        elif self._in_flight:
            await wait_until_done(self._in_flight, timeout_s=4 * _TIMEOUT_S)

    async def _crash(self, client: ExchangeClient, reader: ExchangeReader) -> None:
        """Leave with batches in flight, whose outcome stays unknown."""
        symbols = self._market.symbols
        if self._chance.random() < 0.5:
            await self._have_orders_cancelled(client, reader, symbols)
        for _ in range(_LAST_BATCHES if symbols else 0):
            symbol = self._chance.choice(symbols)
            await self._queue(client, symbol, (self._command(symbol),))
        await asyncio.sleep(self._chance.uniform(0, _LAST_MOMENT_S))

    async def _have_orders_cancelled(
        self, client: ExchangeClient, reader: ExchangeReader, symbols: Sequence[str]
    ) -> None:
        """All orders are cancelled unless this trader returns in time."""
        try:
            # The trader forgets an order when it sends a cancel, which may be refused or lost.
            orders = await reader.open_orders()
        except MatchEngineError:
            return
        # Without its account, the trader could not return in time.
        if not self._grants.reserve(self.number):
            return
        for symbol in {symbol for symbol, _ in self.remembered()}.union(symbols, (each.symbol for each in orders)):
            self._history.begin(symbol, self.number, Lapse(self.number))
        self._may_lapse = self._may_lapse_later = True
        await client.cancel_all_after(_RETURN_S)
        self._may_lapse_later = False

    async def _act(self, client: ExchangeClient, reader: ExchangeReader, symbol: str) -> None:
        if self._chance.random() < 0.2:
            await self._share_reads(reader, symbol)
            return
        count = self._chance.choice((1, 1, 1, 1, 1, 1, 2, 3))
        commands = tuple(self._command(symbol) for _ in range(count))
        if any(command.expire_time for command in commands):
            # An order that comes too late is rejected.  Without an answer, that has to look like a lost batch.
            for command in commands:
                await self._submit(client, symbol, (command,))
        else:
            await self._submit(client, symbol, commands)

    # --- writing ---------------------------------------------------------------------------

    def _command(self, symbol: str) -> BookCommand:
        """A new order, or a change of an order that is probably still open."""
        if self._may_lapse_later and symbol not in self._open:
            self._history.begin(symbol, self.number, Lapse(self.number))
        mine = self._open[symbol]
        if mine and (len(mine) > _MAX_OPEN or self._chance.random() < 0.4):
            return self._change(self._chance.choice(list(mine)), mine)
        # Reports about that are in no answer, so the sums of such an instrument cannot be checked.
        return self._order(mine, may_end_by_time=symbol in self._market.symbols[:1])

    def _order(self, mine: dict[int, Side], *, may_end_by_time: bool) -> BookCommand:
        cl_ord_id, text = self._new_name()
        order = BookCommand(
            CommandType.NEW,
            self.number,
            cl_ord_id,
            text=text,
            side=self._chance.choice((Side.BUY, Side.SELL)),
            ord_type=OrdType.LIMIT,
            time_in_force=TimeInForce.GTC,
            price=self._price(),
            quantity=self._chance.randint(1, 9),
        )
        kind = self._chance.random()
        if kind < 0.15:
            ord_type, time_in_force = self._chance.choice(_IMMEDIATE)
            price = 0 if ord_type is OrdType.MARKET else order.price
            return msgspec.structs.replace(order, ord_type=ord_type, time_in_force=time_in_force, price=price)
        if kind < 0.35 and may_end_by_time:
            order = msgspec.structs.replace(order, **self._ending())
        elif kind < 0.6:
            order = msgspec.structs.replace(order, **self._terms(Side(order.side), mine))
        mine[cl_ord_id] = Side(order.side)
        return order

    def _new_name(self) -> tuple[int, str]:
        """A client id, and the text whose number it is: every second one is a text."""
        self._last_id += 1
        text = f"order-{self._last_id}" if self._last_id % 2 else ""
        return number_of(text) if text else self._last_id, text

    def _ending(self) -> dict[str, int]:
        """The terms of an order that the exchange's time may end."""
        expire_time = time.time_ns() + int(self._chance.uniform(*_GOOD_S) * 1e9)
        choices: tuple[dict[str, int], ...] = (
            {"time_in_force": TimeInForce.DAY},
            {"time_in_force": TimeInForce.AT_THE_CLOSE},
            {"time_in_force": TimeInForce.GTD, "expire_time": expire_time},
            {"time_in_force": TimeInForce.GTD, "expire_time": expire_time, "display": 1},
        )
        return self._chance.choice(choices)

    def _terms(self, side: Side, mine: dict[int, Side]) -> dict[str, int]:
        """The terms of a special order."""
        stop = MIDDLE + (1 if side is Side.BUY else -1) * self._chance.randint(0, _SPREAD)
        partners = [cl_ord_id for cl_ord_id, its_side in mine.items() if its_side is side]
        choices: tuple[dict[str, int], ...] = (
            {"display": self._chance.randint(1, 3)},
            {"min_quantity": 1},
            {"flags": OrderFlag.POST_ONLY},
            {"flags": self._chance.randint(1, max(SelfTrade)) * OrderFlag.SELF_TRADE},
            {"stop": stop, "ord_type": OrdType.STOP_LIMIT},
            {"stop": stop, "ord_type": OrdType.STOP, "price": 0},
            {"stop": stop, "ord_type": OrdType.STOP, "price": 0, "partner": self._chance.choice(partners or [0])},
            {"stop": 2, "trail": Trail.TICKS, "ord_type": OrdType.STOP, "price": 0},
            {"stop": 3, "trail": Trail.PERCENT, "ord_type": OrdType.STOP_LIMIT},
            {"peg": self._chance.choice(list(Peg)[1:]), "peg_offset": self._chance.randint(-1, 1)},
            {"time_in_force": TimeInForce.AT_THE_OPENING},
        )
        return self._chance.choice(choices)

    def _change(self, cl_ord_id: int, mine: dict[int, Side]) -> BookCommand:
        kind = self._chance.random()
        quantity = self._chance.randint(1, 9)
        if kind < 0.03:
            mine.clear()
            return BookCommand(CommandType.CANCEL_ALL, self.number)
        if kind < 0.4:
            mine.pop(cl_ord_id, None)
            return BookCommand(CommandType.CANCEL, self.number, orig_cl_ord_id=cl_ord_id)
        if kind < 0.6:
            return BookCommand(CommandType.REDUCE, self.number, orig_cl_ord_id=cl_ord_id, quantity=quantity)
        new_id, text = self._new_name() if self._chance.random() < 0.5 else (0, "")
        if new_id:
            mine[new_id] = mine.pop(cl_ord_id)
        flags = self._chance.choice(_CHANGES)
        price = 0 if flags == OrderFlag.KEEP_PRICE else self._price()
        quantity = 0 if flags == OrderFlag.KEEP_QUANTITY else quantity
        return BookCommand(
            *(CommandType.REPLACE, self.number, new_id, cl_ord_id),
            flags=flags,
            price=price,
            quantity=quantity,
            text=text,
        )

    def _price(self) -> int:
        return MIDDLE + self._chance.randint(-_SPREAD, _SPREAD)

    async def _submit(self, client: ExchangeClient, symbol: str, commands: tuple[BookCommand, ...]) -> None:
        """Wait for the answer for a limited time.  A later answer still completes the operation."""
        future = await self._queue(client, symbol, commands)
        if future is None:
            return
        restart = asyncio.create_task(self._restart.wait())
        waits: set[asyncio.Future[Any]] = {future, restart}
        await wait_until_done(waits, timeout_s=_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
        restart.cancel()
        if future.done() and not future.cancelled():
            future.result()

    async def _queue(
        self, client: ExchangeClient, symbol: str, commands: tuple[BookCommand, ...]
    ) -> asyncio.Future[pb.SubmitResponse] | None:
        """Record the batch and pass it to the session; returns None if the session has no room."""
        now = time.time_ns()
        for command in commands:
            if command.may_end_by_time:
                midnight = (now // A_DAY + 1) * A_DAY
                self._history.begin(symbol, self.number, Expiry(command.expire_time or midnight))
        # The call starts before the wait for room, because the batch may be sent at any time from here on.
        record = self._history.begin(symbol, self.number, Submit(commands, now))
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                future = await client.submit([command.message(symbol) for command in commands])
        except TimeoutError:
            self._history.forget(record)  # it was never queued
            return None
        except MatchEngineError:
            self._history.forget(record)
            raise
        self._in_flight.add(future)
        future.add_done_callback(lambda done: self._answered(record, done))
        return future

    def _answered(self, record: Record, future: asyncio.Future[pb.SubmitResponse]) -> None:
        self._in_flight.discard(future)
        if future.cancelled() or future.exception() is not None:
            return
        answer = answer_of(future.result())
        record.end(answer.reported, answer)
        self._progress.note(self.number)
        if is_refused(reported.reason for reported in answer.reported):
            self._history.forget(record)
            self._grants.refused.append(record)
            return
        self._learn(record.symbol, answer.reported)

    def _learn(self, symbol: str, reported: Sequence[SeenReport]) -> None:
        """Forget most of the orders that are not open, and keep some to test commands on them."""
        mine = self._open[symbol]
        for report in reported:
            if report.ord_status in _OVER and report.account == self.number and self._chance.random() < 0.8:
                mine.pop(report.cl_ord_id or report.orig_cl_ord_id, None)

    # --- reading ---------------------------------------------------------------------------

    async def _share_reads(self, reader: ExchangeReader, symbol: str) -> None:
        """Begin a few reads together, so that they share a message."""
        if not prefers_nonvoters(self.number):
            # By itself, a reader stays with the leader.
            reader = reader.for_account(self.number, first=self._chance.choice(self._addresses))
        await asyncio.gather(*(self._read(reader, symbol) for _ in range(self._chance.randint(1, _MAX_READS))))

    async def _read(self, reader: ExchangeReader, symbol: str) -> None:
        mine = self._open[symbol]
        with contextlib.suppress(MatchEngineError):
            if mine and self._chance.random() < 0.5:
                await query_order(self._history, reader, symbol, self._chance.choice(list(mine)))
            else:
                await depth(self._history, reader, symbol, self._chance.choice((1, 3, _LEVELS)))


async def depth(history: CallHistory, reader: ExchangeReader, symbol: str, levels: int = _LEVELS) -> Record:
    """Read and record a book; raises NoLeaderError if no node answers."""

    async def read() -> tuple[DepthLevels, DepthLevels]:
        return depth_of(await reader.depth(symbol, levels))

    return await _noted(history.begin(symbol, reader.account, Depth(levels)), history, read)


async def query_order(history: CallHistory, reader: ExchangeReader, symbol: str, cl_ord_id: int) -> Record:
    """Read and record an order of the reader's account; raises NoLeaderError if no node answers."""

    async def read() -> tuple[int, int, int, int] | None:
        order = await reader.order(cl_ord_id=cl_ord_id)
        # The model knows an order only by the name that it has now.
        return order_of(order) if order.cl_ord_id == cl_ord_id else None

    return await _noted(history.begin(symbol, reader.account, OrderQuery(reader.account, cl_ord_id)), history, read)


async def _noted(record: Record, history: CallHistory, read: Callable[[], Awaitable[CallResult]]) -> Record:
    try:
        record.end(await read())
    except BusyError:
        history.forget(record)
        raise
    except RefusedError as error:
        # For example for an instrument that is not listed.  The checker reports such an answer as a violation.
        record.end(CallRefused(str(error)))
    except BaseException:
        history.forget(record)
        raise
    return record
