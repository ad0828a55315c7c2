"""The report of a backtest in words: for the terminal, and as the rows and tables that the page shows too."""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Final, NamedTuple

import rich.table

from matchengine.bot_testing.backtest.doubts import Doubt
from matchengine.bot_testing.backtest.figures import Point
from matchengine.bot_testing.backtest.inputs import Inputs, MarketInputs
from matchengine.bot_testing.backtest.results import Results
from matchengine.bot_testing.backtest.trades import Trade
from matchengine.bot_testing.bot_start.confinement import Connections
from matchengine.gateways.web.server.numbers import EXACT, ZERO, short
from matchengine.util.printable import printable
from matchengine.util.table_lines import table_lines
from matchengine.util.times import from_ms, minute
from matchengine.v1 import exchange_pb2 as pb

MODEL_LIMITS: Final = (
    "Candles do not tell how the price moved inside them or what the book held, so both are made up. So are the "
    "sizes at the best prices, the volume of an open candle, and the averages and numbers of trades in tickers. The "
    "market does not react to the bot, a stop meets no jump inside a candle, and a request takes almost no time."
)
DOUBTS_TITLE: Final = "This result rests on"
_FILL_RULES: Final = {
    "through": "through: a resting order fills when the price passes it",
    "touch": "touch: a resting order fills as soon as the price reaches it",
}
_TEXT_WIDTH: Final = 100
_MAX_DEATHS: Final = 5
_MAX_FILES: Final = 3
_MAX_BOTS_FILES: Final = 10
#: The terminal shows this many of the last closed trades.
_MAX_TRADES: Final = 10


class Report(NamedTuple):
    """All that is told about a run."""

    results: Results
    doubts: list[Doubt]
    inputs: Inputs


class Table(NamedTuple):
    """The first ``text_columns`` have words, and the others numbers."""

    title: str
    header: Sequence[str]
    rows: Sequence[Sequence[str]]
    text_columns: int = 1


def as_text(report: Report) -> str:
    """The report for the terminal."""
    results = report.results
    headline = outcome(results)
    details = figures(results)
    given = inputs(report.inputs)
    width = max(map(len, headline | details | given))

    def aligned(rows: Mapping[str, str]) -> list[str]:
        return [f"{label:<{width}}  {text}" for label, text in rows.items()]

    tables = [closed_trades(results, _MAX_TRADES), *parts(results)]
    blocks = [
        [period(results)],
        aligned(headline),
        [*_doubt_lines(report.doubts)],
        aligned(details),
        warnings(results),
        [*_refusal_lines(results)],
        *([*_table_lines(table)] for table in tables),
        aligned(given),
        textwrap.wrap(MODEL_LIMITS, _TEXT_WIDTH),
    ]
    return "\n\n".join("\n".join(map(printable, lines)) for lines in blocks if lines)


def _doubt_lines(doubts: Sequence[Doubt]) -> Iterator[str]:
    if doubts:
        yield f"{DOUBTS_TITLE}:"
    for doubt in doubts:
        text = f"{doubt.text} {doubt.remedy}"
        yield from textwrap.wrap(text, _TEXT_WIDTH, initial_indent="- ", subsequent_indent="  ", break_on_hyphens=False)


def _refusal_lines(results: Results) -> Iterator[str]:
    if results.refusals:
        yield "Refused requests:"
    for each in results.refusals:
        yield f"  {each.count:,} x {each.code} {each.reason}"
        yield f"      first: {each.example}"


def _table_lines(table: Table) -> Iterator[str]:
    if not table.rows:
        return
    yield f"{table.title}:"
    shown = rich.table.Table(box=None, padding=(0, 0, 0, 2))
    for at, name in enumerate(table.header):
        shown.add_column(name, justify="left" if at < table.text_columns else "right")
    for row in table.rows:
        shown.add_row(*map(printable, row))
    yield from table_lines(shown)


# --- rows and tables -----------------------------------------------------------------------


def period(results: Results) -> str:
    """The line that says when the run began, and when and why it ended."""
    return f"{minute(results.began)} to {minute(results.ended)} UTC: {results.ending}"


