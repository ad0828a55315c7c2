"""Trades perpetual contracts at high leverage while their prices jump.

Rules of this file.  The contracts have accounts and an asset of their own, so they share only the ids of orders and
trades with the other instruments.  No client id is used twice, so an order that is executed twice shows in the reports.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from itertools import count
from random import Random
from typing import Final, NamedTuple

from matchengine.errors import MatchEngineError
from matchengine.exchange.full_reports import ReportType
from matchengine.tools.chaos.bot_market import price_text
from matchengine.tools.chaos.certificates import Certificates
from matchengine.tools.chaos.executions import read_record
from matchengine.tools.chaos.futures_judge import SentCommands, misfits_of_wallets
from matchengine.tools.chaos.pace import pace
from matchengine.tools.chaos.report import FuturesCounts
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, GTC, IOC, SELL, ExchangeClient, ExchangeReader


class _Account(NamedTuple):
    """A trader, and the settings with which it begins."""

    number: int
    is_isolated: bool
    is_hedged: bool


_SYMBOLS: Final = ("FIRST-PERP", "SECOND-PERP")
_ASSET: Final = "MARGIN"
_FUND: Final = 2000
_FEE_ACCOUNT: Final = 2001
_MAKER: Final = 2002
_TRADERS: Final = (
    _Account(2003, is_isolated=False, is_hedged=False),
    _Account(2004, is_isolated=True, is_hedged=False),
    _Account(2005, is_isolated=False, is_hedged=True),
    _Account(2006, is_isolated=True, is_hedged=True),
)
_ACCOUNTS: Final = (_FUND, _FEE_ACCOUNT, _MAKER, *(trader.number for trader in _TRADERS))

_AMPLE: Final = "1000000000"
_FIRST_WALLET: Final = "100"
_LEVERAGES: Final = (25, 50, 100)
#: Prices, in cents.  A jump exceeds the margin at any of the leverages.
_PRICE_RANGE: Final = (9_000, 11_000)
_STEP: Final = 30
_JUMP: Final = 500
_JUMPS: Final = 0.2
_SPREAD: Final = 5
_QUOTED: Final = 40
_MAX_OPEN: Final = 6

_OPEN_S: Final = 5.0
_RETRY_S: Final = 0.1
_TRADER_PAUSE_S: Final = (0.0, 0.1)
_MAKER_PAUSE_S: Final = (0.2, 0.6)
#: How often the traders' session dies with a call in flight, and how soon.
_DIES: Final = 0.01
_LAST_MOMENT_S: Final = 0.01


class FuturesTraders:
    """Four traders, and an operator who makes the market and moves a mark.

    :meth:`judge` sets ``record``, ``counts`` and ``problems``.
    """

    def __init__(self, addresses: Sequence[str], chance: Random, certificates: Certificates) -> None:
        self.record: list[pb.Report] = []
        self.counts = FuturesCounts()
        self.problems: list[str] = []
        self.has_liquidated = False
        self._addresses = addresses
        self._chance = chance
        self._operator_tls = certificates.operator
        self._trader_tls = certificates.trader("futures", [trader.number for trader in _TRADERS])
        self._sent = SentCommands()
        self._client_ids = count(1)
        self._prices = dict.fromkeys(_SYMBOLS, sum(_PRICE_RANGE) // 2)
        #: By account, the orders that may be open, the oldest first.
        self._open: dict[int, list[pb.NewOrder]] = {account: [] for account in _ACCOUNTS}

    async def list_contracts(self) -> None:
        """List the contracts and fund the traders, before any fault; raises NoLeaderError."""
        async with self._client(self._operator_tls) as client:
            await client.add_asset(_ASSET, 8)
            for symbol in _SYMBOLS:
                await client.list_contract(
                    symbol, "0.01", "1", asset=_ASSET, fund_account=_FUND, fee_account=_FEE_ACCOUNT
                )
            await self._pin_marks(client)
            await client.set_exempt([_MAKER])
            await asyncio.gather(*(client.deposit(trader.number, _ASSET, _AMPLE) for trader in _TRADERS))
            await self._send(client, [command for trader in _TRADERS for command in _first_commands(trader)])

    async def run(self) -> None:
        """Trade and move the prices, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._make_market())
            tasks.create_task(self._watch_fund())
            tasks.create_task(self._trade())

    async def judge(self, timeout_s: float) -> None:
        """Read the wallets and the record after trading has ended, and compare them; raises MatchEngineError."""
        async with ExchangeReader(self._addresses, timeout_s=timeout_s, tls=self._operator_tls) as reader:
            wallets = {account: await reader.for_account(account).wallet() for account in _ACCOUNTS}
            self.record = await read_record(reader, _ACCOUNTS)
        self.problems = [*self._sent.misfits(self.record), *misfits_of_wallets(self.record, wallets)]
        fills = [report for report in self.record if report.exec_type == ReportType.TRADE]
        self.counts = FuturesCounts(
            commands=self._sent.acknowledged.total(),
            unknown=self._sent.unknown.total(),
            fills=len(fills),
            reduce_only_fills=sum(fill.futures.reduce_only for fill in fills),
            triggers=sum(report.exec_type == ReportType.TRIGGERED for report in self.record),
            liquidations=sum(fill.futures.liquidation and fill.account == _FUND for fill in fills),
        )

    def _client(self, tls: str) -> ExchangeClient:
        return ExchangeClient(self._addresses, name="futures", timeout_s=_OPEN_S, tls=tls, recv_window_s=None)

    async def _send(self, client: ExchangeClient, commands: Sequence[pb.Command]) -> None:
        self._sent.begin(commands)
        self._sent.end(commands, await client.send(commands))

    # --- the market ----------------------------------------------------------------------------

    async def _make_market(self) -> None:
        while True:
            with contextlib.suppress(MatchEngineError):
                async with self._client(self._operator_tls) as client:
                    while True:
                        await self._move_prices(client)
                        await pace(self._chance.uniform(*_MAKER_PAUSE_S))
            await asyncio.sleep(_RETRY_S)

    async def _move_prices(self, client: ExchangeClient) -> None:
        """Replace the maker's quotes by quotes around new prices, and then move the marks."""
        commands = [self._cancel(_MAKER) for _ in range(len(self._open[_MAKER]))]
        lowest, highest = _PRICE_RANGE
        for symbol in _SYMBOLS:
            distance = _JUMP if self._chance.random() < _JUMPS else self._chance.randint(0, _STEP)
            moved = self._prices[symbol] + self._chance.choice((-distance, distance))
            price = self._prices[symbol] = min(max(moved, lowest), highest)
            for side, limit in (BUY, price - _SPREAD), (SELL, price + _SPREAD):
                commands.append(self._order(_MAKER, symbol, side, _QUOTED, limit=limit))
        await self._send(client, commands)
        await self._pin_marks(client)

    async def _pin_marks(self, client: ExchangeClient) -> None:
        for symbol in _SYMBOLS:
            await client.set_mark(symbol, price_text(self._prices[symbol]))

    async def _watch_fund(self) -> None:
        """The fund has no reports before it has taken over a position."""
        async with ExchangeReader(self._addresses, account=_FUND, timeout_s=_OPEN_S, tls=self._operator_tls) as reader:
            while not self.has_liquidated:
                await pace(self._chance.uniform(*_MAKER_PAUSE_S))
                with contextlib.suppress(MatchEngineError):
                    self.has_liquidated = await reader.last_report() > 0

    # --- the traders ---------------------------------------------------------------------------

    async def _trade(self) -> None:
        """The traders share a session: each further one would cost the run's busy process its TLS handshakes."""
        while True:
            with contextlib.suppress(MatchEngineError, TimeoutError):
                async with self._client(self._trader_tls) as client:
                    while self._chance.random() >= _DIES:
                        await self._send(client, [self._command()])
                        await pace(self._chance.uniform(*_TRADER_PAUSE_S))
                    async with asyncio.timeout(self._chance.uniform(0, _LAST_MOMENT_S)):
                        await self._send(client, [self._command()])
            await asyncio.sleep(_RETRY_S)

    def _command(self) -> pb.Command:
        trader = self._chance.choice(_TRADERS)
        if len(self._open[trader.number]) > _MAX_OPEN:
            return self._cancel(trader.number)
        weights: dict[Callable[[_Account, str], pb.Command], int] = {
            self._entry: 8,
            self._exit: 4,
            self._stop: 4,
            self._amendment: 1,
            self._transfer: 2,
            self._setting: 2,
        }
        (make,) = self._chance.choices([*weights], [*weights.values()])
        return make(trader, self._chance.choice(_SYMBOLS))

    def _entry(self, trader: _Account, symbol: str) -> pb.Command:
        side = self._chance.choice((BUY, SELL))
        limit = self._near(symbol) if self._chance.random() < 0.3 else 0
        command = self._order(trader.number, symbol, side, self._chance.randint(1, 9), limit=limit)
        command.futures.position_side = _position_side(trader, is_long=side == BUY)
        return command

    def _exit(self, trader: _Account, symbol: str) -> pb.Command:
        limit = self._near(symbol) if self._chance.random() < 0.5 else 0
        side = self._chance.choice((BUY, SELL))
        command = self._order(trader.number, symbol, side, self._chance.randint(1, 20), limit=limit)
        _make_closing(command, trader)
        return command

    def _stop(self, trader: _Account, symbol: str) -> pb.Command:
        side = self._chance.choice((BUY, SELL))
        distance = self._chance.randint(_SPREAD, 3 * _STEP)
        stop = self._prices[symbol] + (distance if side == BUY else -distance)
        command = self._order(trader.number, symbol, side, self._chance.randint(1, 9), stop=stop)
        command.futures.by_mark = self._chance.random() < 0.5
        if self._chance.random() < 0.5:
            command.futures.position_side = _position_side(trader, is_long=side == BUY)
            return command
        _make_closing(command, trader)
        command.futures.ends_with_position = self._chance.random() < 0.3
        if self._chance.random() < 0.3:
            command.new_order.quantity = ""
            command.futures.reduce_only = False
            command.futures.close_position = True
        return command

    def _amendment(self, trader: _Account, symbol: str) -> pb.Command:
        resting = [order for order in self._open[trader.number] if order.price]
        if not resting:
            return self._entry(trader, symbol)
        order = resting[-1]
        change = pb.ReplaceOrder(orig_cl_ord_id=order.cl_ord_id, price=price_text(self._near(order.symbol)))
        return pb.Command(account=trader.number, symbol=order.symbol, replace=change)

    def _transfer(self, trader: _Account, _symbol: str) -> pb.Command:
        return pb.Command(account=trader.number, futures_transfer=pb.FuturesTransfer(amount=self._amount(-20, 60)))

    def _setting(self, trader: _Account, symbol: str) -> pb.Command:
        command, kind = pb.Command(account=trader.number, symbol=symbol), self._chance.random()
        if kind < 0.4:
            command.set_leverage.leverage = self._chance.choice(_LEVERAGES)
        elif kind < 0.6:
            command.set_margin_type.isolated = self._chance.random() < 0.5
        else:
            command.move_margin.position_side = _position_side(trader, is_long=self._chance.random() < 0.5)
            command.move_margin.amount = self._amount(-2, 5)
        return command

    def _cancel(self, account: int) -> pb.Command:
        oldest = self._open[account].pop(0)
        return pb.Command(account=account, cancel=pb.CancelOrder(orig_cl_ord_id=oldest.cl_ord_id))

    def _order(
        self, account: int, symbol: str, side: pb.Side, quantity: int, *, limit: int = 0, stop: int = 0
    ) -> pb.Command:
        """A limit order, a stop order, or else a market order."""
        order = pb.NewOrder(cl_ord_id=next(self._client_ids), symbol=symbol, side=side, quantity=str(quantity))
        if limit:
            order.ord_type = pb.ORD_TYPE_LIMIT
            order.price = price_text(limit)
        elif stop:
            order.ord_type = pb.ORD_TYPE_STOP
            order.stop_price = price_text(stop)
        else:
            order.ord_type = pb.ORD_TYPE_MARKET
        order.time_in_force = GTC if limit or stop else IOC
        if order.time_in_force == GTC:
            self._open[account].append(order)
        return pb.Command(account=account, new_order=order)

    def _near(self, symbol: str) -> int:
        return self._prices[symbol] + self._chance.randint(-_STEP, _STEP)

    def _amount(self, lowest: int, highest: int) -> str:
        """With enough decimals to tell its command from others."""
        return f"{self._chance.randint(lowest, highest)}.{self._chance.randrange(1, 10**8):08}"


def _first_commands(trader: _Account) -> list[pb.Command]:
    account = trader.number
    commands = [pb.Command(account=account, futures_transfer=pb.FuturesTransfer(amount=_FIRST_WALLET))]
    if trader.is_hedged:
        commands.append(pb.Command(account=account, set_position_mode=pb.SetPositionMode(hedge_mode=True)))
    for symbol in _SYMBOLS:
        commands.append(pb.Command(account=account, symbol=symbol, set_leverage={"leverage": max(_LEVERAGES)}))
        if trader.is_isolated:
            commands.append(pb.Command(account=account, symbol=symbol, set_margin_type={"isolated": True}))
    return commands


def _position_side(trader: _Account, *, is_long: bool) -> pb.PositionSide:
    if not trader.is_hedged:
        return pb.POSITION_SIDE_BOTH
    return pb.POSITION_SIDE_LONG if is_long else pb.POSITION_SIDE_SHORT


def _make_closing(command: pb.Command, trader: _Account) -> None:
    """In hedge mode, the position side makes an order reduce-only."""
    command.futures.position_side = _position_side(trader, is_long=command.new_order.side == SELL)
    command.futures.reduce_only = not trader.is_hedged
