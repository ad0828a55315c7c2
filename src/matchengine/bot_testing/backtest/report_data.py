"""The report of a backtest for programs: as JSON, and as CSV files of the fills and of the closed trades."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec

from matchengine.bot_testing.backtest.doubts import Doubt
from matchengine.bot_testing.backtest.figures import Part, Point
from matchengine.bot_testing.backtest.report import MODEL_LIMITS, Report, gain_of, profit_of
from matchengine.bot_testing.backtest.results import Results
from matchengine.bot_testing.backtest.trades import Trade
from matchengine.bot_testing.embedded import records
from matchengine.gateways.web.server.numbers import short
from matchengine.util.printable import spreadsheet_csv, spreadsheet_text
from matchengine.util.times import from_ms

_FILL_COLUMNS: Final = ("time", *(name for name in records.FuturesFill.__struct_fields__ if name != "time"))


def as_json(report: Report) -> dict[str, Any]:
    """Amounts are decimal strings, and returns are fractions.  A figure for which the run has too little is omitted."""
    results = report.results
    drawdown = results.drawdown
    return {
        "began": results.began.isoformat(),
        "ended": results.ended.isoformat(),
        "ending": results.ending,
        "currency": results.currency,
        "initial_equity": short(results.equity[0].value),
        **_outcome(results.equity),
        "doubts": [*map(_doubt, report.doubts)],
        "buy_and_hold": _outcome(results.buy_and_hold),
        "largest_drawdown": {
            "fraction": _fraction(drawdown.fraction),
            "peak_time": drawdown.peak.time.isoformat(),
            "peak_equity": short(drawdown.peak.value),
            "trough_time": drawdown.trough.time.isoformat(),
            "trough_equity": short(drawdown.trough.value),
        },
        "closed_trades": len(results.closed_trades),
        **{name: _fraction(value) for name, value in results.figures._asdict().items() if value is not None},
        "open_trades": [*map(_trade, results.open_trades)],
        "open_orders": records.as_json(results.open_orders),
        "fees": short(results.fees),
        "funding": short(results.funding),
        "fills": len(results.fills),
        "liquidations": results.liquidations,
        "liquidation_fees": short(results.liquidation_fees),
        "markets": {
            name: {"first_price": short(history.market.first_price), "last_price": short(history.last_price)}
            for name, history in results.prices.items()
        },
        "by_market": {part.name: _part(part) for part in results.by_market},
        "by_month": {part.name: _part(part) for part in results.by_month},
        "unvalued": {asset: short(amount) for asset, amount in results.unvalued.items()},
        "refusals": msgspec.to_builtins(results.refusals),
        "fenced": results.connections.is_fenced,
        "blocked": [*results.connections.blocked],
        "refused_programs": [*results.connections.refused_programs],
        "other_connections": [*results.connections.passed] if results.connections.is_fenced else None,
        "allowed_hosts": [*results.connections.allowed_hosts],
        "changed_files": [*results.files.changed],
        "read_files": [*results.files.read],
        "blocked_writes": [*results.connections.blocked_writes],
        "bot_directory": results.files.directory,
        "dead_threads": [
            {
                "name": each.thread,
                "time": from_ms(each.time_ms).isoformat(),
                "error": each.error,
                "place": each.place,
                "traceback": each.traceback,
            }
            for each in results.deaths
        ],
        "messages": [
            {"time": each.time.isoformat(), "service": each.service, "text": each.text} for each in results.messages
        ],
        "message_count": results.message_count,
        "advice": results.advice,
        "inputs": msgspec.to_builtins(report.inputs),
        "model_limits": MODEL_LIMITS,
    }


def fills_csv(results: Results) -> str:
    """All fills, oldest first.  The last three columns are empty for spot markets."""
    rows: list[Sequence[object]] = [_FILL_COLUMNS]
    for fill in results.fills:
        fields = records.as_json(fill)
        fields["time"] = fill.time.isoformat(timespec="milliseconds")
        fields["cl_ord_id"] = spreadsheet_text(fill.cl_ord_id)
        rows.append([fields.get(name, "") for name in _FILL_COLUMNS])
    return spreadsheet_csv(rows)


def closed_trades_csv(results: Results) -> str:
    """All closed trades, in the order in which they were closed."""
    return spreadsheet_csv([Trade._fields, *([*_trade(each).values()] for each in results.closed_trades)])


def _trade(trade: Trade) -> dict[str, Any]:
    fields = {name: short(value) if isinstance(value, Decimal) else value for name, value in trade._asdict().items()}
    fields["opened"] = trade.opened.isoformat(timespec="milliseconds")
    fields["closed"] = trade.closed and trade.closed.isoformat(timespec="milliseconds")
    return fields


def _doubt(doubt: Doubt) -> dict[str, Any]:
    share = {} if doubt.share is None else {"share_of_turnover": _fraction(doubt.share)}
    amount = {} if doubt.amount is None else {"amount": _fraction(doubt.amount)}
    return {"kind": doubt.kind, "count": doubt.count, **share, **amount, "text": doubt.text, "remedy": doubt.remedy}


def _part(part: Part) -> dict[str, Any]:
    gain = {} if part.gain is None else {"return": _fraction(part.gain)}
    return {"profit": short(part.profit), **gain, "closed_trades": part.closed_trades}


def _outcome(curve: Sequence[Point]) -> dict[str, str]:
    return {
        "final_equity": short(curve[-1].value),
        "profit": short(profit_of(curve)),
        "return": _fraction(gain_of(curve)),
    }


def _fraction(number: Decimal | float) -> str:
    return short(f"{number:z.8f}")