def outcome(results: Results) -> dict[str, str]:
    """The rows above the doubts, by their labels."""

    def ending_of(curve: Sequence[Point]) -> str:
        profit = _money(results, profit_of(curve), "+")
        return f"{_money(results, curve[-1].value)} ({profit}, {gain_of(curve):+.2%})"

    return {
        "Start": _money(results, results.equity[0].value),
        "Buy and hold": ending_of(results.buy_and_hold),
        "Result": ending_of(results.equity),
    }


def figures(results: Results) -> dict[str, str]:
    """The rows below the doubts."""
    fraction, peak, trough = results.drawdown
    buys = sum(fill.side == pb.SIDE_BUY for fill in results.fills)
    statistics = results.figures
    optional = {
        "Win rate": (statistics.win_rate, ".1%"),
        "Profit factor": (statistics.profit_factor, ".2f"),
        "Sharpe ratio": (statistics.sharpe, ".2f"),
        "Sortino ratio": (statistics.sortino, ".2f"),
        "Time in the market": (statistics.time_in_market, ".1%"),
    }
    rows = {
        "Largest drawdown": f"{fraction:.2%}, {minute(peak.time)} to {minute(trough.time)}" if fraction else "none",
        "Closed trades": f"{len(results.closed_trades):,}",
        **{label: format(value, form) for label, (value, form) in optional.items() if value is not None},
        "Still open": "; ".join(_still_open(results)) or "nothing",
        "Fees": _money(results, results.fees),
        "Funding": f"{_money(results, abs(results.funding))} {'received' if results.funding > 0 else 'paid'}",
        "Fills": f"{len(results.fills):,} ({buys:,} bought, {len(results.fills) - buys:,} sold)",
        "Liquidations": f"{results.liquidations:,}",
        "Refused requests": f"{sum(each.count for each in results.refusals):,}",
        **_about_connections(results.connections),
    }
    if results.connections.refused_programs:
        rows["Refused programs"] = ", ".join(results.connections.refused_programs)
    if results.liquidations:
        rows["Liquidations"] += f", with {_money(results, results.liquidation_fees)} to the insurance fund"
    if results.message_count:
        services = ", ".join(dict.fromkeys(each.service for each in results.messages))
        rows["Messages"] = f"{results.message_count:,} for {services}, which were not sent; the page lists them"
    if results.files.read:
        rows["Files read"] = _bots_files(results.files.read)
    if results.files.changed:
        rows["Files changed"] = f"{_bots_files(results.files.changed)}; the bot ran in {results.files.directory}"
    if results.connections.blocked_writes:
        rows["Blocked writes"] = _bots_files(results.connections.blocked_writes)
    if results.unvalued:
        amounts = ", ".join(f"{short(amount)} {asset}" for asset, amount in results.unvalued.items())
        rows["Not counted"] = f"{amounts}, for which no market has a price in {results.currency}"
    return rows


def _bots_files(paths: Sequence[str]) -> str:
    more = len(paths) - _MAX_BOTS_FILES
    return ", ".join(paths[:_MAX_BOTS_FILES]) + (f" and {more:,} more, which --json lists" if more > 0 else "")


def _about_connections(connections: Connections) -> dict[str, str]:
    if not connections.is_fenced:
        blocked = ", ".join(connections.blocked) or "none in Python"
        return {"Blocked connections": f"{blocked}; compiled code was not watched"}
    rows = {"Blocked connections": ", ".join(connections.blocked) or "none"}
    if connections.passed:
        rows["Other connections"] = ", ".join(connections.passed)
    return rows


def _still_open(results: Results) -> Iterator[str]:
    for trade in results.positions:
        yield f"{trade.side} {short(trade.quantity)} {trade.asset} ({_money(results, trade.profit, '+')})"
    if count := len(results.open_orders):
        yield "1 order" if count == 1 else f"{count:,} orders"


def warnings(results: Results) -> list[str]:
    """What went wrong in the run, a sentence each."""
    lines = [
        f"The thread {each.thread} died at {minute(from_ms(each.time_ms))} of {each.error} in {each.place}."
        for each in results.deaths[:_MAX_DEATHS]
    ]
    if len(results.deaths) > _MAX_DEATHS:
        lines.append(f"{len(results.deaths) - _MAX_DEATHS:,} more threads died.")
    subject = "About the bot" if results.fills else "The bot has no fills"
    return lines + [f"{subject}: {each}." for each in results.advice]


