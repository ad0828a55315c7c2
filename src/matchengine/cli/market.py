"""``matchengine market``."""

from typing import Annotated

from rich.table import Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.up.traders.agents import AGENTS, MIN_COMMANDS, MarketSettings
from matchengine.up.traders.market import MarketResult, run_market
from matchengine.util.printable import json_line


def market(
    symbol: str,
    /,
    *,
    volatility: float = 0.2,
    rate: Annotated[int, whole(MIN_COMMANDS, 20_000)] = 100,
    seconds: float = 60.0,
    seed: Annotated[int, whole(0, 2**63 - 1)] = 1,
    price: str = "100",
    account: Annotated[int, whole(1, LAST_ACCOUNT - AGENTS + 1)] = 1001,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Run simulated traders that make a market on a running cluster.

    Example: `matchengine market ACME --volatility 0.5 --seconds 30 --seed 7`

    Three market makers quote around a value that moves randomly. One more trader follows trends, and another trades at
    random. If the instrument has no other orders, the same seed produces the same trades. At the end, the traders
    cancel their orders, and the command shows each trader's profit or loss before fees.

    If the instrument has assets, the command deposits funds for the traders at the start and whenever one runs short.
    The exit code is 1 if no trade took place.

    Parameters
    ----------
    symbol
        The instrument. If it does not exist, it is created with a tick size of 0.01 and a lot size of 1.
    volatility
        Standard deviation of the price change over one minute, in percent.
    rate
        Orders, amendments and cancellations per second.
    seconds
        How long to trade, in seconds.
    seed
        Random seed for the traders.
    price
        The starting price.
    account
        The first of the five consecutive account numbers that the traders use.

    """
    for name, value, low, high in (("volatility", volatility, 0, 10), ("seconds", seconds, 1, 86_400)):
        if not low <= value <= high:
            complain(f"--{name} {value:g} is not from {low} to {high}")
            return Exit.USAGE
    settings = MarketSettings(seed, volatility / 100, rate, account)
    result = run(run_market(addresses, symbol, price, settings, seconds, complain, tls))
    if json:
        print(json_line(result))
    else:
        _show(result)
    for reason, count in result.rejected.items():
        complain(f"{count:,} orders were rejected: {reason}")
    return Exit.OK if result.trades else Exit.FAILED


def _show(result: MarketResult) -> None:
    prices = f"from {result.first} to {result.last}, between {result.lowest} and {result.highest}"
    print(f"{result.symbol}: {result.trades:,} trades of {result.volume}, {prices}")
    print(f"{result.commands:,} commands in {result.seconds:g} s")
    table = Table()
    for header in ("trader", "account", "position", "result"):
        table.add_column(header, justify="left" if header == "trader" else "right")
    for agent in result.agents:
        table.add_row(agent.agent, str(agent.account), agent.position, agent.result)
    console().print(table)
