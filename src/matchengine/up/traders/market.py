"""Lets simulated traders make a market on a running cluster."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Final

import msgspec

from matchengine.errors import NoLeaderError, RefusedError, UnknownOutcomeError
from matchengine.exchange.types import MAX_INT64
from matchengine.up.traders.agents import Agents, MarketSettings, OrderGrid
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.tick_table import TickTable

#: What the demonstrations trade, and what they pay with.
SYMBOL: Final = "DEMO"
CASH: Final = "USD"
_MAKER_FEE, _TAKER_FEE = 100, 300
#: With fewer ticks, the makers could not quote at different prices.
_LEAST_TICKS: Final = 1000
_MAX_TICKS: Final = 10**12
#: The notional of the smallest orders, in the quote asset.  A maker quotes a hundred times as much, or more.
USUAL_SIZE: Final = 100


class AgentResult(msgspec.Struct, frozen=True):
    """What an agent holds at the end, and what it has won or lost if that is sold at the last price."""

    agent: str
    account: int
    position: str
    result: str


class MarketResult(msgspec.Struct, frozen=True):
    """What has happened.  ``rejected`` counts refused orders by the exchange's reason."""

    symbol: str
    seed: int
    seconds: float
    commands: int
    trades: int
    volume: str
    first: str
    last: str
    lowest: str
    highest: str
    rejected: dict[str, int]
    agents: list[AgentResult]


async def run_market(
    addresses: str | Sequence[str],
    symbol: str,
    price: str,
    settings: MarketSettings,
    seconds: float,
    on_progress: Callable[[str], None],
    tls: str = "",
) -> MarketResult:
    """Let agents trade for some seconds, in an instrument that is created if it is not there.

    ValueError unless ``price``, where they begin, is possible there.
    """
    async with (
        ExchangeReader(addresses, tls=tls) as reader,
        ExchangeClient(addresses, name="market", tls=tls, recv_window_s=None) as client,
    ):
        instrument = await _find_instrument(reader, client, symbol)
        agents = Agents(settings, instrument.instrument, _ticks(price, instrument))
        started = time.monotonic()
        turns = max(1, round(seconds / settings.turn_s))
        try:
            await trade(client, agents, turns, on_progress, partial(fund, client, reader, instrument))
        except asyncio.CancelledError:
            await client.apply(agents.leave())  # they would stay open
            raise
        return _result(agents, instrument, turns, time.monotonic() - started)


async def trade(
    client: ExchangeClient,
    agents: Agents,
    turns: int,
    on_progress: Callable[[str], None],
    on_shortage: Callable[[Agents], Awaitable[None]],
) -> None:
    """Let the agents trade, also through the death of the leader, and cancel their orders at the end."""
    started = time.monotonic()
    for turn in range(turns):
        await asyncio.sleep(started + turn * agents.settings.turn_s - time.monotonic())
        try:
            if agents.short:
                await on_shortage(agents)
            agents.take((await client.apply(agents.turn())).packed)
        except (UnknownOutcomeError, NoLeaderError) as error:
            on_progress(f"the traders wait: {error}")
    await client.apply(agents.leave())


async def fund(client: ExchangeClient, reader: ExchangeReader, instrument: pb.Instrument, agents: Agents) -> None:
    """Fill up the free balances of the agents that are short to their stakes, if the instrument has assets."""
    for account, stakes in short_stakes(instrument, agents).items():
        free = {each.asset: Decimal(each.free) for each in (await reader.for_account(account).balances()).balances}
        await client.fund(top_ups(account, stakes, free))
    agents.short.clear()


def short_stakes(instrument: pb.Instrument, agents: Agents) -> dict[int, dict[str, Decimal]]:
    """What each agent that is short should have of the instrument's assets, by account."""
    stakes = {}
    for agent in agents.all:
        if agent.account in agents.short and instrument.HasField("assets"):
            base = agent.stake * Decimal(instrument.lot_size)
            quote = base * math.ceil(agents.value) * Decimal(instrument.tick_size)
            stakes[agent.account] = {instrument.assets.base: base, instrument.assets.quote: quote}
    return stakes


