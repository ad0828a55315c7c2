"""The report of a backtest as one HTML file, which loads nothing.

Rules of this file.  The bot's texts are escaped, and the browser executes only the one script whose hash the page has.
"""

import base64
import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from importlib.resources import files
from typing import Final

from matchengine.bot_testing.backtest import report as words
from matchengine.bot_testing.backtest.chart_data import chart_data
from matchengine.bot_testing.backtest.doubts import Doubt
from matchengine.bot_testing.backtest.report import Report, Table
from matchengine.bot_testing.backtest.results import Results
from matchengine.util.printable import printable
from matchengine.util.times import as_ms

_OWN_FILES: Final = files("matchengine.bot_testing.backtest") / "page"
_UPLOT: Final = files("matchengine.gateways.web.desk") / "page" / "uplot"
#: The CSV file has all of them.
_MAX_TRADES: Final = 1000
_EQUITY_LEGEND: Final = {"equity": "━ the bot", "market": "━ buy and hold", "drawdown": "░ largest drawdown"}
_PRICE_LEGEND: Final = {
    "market": "━ close, low and high",
    "buy": "▲ buy",
    "sell": "▼ sell",
    "liquidation": "◆ liquidation",
}
_BUTTONS: Final = {
    "in": "Zoom in",
    "out": "Zoom out",
    "all": "All",
    "previous": "Previous fill",
    "next": "Next fill",
}


def as_html(report: Report) -> str:
    """The page, to be saved as UTF-8 with its own line ends."""
    results = report.results
    title = _text(f"Backtest: {', '.join(results.prices)}")
    uplot = (_UPLOT / "uPlot.esm.js").read_text(encoding="utf-8")
    own_script = (_OWN_FILES / "report.js").read_text(encoding="utf-8")
    # In a block of its own, because uPlot has names at the top level of its module.
    script = f"{uplot}\n{{\n{own_script}}}\n"
    script_hash = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{script_hash}'"
    style = "".join(file.read_text(encoding="utf-8") for file in (_UPLOT / "uPlot.min.css", _OWN_FILES / "report.css"))
    data = json.dumps(chart_data(results), separators=(",", ":"))
    parts = [
        '<!doctype html>\n<html lang="en">\n<meta charset="utf-8">',
        '<meta name="viewport" content="width=device-width, initial-scale=1">',
        f'<meta http-equiv="Content-Security-Policy" content="{policy}">',
        f"<style>{style}</style>",
        f"<title>{title}</title>",
        f"<h1>{title}</h1>",
        f"<p>{_text(words.period(results))}</p>",
        _rows(words.outcome(results), "outcome"),
        _doubts(report.doubts),
        _rows(words.figures(results), "figures"),
        *(f"<p><strong>{_text(each)}</strong></p>" for each in words.warnings(results)),
        *(f"<code>{_text(call)}</code>" for first in results.deaths[:1] for call in first.traceback),
        _figure(f"Equity in {results.currency}", _EQUITY_LEGEND, "equity", ("in", "out", "all")),
        *(_figure(name, _PRICE_LEGEND, "prices", [*_BUTTONS]) for name in results.prices),
        _closed_trades(results),
        *(_table(table) for table in words.parts(results)),
        _refusals(results),
        _messages(results),
        "<h2>Inputs</h2>",
        _rows(words.inputs(report.inputs), "inputs"),
        f"<p>{words.MODEL_LIMITS}</p>",
        f'<script type="application/json" id="data">{data}</script>',
        f'<script type="module">{script}</script>',
        "</html>\n",
    ]
    return "\n".join(parts)


def _rows(rows: Mapping[str, str], kind: str) -> str:
    items = "\n".join(f"<div><dt>{_text(label)}</dt><dd>{_text(text)}</dd></div>" for label, text in rows.items())
    return f'<dl class="{kind}">\n{items}\n</dl>'


def _doubts(doubts: Sequence[Doubt]) -> str:
    items = "\n".join(f"<li>{_text(each.text)} <em>{_text(each.remedy)}</em></li>" for each in doubts)
    return f'<section class="doubts"><h2>{words.DOUBTS_TITLE}</h2><ul>\n{items}\n</ul></section>' if doubts else ""


def _figure(title: str, legend: Mapping[str, str], kind: str, actions: Sequence[str]) -> str:
    keys = " ".join(f'<span class="{name}">{text}</span>' for name, text in legend.items())
    buttons = "".join(f'<button data-action="{action}">{_BUTTONS[action]}</button>' for action in actions)
    return (
        f'<h2>{_text(title)}</h2><figure data-chart="{kind}"><figcaption>{keys}</figcaption>'
        f'<div class="plot" role="img" aria-label="{_text(title)}"></div>'
        f'<div class="controls">{buttons}<output>Drag over the chart to zoom.</output></div></figure>'
    )


def _closed_trades(results: Results) -> str:
    """A click on a row shows its trade in the charts."""
    positions = {name: position for position, name in enumerate(results.prices)}
    places = [
        f' tabindex="0" data-market="{positions[each.market]}" data-from="{as_ms(each.opened)}" '
        f'data-to="{as_ms(each.closed or results.ended)}"'
        for each in results.closed_trades[-_MAX_TRADES:]
    ]
    return _table(words.closed_trades(results, _MAX_TRADES), places)


def _table(table: Table, row_attributes: Sequence[str] = ()) -> str:
    def cells(tag: str, texts: Sequence[str]) -> Iterator[str]:
        for at, text in enumerate(texts):
            kind = "" if at < table.text_columns else ' class="number"'
            yield f"<{tag}{kind}>{_text(text)}</{tag}>"

    if not table.rows:
        return ""
    attributes = row_attributes or [""] * len(table.rows)
    rows = "\n".join(
        f"<tr{own}>{''.join(cells('td', row))}</tr>" for row, own in zip(table.rows, attributes, strict=True)
    )
    header = "".join(cells("th", table.header))
    return f'<h2>{table.title}</h2><div class="scroll"><table><thead><tr>{header}</tr></thead>\n{rows}</table></div>'


def _refusals(results: Results) -> str:
    rows = "".join(
        f"<tr><th>{each.count:,} &times;</th>"
        f"<td>{each.code} {_text(each.reason)}<code>first: {_text(each.example)}</code></td></tr>"
        for each in results.refusals
    )
    return f'<h2>Refused requests</h2><table class="texts">{rows}</table>' if rows else ""


def _messages(results: Results) -> str:
    rows = "".join(
        f"<tr><th>{each.time:%Y-%m-%d %H:%M:%S}<br>{each.service}</th>"
        f"<td>{'<br>'.join(map(_text, each.text.splitlines()))}</td></tr>"
        for each in results.messages
    )
    is_complete = len(results.messages) == results.message_count
    title = "Messages" if is_complete else f"The first {len(results.messages):,} messages"
    return f'<h2>{title}</h2><table class="texts">{rows}</table>' if rows else ""


def _text(text: str) -> str:
    return escape(printable(text))
