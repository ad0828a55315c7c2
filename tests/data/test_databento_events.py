"""Databento's events, crossed books, incomplete files, and files that are not CSV."""

import gzip
import io
import re

import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet
import pytest

from matchengine import BUY, OrderBook, data
from matchengine.readers.recordings.flash import load_flash
from matchengine.readers.recordings.lobster import load_lobster
from matchengine.readers.recordings.order_file import read_one_flow

pytestmark = pytest.mark.filterwarnings("error")

HEADER = "ts_recv,ts_event,instrument_id,action,side,price,size,order_id,sequence,flags"
LAST = 128
SNAPSHOT = 32
GAP = 4
BOOK = ("A B 10.0 5 1", "A A 10.5 1 2", "A A 11.0 9 3")


def line(row, time, sequence, flags, event_time=None):
    return ",".join(map(str, (time, event_time or time, 7, *row.split(), sequence, flags)))


def lines(*events, last=LAST):
    """The events at the times 100, 200 and so on.  Each row comes in a packet of its own."""
    found = []
    for number, event in enumerate(events, 1):
        rows = event.split(",")
        for place, row in enumerate(rows, 1 - len(rows)):
            time = 100 * number + place
            found.append(line(row, time, time, 0 if place else last, 100 * number))
    return found


@pytest.fixture
def read(tmp_path):
    def read(rows, header=HEADER, **options):
        (tmp_path / "mbo.csv").write_text("\n".join([header, *rows]))
        return data.order_flow(tmp_path / "mbo.csv", **options)

    return read


def quotes(replay):
    books = replay.depth_by_message()
    names = ("bid_price", "bid_quantity", "ask_price", "ask_quantity")
    return [*zip(books["message"], *(books[name][:, 0] for name in names), strict=True)]


def trades(replay):
    return [*zip(*(replay.trades[name] for name in ("time", "price", "quantity")), strict=True)]


# --- events ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("event", "makers"),
    [
        ("T B 10.5 2 0,F A 10.5 1 4,F A 10.5 1 2,C A 10.5 1 4,C A 10.5 1 2", [2, 4]),
        ("T B 10.5 1 0,F A 10.5 1 4,C A 10.5 1 4,C A 10.5 1 2", [4]),
        ("T B 10.5 1 1,F B 10.5 1 1,F A 10.5 1 2,M B 10.0 4 1,C A 10.5 1 2", [2]),
    ],
    ids=["out of turn", "behind a later cancel", "with the incoming order's own fill"],
)
def test_the_fills_of_an_event_are_explained_in_any_order(read, event, makers):
    replay = OrderBook().replay(read(lines(*BOOK, "A A 10.5 1 4", event)))
    assert ([each - 1 for each in replay.trades["maker_cl_ord_id"]], replay.unexplained) == (makers, 0)


REST_FIRST = (*BOOK, "T B 10.5 1 4, F A 10.5 1 2, A B 10.5 2 4, C A 10.5 1 2", "F A 11.0 4 3, M A 11.0 5 3")


@pytest.mark.parametrize("flags", ["given", "never last", "no column"])
def test_a_rest_that_is_added_before_its_makers_leave_costs_nothing(read, flags):
    rows = lines(*REST_FIRST, last=LAST if flags == "given" else 0)
    if flags == "no column":
        table = read([row.removesuffix(",0") for row in rows], HEADER.removesuffix(",flags"))
    else:
        table = read(rows)
    day = OrderBook().replay(table, levels=1)
    assert (trades(day), day.unexplained, day.rejections) == ([(400, 10.5, 1), (500, 11, 4)], 0, {})
    assert quotes(day)[2:] == [(300, 10, 5, 10.5, 1), (400, 10.5, 2, 11, 9), (500, 10.5, 2, 11, 5)]


def test_a_row_that_changes_no_order_ends_an_event(read):
    table = read(lines(*BOOK, "C A 10.5 1 2, A A 10.6 1 4, N N 0 0 0", "C B 10.0 1 1"))
    assert table["message"].to_pylist()[3:] == table["time"].to_pylist()[3:] == [400, 400, 500]