def closed_trades(results: Results, limit: int) -> Table:
    """The last ``limit`` closed trades."""
    trades = results.closed_trades
    title = "Closed trades" if len(trades) <= limit else f"The last {limit:,} of {len(trades):,} closed trades"
    header = ("market", "side", "opened", "closed", "quantity", "entry", "exit", "profit")

    def row(trade: Trade) -> list[str]:
        is_of_base = results.prices[trade.market].market.quote != trade.asset
        side = trade.side if is_of_base else f"{trade.side} {trade.asset}"
        numbers = map(short, (trade.quantity, trade.entry_price, trade.exit_price))
        times = minute(trade.opened), minute(trade.closed or results.ended)
        return [trade.market, side, *times, *numbers, _amount(results, trade.profit, "+")]

    return Table(title, header, [*map(row, trades[-limit:])], text_columns=4)


def parts(results: Results) -> Iterator[Table]:
    """The result by market and by month, where the run has more than one."""
    if len(results.by_market) > 1:
        rows = [
            (each.name, f"{each.closed_trades:,}", _amount(results, each.profit, "+")) for each in results.by_market
        ]
        yield Table("By market", ("market", "closed trades", "profit"), rows)
    if len(results.by_month) > 1:
        months = [
            (each.name, f"{each.closed_trades:,}", _amount(results, each.profit, "+"), f"{each.gain or 0:+.2%}")
            for each in results.by_month
        ]
        yield Table("By month", ("month", "closed trades", "profit", "return"), months)


def inputs(given: Inputs) -> dict[str, str]:
    """The rows that tell this run from another."""
    every = f", started every {given.every_s:g} s" if given.every_s else ""
    rows = {"Version": f"matchengine {given.version}", "Command": given.command + every}
    if given.venue_file:
        rows["Venue file"] = given.venue_file
    rows |= {f"{each.symbol} {each.product}": "; ".join(_about_market(each, given.seed)) for each in given.markets}
    if given.quick:
        rows["Streams"] = "thinned by --quick, so the bot missed small moves; confirm the result without it"
    rows["Seed"] = str(given.seed)
    rows["Fill rule"] = "; ".join(dict.fromkeys(_FILL_RULES[each.fills] for each in given.markets))
    return rows


def _about_market(market: MarketInputs, usual_seed: int) -> Iterator[str]:
    yield f"{market.interval} candles from {_files(market.files)}"
    if market.marks:
        yield f"marks from {_files(market.marks)}"
    if market.funding:
        yield f"funding from {_files(market.funding)}"
    elif market.product == "futures":
        yield "a constant funding rate is assumed"
    yield f"maker's fee {short(100 * market.maker_fee)}%, taker's fee {short(100 * market.taker_fee)}%"
    if market.missing_candles:
        yield f"{market.missing_candles:,} missing"
    if not market.has_taker_volume:
        yield "takers' buying and numbers of trades are made up"
    if market.seed != usual_seed:
        yield f"seed {market.seed}"


def _files(names: Sequence[str]) -> str:
    if len(names) <= _MAX_FILES:
        return ", ".join(names)
    return f"{len(names)} files, {names[0]} to {names[-1]}"


# --- numbers -------------------------------------------------------------------------------


def _amount(results: Results, amount: Decimal, sign: str = "") -> str:
    # Cents would hide the result of an account in BTC.
    decimals = 2 if results.equity[0].value >= 100 else 8
    return f"{amount:{sign},.{decimals}f}"


def _money(results: Results, amount: Decimal, sign: str = "") -> str:
    return f"{_amount(results, amount, sign)} {results.currency}"


def profit_of(curve: Sequence[Point]) -> Decimal:
    """From its first point to its last."""
    return EXACT.subtract(curve[-1].value, curve[0].value)


def gain_of(curve: Sequence[Point]) -> Decimal:
    """That profit as a fraction of the start."""
    return profit_of(curve) / curve[0].value if curve[0].value else ZERO
