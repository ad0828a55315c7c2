"""The results of a backtest as one HTML file, which has no script and loads nothing."""

from __future__ import annotations

from html import escape
from typing import Final

from matchengine.backtest.report import MODEL_LIMITS, period, summary, warnings
from matchengine.backtest.report_chart import Chart
from matchengine.backtest.results import Results
from matchengine.util.printable import printable

_HEAD: Final = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<style>
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif; }
body { max-width: 1000px; margin: 2em auto; padding: 0 1em; }
h1 { font-size: 1.6em; margin: 0; }
h2 { font-size: 1.15em; margin: 1.5em 0 0; }
table { border-collapse: collapse; width: 100%; font-variant-numeric: tabular-nums; }
th, td { text-align: left; vertical-align: top; padding: .2em 1.5em .2em 0; border-bottom: 1px solid #8883; }
th { font-weight: 600; white-space: nowrap; width: 0; }
code { display: block; font-size: .85em; opacity: .75; overflow-wrap: anywhere; }
figure { margin: 0; overflow-x: auto; }
figcaption span { margin-right: 1.2em; }
svg { min-width: 640px; fill: currentColor; font-size: 12px; }
line { stroke: #8883; }
polyline { fill: none; stroke: currentColor; stroke-width: 1.3; stroke-linejoin: round; }
.span { opacity: .12; }
.equity { color: #2f74e0; }
.market { color: #7b828c; }
.buy { color: #12915a; }
.sell, .drawdown { color: #dc3d43; }
.liquidation { color: #a347d6; }
</style>"""
_EQUITY_LEGEND: Final = {"equity": "━ the bot", "market": "━ buy and hold", "drawdown": "░ largest drawdown"}
_PRICE_LEGEND: Final = {"market": "━ price", "buy": "▲ buy", "sell": "▼ sell", "liquidation": "◆ liquidation"}


def as_html(results: Results) -> str:
    """The page, to be saved as UTF-8."""
    title = _text(f"Backtest: {', '.join(results.prices)}")
    parts = [
        _HEAD,
        f"<title>{title}</title>",
        f"<h1>{title}</h1>",
        f"<p>{_text(period(results))}</p>",
        "<table>",
        *(f"<tr><th>{label}</th><td>{_text(text)}</td></tr>" for label, text in summary(results).items()),
        "</table>",
        *(f"<p><strong>{_text(each)}</strong></p>" for each in warnings(results)),
        f"<p>{MODEL_LIMITS}</p>",
        _equity_figure(results),
        *(_price_figure(results, name) for name in results.prices),
        _refusals(results),
        _messages(results),
        "</html>\n",
    ]
    return "\n".join(parts)


def _equity_figure(results: Results) -> str:
    chart = Chart(results.began, results.ended, [point.value for point in results.equity + results.buy_and_hold])
    chart.add_span(results.drawdown.peak.time, results.drawdown.trough.time, "drawdown")
    chart.add_line(results.buy_and_hold, "market")
    chart.add_line(results.equity, "equity")
    return _figure(f"Equity in {results.currency}", _EQUITY_LEGEND, chart)


def _price_figure(results: Results, name: str) -> str:
    prices = results.prices[name]
    fills = [fill for fill in results.fills if fill.symbol == name]
    chart = Chart(results.began, results.ended, [point.value for point in prices] + [fill.price for fill in fills])
    chart.add_line(prices, "market")
    chart.add_fills(fills)
    return _figure(name, _PRICE_LEGEND, chart)


def _figure(title: str, legend: dict[str, str], chart: Chart) -> str:
    caption = " ".join(f'<span class="{kind}">{text}</span>' for kind, text in legend.items())
    return f"<h2>{_text(title)}</h2><figure><figcaption>{caption}</figcaption>{chart.svg(title)}</figure>"


def _refusals(results: Results) -> str:
    rows = "".join(
        f"<tr><th>{each.count:,} &times;</th>"
        f"<td>{each.code} {_text(each.reason)}<code>first: {_text(each.example)}</code></td></tr>"
        for each in results.refusals
    )
    return f"<h2>Refused requests</h2><table>{rows}</table>" if rows else ""


def _messages(results: Results) -> str:
    rows = "".join(
        f"<tr><th>{each.time:%Y-%m-%d %H:%M:%S}</th><th>{each.service}</th>"
        f"<td>{'<br>'.join(map(_text, each.text.splitlines()))}</td></tr>"
        for each in results.messages
    )
    is_complete = len(results.messages) == results.message_count
    title = "Messages" if is_complete else f"The first {len(results.messages):,} messages"
    return f"<h2>{title}</h2><table>{rows}</table>" if rows else ""


def _text(text: str) -> str:
    return escape(printable(text))
