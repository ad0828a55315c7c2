"""How answers are printed."""

import io
import json
import os
from types import SimpleNamespace

import pytest
from rich.console import Console
from rich.table import Table
from rich.text import Text

from matchengine.cli.feeds import _shown
from matchengine.cli.main import main
from matchengine.cli.show import console, open_order_line, order_table, show_reports
from matchengine.data.archive import ArchiveProgress
from matchengine.exchange.layout import TRADE
from matchengine.util.printable import json_line
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.feeds import FeedNodes
from matchengine.venue.client.live_books import LiveBook, LiveQueues


def test_a_rejection_shows_the_order_as_it_was_sent(capsys):
    report = pb.Report(exec_type="8", cl_ord_id=17, symbol="ACME", side=pb.SIDE_BUY, reason="PRICE_TOO_PRECISE")
    assert not show_reports([report], as_json=False, sent="buy 3 ACME @ 99.955")
    assert capsys.readouterr().out == "rejected        order 17  buy 3 ACME @ 99.955  PRICE_TOO_PRECISE\n"


def test_an_order_without_a_price_is_shown_without_one(capsys):
    report = pb.Report(exec_type="0", cl_ord_id=4, order_id=3, side=pb.SIDE_SELL, symbol="ACME", leaves_qty="3")
    assert show_reports([report], as_json=False)
    assert capsys.readouterr().out == "new             order 4 (exchange id 3)  sell ACME  leaves 3, cum 0\n"


def test_a_narrow_terminal_shows_whole_numbers():
    out, table = console(), Table("symbol", "position", "cash")
    row = ["BTCUSDT", "-1250.00000001", "123456789.12"]
    table.add_row(*row)
    out.width = 30
    with out.capture() as shown:
        out.print(table)
    cells = [line.split("│")[1:-1] for line in shown.get().splitlines() if line.startswith("│")]
    assert ["".join(map(str.strip, column)) for column in zip(*cells, strict=True)] == row


@pytest.mark.parametrize("kind", [LiveBook, LiveQueues])
def test_a_followed_book_reports_its_sequence(capsys, kind):
    book = kind(None, "ACME")
    book.sequence = 17
    with _shown(json=True) as show:
        show(book, 10)
    assert json.loads(capsys.readouterr().out)["sequence"] == "17"


def test_a_path_that_is_not_utf_8_is_json_as_well():
    progress = ArchiveProgress("trades", "ACME", 3, 17, os.fsdecode(b"caf\xe9/\x1b"))
    assert json_line(progress) == (
        r'{"feed":"trades","name":"ACME","rows":3,"sequence":17,"file":"caf\udce9/\u001b","missing":0,'
        r'"complete_since":0,"lost_file":null}'
    )


def test_a_followed_book_fits_the_terminal(monkeypatch):
    out = Console(file=io.StringIO(), force_terminal=True, width=80, height=24)
    monkeypatch.setattr("matchengine.cli.feeds.console", lambda: out)
    levels = [pb.Level(price=str(price), quantity="1", orders=1) for price in range(100, 110)]
    with _shown(json=False) as show:
        show(SimpleNamespace(symbol="ACME", asks=levels, bids=levels), 10)
    shown = Text.from_ansi(out.file.getvalue()).plain
    assert [shown.count(level.price) for level in levels] == [4] * 9 + [0]  # on both sides, and again at the end


def test_an_order_is_shown_with_its_text(capsys):
    order = pb.OrderResponse(cl_ord_id=2**63, text_id="[/b]:x:")
    show_reports([pb.Report(exec_type="0", cl_ord_id=2**63, text_id=order.text_id)], as_json=False)
    console().print(order_table([order]))
    assert capsys.readouterr().out.count(order.text_id) == 2
    assert order.text_id in open_order_line(order)


@pytest.mark.parametrize(("options", "told"), [([], "may be missing"), (["--json"], '"gap":true')])
def test_a_followed_status_reports_that_phases_are_missing(monkeypatch, capsys, options, told):
    async def statuses(_reader, _symbol):
        for gap in (False, True, False):
            yield pb.InstrumentStatusResponse(gap=gap)

    monkeypatch.setattr(ExchangeReader, "follow_status", statuses)
    assert main(["instrument", "status", "ACME", "--follow", *options]) == 0
    assert capsys.readouterr().out.count(told) == 1


@pytest.mark.parametrize(("price", "shown"), [("", "market, stop 98.00"), ("97.00", "97.00, stop 98.00")])
def test_an_order_that_waits_is_shown_with_its_stop_price(capsys, price, shown):
    order = pb.OrderResponse(found=True, symbol="ACME", price=price, stop_price="98.00")
    assert f"ACME @ {shown}  leaves" in open_order_line(order)
    console().print(order_table([order]))
    assert shown in capsys.readouterr().out


def test_trades_go_on_behind_those_that_are_no_longer_kept(monkeypatch, capsys):
    async def responses(_nodes, _open_stream, _after, **_options):
        yield pb.TradesResponse(sequence=40, gap=True, complete_since=10**18)
        acme = pb.Instrument(instrument=1, symbol="ACME", tick_size="0.01", lot_size="1")
        yield pb.TradesResponse(sequence=43, packed=TRADE.pack(9, 100, 5, 7, 10**18, pb.SIDE_BUY), instrument=acme)

    monkeypatch.setattr(FeedNodes, "stream", responses)
    assert main(["trades", "ACME", "--after", "0"]) == 0
    printed = capsys.readouterr()
    assert "5 @ 1.00" in printed.out
    assert printed.err == (
        "matchengine: trades of ACME up to sequence 40: no longer kept, complete since 2001-09-09T01:46:40Z\n"
    )


@pytest.mark.parametrize(
    ("terms", "words"),
    [
        ({"time_in_force": pb.TIME_IN_FORCE_GTC}, ""),
        ({"time_in_force": pb.TIME_IN_FORCE_AT_THE_CLOSE}, ", at the close"),
        ({"time_in_force": pb.TIME_IN_FORCE_DAY, "expire_time": 10**18, "display_quantity": "2"}, ", showing 2, day"),
        ({"time_in_force": pb.TIME_IN_FORCE_GTD, "expire_time": 10**18}, ", until 2001-09-09 01:46:40.000000"),
        (
            {"stop_price": "8", "trail": "1.50%", "self_trade": pb.SELF_TRADE_DECREMENT, "partner_order_id": 4},
            ", stop 8, trail 1.50%, self trade decrement, or exchange id 4",
        ),
    ],
)
def test_an_open_order_is_shown_with_its_terms(terms, words):
    order = pb.OrderResponse(found=True, side=pb.SIDE_BUY, symbol="ACME", price="9", **terms)
    assert f"ACME @ 9{words}  leaves" in open_order_line(order)