def test_the_numbered_messages_of_one_packet_keep_their_books(read):
    table = read([line(BOOK[0], 1, 7, 0), line(BOOK[1], 1, 8, LAST)])
    assert table["message"].to_pylist() == [7, 8]


def test_a_held_order_keeps_its_place_in_the_queue(read):
    book = OrderBook()
    book.replay(read(lines(*BOOK, "M B 10.5 5 1, A B 10.5 2 4, C B 10.5 1 1, C A 10.5 1 2, A B 10.5 3 5")))
    assert [(order.cl_ord_id - 1, order.remaining) for order in book.orders_at(BUY, 10.5)] == [(1, 4), (4, 2), (5, 3)]


def test_a_clear_removes_held_orders(read):
    book = OrderBook()
    book.replay(read(lines(*BOOK, "A B 12.0 1 4", "R N 0 0 0")))
    assert (book.best_bid, book.best_ask) == (None, None)


@pytest.mark.parametrize(
    ("fills", "opening", "unexplained"),
    [("F N 10.5 1 2, F N 10.5 1 4", [], 2), ("F A 10.5 1 2, F B 10.5 1 4", [(500, 10.5, 1)], 1)],
)
def test_an_auction_costs_only_its_own_fills(read, fills, opening, unexplained):
    events = (*BOOK, "A B 10.5 3 4", f"{fills}, C A 10.5 1 2, C B 10.5 1 4", "F B 10.5 2 4, C B 10.5 2 4")
    day = OrderBook().replay(read(lines(*events)), levels=1)
    assert (trades(day), day.unexplained, day.rejections) == ([*opening, (600, 10.5, 2)], unexplained, {})
    assert quotes(day)[3:] == [(500, 10.5, 2, 11, 9), (600, 10, 5, 11, 9)]


@pytest.mark.parametrize(
    ("event", "wanted", "unexplained"),
    [
        ("T N 10.5 1 0, F N 10.5 1 2, C A 10.5 1 2", [(10.5, 1)], 0),
        ("T N 10.0 2 0, F N 10.0 2 1, M B 10.0 3 1", [(10, 2)], 0),
        ("T N 11.0 5 0, F N 11.0 4 3, F N 10.5 1 2, M A 11.0 5 3, C A 10.5 1 2", [(10.5, 1), (11, 4)], 0),
        ("T N 10.5 1 0, F N 10.5 1 2, F B 10.0 5 1, C A 10.5 1 2, C B 10.0 5 1", [(10, 5), (10.5, 1)], 0),
        ("T B 10.5 1 1, F N 10.5 1 1, F A 10.5 1 2, M B 10.0 4 1, C A 10.5 1 2", [(10.5, 1)], 0),
        ("A A 10.2 1 4, F N 10.2 1 4, C A 10.2 1 4", [(10.2, 1)], 0),
        ("F N 11.0 1 3, M A 11.0 8 3", [], 1),
        ("F N 10.45 1 2, C A 10.5 1 2", [], 1),
        ("F N 10.5 0 2, C A 10.5 1 2", [], 1),
    ],
    ids=["ask", "bid", "sweep", "both sides", "incoming", "just added", "out of turn", "another price", "no size"],
)
def test_a_fill_without_a_side_is_a_trade(read, event, wanted, unexplained):
    day = OrderBook().replay(read(lines(*BOOK, event)))
    assert ([trade[1:] for trade in trades(day)], day.unexplained, day.rejections) == (wanted, unexplained, {})


@pytest.mark.parametrize(("flags", "last"), [(SNAPSHOT, LAST), (SNAPSHOT, 0), (0, 0)])
def test_a_snapshot_is_one_message(read, flags, last):
    snapshot = [line(BOOK[0], 50, 8, flags, 8), line(BOOK[2], 50, 5, flags, 5), line(BOOK[1], 50, 6, flags | last, 6)]
    table = read([*snapshot, *lines("C B 10.0 1 1", last=LAST if flags else 0)])
    assert quotes(OrderBook().replay(table, levels=1)) == [(6, 10, 5, 10.5, 1), (100, 10, 4, 10.5, 1)]