def top_ups(account: int, stakes: Mapping[str, Decimal], free: Mapping[str, Decimal]) -> list[pb.Funding]:
    """The deposits that bring the ``free`` balances of an account up to these amounts."""
    lacking = {asset: stake - free.get(asset, 0) for asset, stake in stakes.items()}
    return [
        fundings.deposit(account, asset, _text(amount.normalize())) for asset, amount in lacking.items() if amount > 0
    ]


def order_grid(status: pb.InstrumentStatusResponse, price: int, size: float = USUAL_SIZE) -> OrderGrid:
    """Prices and quantities that an instrument's rules allow while its price, in ticks, neither halves nor doubles.

    ``size`` is the notional of the smallest orders.
    """
    rules, tick, lot = status.rules, Decimal(status.instrument.tick_size), Decimal(status.instrument.lot_size)
    steps = TickTable(status).steps_between(price // 2, 2 * price)
    notional = price * tick * lot  # of a lot
    least = (
        Decimal(size) / notional,
        Decimal(rules.min_quantity or 0) / lot,
        2 * Decimal(rules.min_amount or 0) / notional,
    )
    most = (Decimal(rules.max_quantity or 0) / lot, Decimal(rules.max_amount or 0) / notional / 2)
    return OrderGrid(math.lcm(*steps), math.ceil(max(least)), math.ceil(min(filter(None, most), default=MAX_INT64)))


async def list_with_assets(client: ExchangeClient) -> int:
    """List the instrument of the demonstrations, with its assets and fees; returns its number."""
    await client.add_asset(CASH, 2)
    await client.add_asset(SYMBOL, 0)
    created = await client.add_instrument(SYMBOL, "0.01", "1")
    await client.set_assets(SYMBOL, SYMBOL, CASH, max_fee=_TAKER_FEE)
    await client.set_rules(SYMBOL, positions=True, maker_fee=_MAKER_FEE, taker_fee=_TAKER_FEE)
    return created.instrument


async def _find_instrument(reader: ExchangeReader, client: ExchangeClient, symbol: str) -> pb.Instrument:
    if listed := (await reader.instruments(symbol=symbol, listed_only=True)).instruments:
        return listed[0]
    created = await client.add_instrument(symbol, "0.01", "1")
    if created.reason:
        raise RefusedError(f"{symbol} cannot be created: {created.reason}")
    return pb.Instrument(instrument=created.instrument, symbol=symbol, tick_size="0.01", lot_size="1")


def _ticks(price: str, instrument: pb.Instrument) -> int:
    """A price in ticks, rounded down."""
    tick = Decimal(instrument.tick_size)
    if not (price.isascii() and price.replace(".", "", 1).isdigit() and len(price) <= 40):
        raise ValueError(f"--price {price[:40]!r} is not a decimal number")
    if not _LEAST_TICKS <= (ticks := int(Decimal(price) / tick)) <= _MAX_TICKS:
        limits = f"{_text(_LEAST_TICKS * tick)} to {_text(_MAX_TICKS * tick)}"
        raise ValueError(f"--price {price} is not from {limits} in {instrument.symbol}")
    return ticks


def _result(agents: Agents, instrument: pb.Instrument, turns: int, seconds: float) -> MarketResult:
    tick, lot = Decimal(instrument.tick_size), Decimal(instrument.lot_size)
    held = [
        AgentResult(
            agent.name,
            agent.account,
            _text(agent.position * lot),
            _text((agent.cash + agent.position * agents.last) * tick * lot),
        )
        for agent in agents.all
    ]
    return MarketResult(
        symbol=instrument.symbol,
        seed=agents.settings.seed,
        seconds=round(seconds, 1),
        commands=turns * agents.settings.commands,
        trades=agents.trades,
        volume=_text(agents.lots * lot),
        first=_text(agents.first * tick),
        last=_text(agents.last * tick),
        lowest=_text(agents.lowest * tick),
        highest=_text(agents.highest * tick),
        rejected=dict(agents.rejected),
        agents=held,
    )


def _text(number: Decimal) -> str:
    """Without an exponent, which ``str`` gives to small numbers and to their zero."""
    return format(number, "f")
