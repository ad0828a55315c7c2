"""The results of a backtest as text, as JSON, and as a CSV file of the fills."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final

import msgspec

from matchengine.backtest.results import Point, Results
from matchengine.embedded import records
from matchengine.gateways.web.server.numbers import EXACT, ZERO, short
from matchengine.util.printable import printable, spreadsheet_csv, spreadsheet_text
from matchengine.v1 import exchange_pb2 as pb

MODEL_LIMITS: Final = (
    "Candles do not tell how the price moved inside them or what the book held, so both are made up, and the market "
    "does not react to the bot. A limit order fills as soon as the price touches it, a stop meets no jump inside a "
    "candle, and a request takes no time, so real fills can be worse."
)
_CSV_COLUMNS: Final = ("time", *(name for name in records.FuturesFill.__struct_fields__ if name != "time"))
_TEXT_WIDTH: Final = 100
_MAX_DEATHS: Final = 5


def as_text(results: Results) -> str:
    """The report for the terminal."""
    rows = summary(results)
    width = max(map(len, rows))
    lines = [period(results), "", *(f"{label:<{width}}  {text}" for label, text in rows.items())]
    if notes := warnings(results):
        lines += ["", *notes]
    if results.refusals:
        lines += ["", "Refused requests:"]
    for each in results.refusals:
        lines += [f"  {each.count:,} x {each.code} {each.reason}", f"      first: {each.example}"]
    lines += ["", *textwrap.wrap(MODEL_LIMITS, _TEXT_WIDTH)]
    return "\n".join(map(printable, lines))


def as_json(results: Results) -> dict[str, Any]:
    """The report for programs.  Amounts are decimal strings, and returns are fractions."""
    drawdown = results.drawdown
    return {
        "began": results.began.isoformat(),
        "ended": results.ended.isoformat(),
        "ending": results.ending,
        "currency": results.currency,
        "initial_equity": short(results.equity[0].value),
        **_outcome_as_json(results.equity),
        "buy_and_hold": _outcome_as_json(results.buy_and_hold),
        "largest_drawdown": {
            "fraction": short(f"{drawdown.fraction:.8f}"),
            "peak_time": drawdown.peak.time.isoformat(),
            "peak_equity": short(drawdown.peak.value),
            "trough_time": drawdown.trough.time.isoformat(),
            "trough_equity": short(drawdown.trough.value),
        },
        "fees": short(results.fees),
        "funding": short(results.funding),
        "fills": len(results.fills),
        "liquidations": results.liquidations,
        "liquidation_fees": short(results.liquidation_fees),
        "markets": {
            name: {"first_price": short(prices[0].value), "last_price": short(prices[-1].value)}
            for name, prices in results.prices.items()
        },
        "unvalued": {asset: short(amount) for asset, amount in results.unvalued.items()},
        "refusals": msgspec.to_builtins(results.refusals),
        "blocked": results.blocked,
        "dead_threads": [
            {"name": each.thread, "time": _time(each.time_ms).isoformat(), "error": each.error, "place": each.place}
            for each in results.deaths
        ],
        "messages": [
            {"time": each.time.isoformat(), "service": each.service, "text": each.text} for each in results.messages
        ],
        "message_count": results.message_count,
        "advice": results.advice,
        "model_limits": MODEL_LIMITS,
    }


def fills_csv(results: Results) -> str:
    """All fills, oldest first.  The last three columns are empty for spot markets."""
    rows: list[Sequence[object]] = [_CSV_COLUMNS]
    for fill in results.fills:
        fields = records.as_json(fill)
        fields["time"] = fill.time.isoformat(timespec="milliseconds")
        fields["cl_ord_id"] = spreadsheet_text(fill.cl_ord_id)
        rows.append([fields.get(name, "") for name in _CSV_COLUMNS])
    return spreadsheet_csv(rows)


def period(results: Results) -> str:
    """The line that says when the run began, and when and why it ended."""
    return f"{minute(results.began)} to {minute(results.ended)} UTC: {results.ending}"


def summary(results: Results) -> dict[str, str]:
    """The figures for people, by their labels."""
    # Cents would hide the result of an account in BTC.
    decimals = 2 if results.equity[0].value >= 100 else 8

    def money(amount: Decimal, sign: str = "") -> str:
        return f"{amount:{sign},.{decimals}f} {results.currency}"

    def outcome(curve: Sequence[Point]) -> str:
        return f"{money(curve[-1].value)} ({money(_profit(curve), '+')}, {_return(curve):+.2%})"

    fraction, peak, trough = results.drawdown
    buys = sum(fill.side == pb.SIDE_BUY for fill in results.fills)
    rows = {
        "Start": money(results.equity[0].value),
        "Result": outcome(results.equity),
        "Buy and hold": outcome(results.buy_and_hold),
        "Largest drawdown": f"{fraction:.2%}, {minute(peak.time)} to {minute(trough.time)}" if fraction else "none",
        "Fees": money(results.fees),
        "Funding": f"{money(abs(results.funding))} {'received' if results.funding > 0 else 'paid'}",
        "Fills": f"{len(results.fills):,} ({buys:,} bought, {len(results.fills) - buys:,} sold)",
        "Liquidations": f"{results.liquidations:,}",
        "Refused requests": f"{sum(each.count for each in results.refusals):,}",
        "Blocked connections": ", ".join(results.blocked) or "none",
    }
    if results.liquidations:
        rows["Liquidations"] += f", with {money(results.liquidation_fees)} to the insurance fund"
    if results.message_count:
        services = ", ".join(dict.fromkeys(each.service for each in results.messages))
        rows["Messages"] = f"{results.message_count:,} for {services}, which were not sent; the page lists them"
    if results.unvalued:
        amounts = ", ".join(f"{short(amount)} {asset}" for asset, amount in results.unvalued.items())
        rows["Not counted"] = f"{amounts}, for which no market has a price in {results.currency}"
    return rows


def warnings(results: Results) -> list[str]:
    """What went wrong in the run, a sentence each."""
    lines = [
        f"The thread {each.thread} died at {minute(_time(each.time_ms))} of {each.error} in {each.place}."
        for each in results.deaths[:_MAX_DEATHS]
    ]
    if len(results.deaths) > _MAX_DEATHS:
        lines.append(f"{len(results.deaths) - _MAX_DEATHS:,} more threads died.")
    subject = "About the bot" if results.fills else "The bot has no fills"
    return lines + [f"{subject}: {each}." for each in results.advice]


def _time(time_ms: int) -> datetime:
    return datetime.fromtimestamp(time_ms / 1000, UTC)


def minute(time: datetime) -> str:
    """A time as the reports show it."""
    return f"{time:%Y-%m-%d %H:%M}"


def _outcome_as_json(curve: Sequence[Point]) -> dict[str, str]:
    return {
        "final_equity": short(curve[-1].value),
        "profit": short(_profit(curve)),
        "return": short(f"{_return(curve):z.8f}"),
    }


def _profit(curve: Sequence[Point]) -> Decimal:
    return EXACT.subtract(curve[-1].value, curve[0].value)


def _return(curve: Sequence[Point]) -> Decimal:
    return _profit(curve) / curve[0].value if curve[0].value else ZERO