@pytest.mark.parametrize("reports", [False, True])
def test_a_replay_in_the_pre_open_keeps_the_books(read, reports):
    table = read(lines(*REST_FIRST))
    rows = OrderBook().replay(table, until=0).rest
    replay = OrderBook(phase="pre-open", reports=reports).replay(rows, levels=1)
    assert (trades(replay), replay.rejections) == ([], {})
    day = OrderBook().replay(rows, levels=1)
    assert (quotes(replay)[1:], len(trades(day))) == (quotes(day)[1:], 2)


def test_an_execution_in_the_pre_open_spares_the_users_order(read):
    book = OrderBook(phase="pre-open")
    book.limit("sell", 7, 11, account=1)
    book.replay(read(lines(*REST_FIRST)))
    assert [order.remaining for order in book.orders_at("sell", 11)] == [7, 5]


# --- incomplete files ------------------------------------------------------------------------

UNKNOWN = "changes order 8, which the file has not added, .*; request the data from midnight UTC"


@pytest.mark.parametrize(
    ("rows", "complaint", "bids"),
    [
        (lines(*BOOK, "C B 9.0 1 8", "C B 9.0 1 9"), f"line 5: action C {UNKNOWN}", 1),
        (lines(*BOOK, "M B 9.0 1 8"), f"line 5: action M {UNKNOWN}", 2),
        (lines(*BOOK, "F B 10.2 1 8, C B 10.2 1 8"), f"line 6: action C {UNKNOWN}", 1),
        ([*lines(*BOOK), line("T N 10.0 1 0", 900, 900, LAST | GAP)], "line 5: flags 132 have F_MAYBE_BAD_BOOK", 1),
    ],
    ids=["cancel", "modify", "execution", "gap"],
)
def test_an_incomplete_file_is_refused_unless_a_partial_book_will_do(read, rows, complaint, bids):
    with pytest.raises(ValueError, match=f"mbo.csv: {complaint}.*, or pass partial_book=True"):
        read(rows)
    book = OrderBook()
    book.replay(read(rows, partial_book=True))
    assert len(book.depth().bids) == bids


def test_the_fills_of_hidden_and_incoming_orders_are_no_omission(read):
    assert len(read(lines(*BOOK, "F A 10.2 1 8, F B 10.2 1 9, A B 10.2 1 9"))) == 4


# --- files that are not CSV ------------------------------------------------------------------


def parquet():
    content = io.BytesIO()
    pa.parquet.write_table(pa.csv.read_csv(io.BytesIO("\n".join([HEADER, *lines(*BOOK)]).encode())), content)
    return content.getvalue()


DBN = b"DBN\x03\xc6\0\0\0" + b"GLBX.MDP3".ljust(198, b"\0")
BINARY = {
    "dbn": (DBN, r"only Python's data\.order_flow"),
    "dbn.zst": (pa.compress(DBN, "zstd", asbytes=True), r"only Python's data\.order_flow"),
    "dbn.zst.gz": (gzip.compress(pa.compress(DBN, "zstd", asbytes=True)), "is compressed again; unpack it"),
    "parquet": (parquet(), "is a Parquet file"),
}


@pytest.mark.parametrize("load", [read_one_flow, load_flash, load_lobster])
@pytest.mark.parametrize("form", BINARY)
def test_a_binary_file_is_known_by_its_content(tmp_path, form, load):
    content, advice = BINARY[form]
    (tmp_path / "messages.csv").write_bytes(content)
    with pytest.raises(ValueError, match=advice):
        load(tmp_path / "messages.csv")


def test_the_advice_for_parquet_can_be_followed(read, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "day").write_bytes(parquet())
    with pytest.raises(ValueError, match="as in ") as caught:
        data.order_flow("day")
    exec(re.sub(".*as in ", "", str(caught.value)), {})
    assert data.order_flow("table.csv").equals(read(lines(*BOOK)))
