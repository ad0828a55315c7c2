"""Feeds of market data, read by ``order_flow`` and replayed in an order book."""

import gzip
from decimal import Decimal

import pyarrow as pa
import pytest
from pyarrow import csv

from matchengine import OrderBook, data

# --- LOBSTER ---------------------------------------------------------------------------------

NAME = "ABC_2012-06-21_34200000_57600000_{}_1.csv"
#: Each message, and the best ask and bid after it.
DAY = [
    ("34200.000000001,1,5,10,100100,-1", "100100,10,-9999999999,0"),
    ("34201,1,6,10,100100,-1", "100100,20,-9999999999,0"),
    ("34202,1,7,10,100100,-1", "100100,30,-9999999999,0"),
    ("34203,4,7,4,100100,-1", "100100,26,-9999999999,0"),  # out of turn
    ("34204,5,0,1,100050,-1", "100100,26,-9999999999,0"),  # hidden
    ("34205.5,4,5,10,100100,-1", "100100,16,-9999999999,0"),
    ("34205.5,4,6,3,100100,-1", "100100,13,-9999999999,0"),
]


def lobster(directory, day=DAY, name=NAME):
    for kind, lines in zip(("message", "orderbook"), zip(*day, strict=True), strict=True):
        (directory / name.format(kind)).write_text("\n".join(lines))
    return directory


def fills(replay):
    """The recorded id of the maker, the price and the quantity of each trade."""
    trades = replay.trades
    return [*zip(trades["maker_cl_ord_id"] - 1, trades["price"], trades["quantity"], strict=True)]


def test_a_day_keeps_its_times_messages_and_unexplained_executions(tmp_path):
    table = data.order_flow(lobster(tmp_path))
    assert table["time"].to_pylist() == [
        *[34200 * 10**9 + 1] * 2,
        *(each * 10**8 for each in (342010, 342020, 342030, 342055)),
    ]
    assert table["message"].to_pylist() == [1, 1, 2, 3, 4, 7]
    assert table["unexplained"].to_pylist() == [0, 0, 0, 0, 1, 0]
    replay = OrderBook().replay(table, levels=1)
    assert fills(replay) == [(5, 10.01, 10), (6, 10.01, 3)]
    assert replay.depth["ask_quantity"][:, 0].tolist() == [0, 10, 20, 30, 26, 13]


def test_an_order_that_is_passed_and_never_named_again_was_not_there(tmp_path):
    """Order 5 sinks out of sight, where order 6 takes its place."""
    day = [
        ("1,1,5,10,100100,-1", "100100,10,-9999999999,0"),
        ("2,1,7,1,100000,-1", "100000,1,-9999999999,0"),
        ("3,3,7,1,100000,-1", "100100,10,-9999999999,0"),
        ("4,4,6,4,100100,-1", "100100,6,-9999999999,0"),
    ]
    replay = OrderBook().replay(data.order_flow(lobster(tmp_path, day)), levels=1)
    assert (fills(replay), replay.unexplained) == ([(6, 10.01, 4)], 0)
    assert replay.depth_by_message()["ask_quantity"][:, 0].tolist() == [10, 1, 10, 6]


def test_times_never_decrease(tmp_path):
    day = [DAY[0], (DAY[1][0].replace("34201", "34100"), DAY[1][1])]
    assert data.order_flow(lobster(tmp_path, day))["time"].to_pylist() == [34200 * 10**9 + 1] * 3


@pytest.mark.parametrize("kind", ["message", "orderbook"])
def test_either_file_names_its_day_among_others(tmp_path, kind):
    wanted = data.order_flow(lobster(tmp_path))
    lobster(tmp_path, DAY[:2], NAME.replace("06-21", "06-22"))
    assert data.order_flow(tmp_path / NAME.format(kind)).equals(wanted)


def test_only_one_file_of_a_day_may_be_compressed(tmp_path):
    wanted = data.order_flow(lobster(tmp_path))
    books = tmp_path / NAME.format("orderbook")
    books.with_suffix(".csv.gz").write_bytes(gzip.compress(books.read_bytes()))
    books.unlink()
    assert data.order_flow(tmp_path / NAME.format("message")).equals(wanted)


def test_messages_without_their_books_are_refused(tmp_path):
    (lobster(tmp_path) / NAME.format("orderbook")).unlink()
    with pytest.raises(ValueError, match=f"{NAME.format('orderbook')} beside it; a day needs both files"):
        data.order_flow(tmp_path / NAME.format("message"))


def test_a_table_of_orders_may_look_like_a_recording(tmp_path):
    (tmp_path / "messages.csv").write_text("action,cl_ord_id,side,price,quantity,ts_event\nnew,1,buy,1,1,\n")
    assert data.order_flow(tmp_path / "messages.csv")["cl_ord_id"].to_pylist() == [1]


@pytest.mark.parametrize(("time", "times"), [("2.5", [10**9, 25 * 10**8]), ("09:30", None), ("", None)])
def test_a_rearranged_day_has_times_if_all_are_seconds(tmp_path, time, times):
    (tmp_path / "commands.csv").write_text(
        f"seq,time,command,order_id,side,price,qty,origin\n3,1,NEW,1,B,5,5,data\n8,{time},CANCEL,1,B,5,5,unmatched\n"
    )
    (tmp_path / "trades.csv").write_text("seq,taker_id,maker_id,price,qty\n")
    (tmp_path / "book.csv").write_text("seq,ask_price_1,ask_qty_1,bid_price_1,bid_qty_1\n")
    columns = data.order_flow(tmp_path).to_pydict()
    assert (columns.get("time"), columns["message"], columns["unexplained"]) == (times, [3, 8], [0, 1])


# --- Databento -------------------------------------------------------------------------------

HEADER = "ts_recv,ts_event,rtype,publisher_id,instrument_id,action,side,price,size,order_id,flags,sequence,symbol"
START_NS = 1_752_739_200 * 10**9
#: Two asks at one price, and a bid.
BOOK = ("R N - 0 0", "A A 10.5 10 1", "A A 10.5 10 2", "A B 10.25 10 3")


def mbo(*messages, is_raw=False):
    """A message has rows of action, side, price, size and id, with commas between them."""
    lines = [HEADER]
    for sequence, message in enumerate(messages):
        time = START_NS + sequence if is_raw else f"2025-07-17T08:00:00.{sequence:09}Z"
        for row in message.split(","):
            action, side, price, size, order_id = row.split()
            if price == "-":
                price = 2**63 - 1 if is_raw else ""
            else:
                price = int(Decimal(price).scaleb(9)) if is_raw else f"{Decimal(price):.9f}"
            lines.append(f"{time},{time},160,2,1108,{action},{side},{price},{size},{order_id},130,{sequence},ABC")
    return "\n".join(lines) + "\n"


@pytest.fixture
def read(tmp_path):
    def read(content, **options):
        (tmp_path / "mbo.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
        return data.order_flow(tmp_path / "mbo.csv", **options)

    return read


def asks(book):
    """The recorded id, the price and the quantity of each ask, in the order of their priority."""
    orders = [order for level in book.depth().asks for order in book.orders_at("sell", level.price)]
    return [(order.cl_ord_id - 1, order.price, order.remaining) for order in orders]


FIRST = (1, 10.5, 10)
SECOND = (2, 10.5, 10)
#: A message after ``BOOK``; and then the asks, the fills and the number of unexplained executions.
RULES = {
    "a cancel of a part": ("C A 10.5 4 1", [(1, 10.5, 6), SECOND], [], 0),
    "a cancel": ("C A 10.5 10 1", [SECOND], [], 0),
    "a cancel of an unknown order": ("C A 10.5 4 9", [FIRST, SECOND], [], 0),
    "a smaller size keeps its place": ("M A 10.5 4 1", [(1, 10.5, 4), SECOND], [], 0),
    "the same size keeps its place": ("M A 10.5 10 1", [FIRST, SECOND], [], 0),
    "a larger size loses its place": ("M A 10.5 11 1", [SECOND, (1, 10.5, 11)], [], 0),
    "another price": ("M A 10.75 4 1", [SECOND, (1, 10.75, 4)], [], 0),
    "another side": ("M B 10.25 4 1", [SECOND], [], 0),
    "the size 0": ("M A 10.5 0 1", [SECOND], [], 0),
    "a modify of an unknown order": ("M A 10.5 4 9", [FIRST, SECOND, (9, 10.5, 4)], [], 0),
    "a clear": ("R N - 0 0, A A 11 1 1", [(1, 11, 1)], [], 0),
    "rows without effect": ("T N 10.4 5 0, N N - 0 0, F A 10.4 5 9, F N 10.4 5 0", [FIRST, SECOND], [], 0),
    "an execution": ("T B 10.5 4 0, F A 10.5 4 1, C A 10.5 4 1", [(1, 10.5, 6), SECOND], [(1, 10.5, 4)], 0),
    "a sweep": ("F A 10.5 10 1, F A 10.5 3 2, C A 10.5 10 1, M A 10.5 7 2", [(2, 10.5, 7)], [FIRST, (2, 10.5, 3)], 0),
    "two fills and one modify": (
        "F A 10.5 4 1, F A 10.5 3 1, M A 10.5 3 1",
        [(1, 10.5, 3), SECOND],
        [(1, 10.5, 4), (1, 10.5, 3)],
        0,
    ),
    "an execution and a cancel": ("F A 10.5 4 1, C A 10.5 10 1", [SECOND], [(1, 10.5, 4)], 0),
    "an iceberg is refilled": ("F A 10.5 10 1, M A 10.5 10 1", [SECOND, FIRST], [FIRST], 0),
    "an order older than the file": ("F A 10.4 4 9, C A 10.4 4 9", [FIRST, SECOND], [(9, 10.4, 4)], 0),
    "a fill of an incoming order": ("F A 10.25 4 9, A A 11 5 9, C A 11 5 9", [FIRST, SECOND], [], 0),
    "out of turn": ("F A 10.5 4 2, C A 10.5 4 2", [FIRST, (2, 10.5, 6)], [], 1),
    "at another price": ("F A 10.6 4 1, C A 10.5 4 1", [(1, 10.5, 6), SECOND], [], 1),
    "more than is shown": ("F A 10.5 12 1, F A 10.5 1 1, C A 10.5 10 1", [SECOND], [], 2),
    "a fill that leaves the book as it is": ("F A 10.5 4 1", [FIRST, SECOND], [], 1),
}


@pytest.mark.parametrize("rule", RULES)
def test_an_action_changes_the_book_as_it_does_databentos(read, rule):
    message, *wanted = RULES[rule]
    book = OrderBook(floats=True)
    replay = book.replay(read(mbo(*BOOK, message), partial_book=True))
    assert [asks(book), fills(replay), replay.unexplained] == wanted
    assert not replay.rejections


def test_a_later_cancel_is_not_the_execution_of_an_earlier_fill(read):
    replay = OrderBook().replay(read(mbo(*BOOK, "F A 10.5 4 1", "C A 10.5 4 1")))
    assert (fills(replay), replay.unexplained) == ([], 1)


FLOW = (*BOOK, "F A 10.5 4 2, C A 10.5 4 2", "F A 10.5 4 1, C A 10.5 4 1", "M B 10 5 3")


def test_rows_have_their_times_and_sequences(read):
    table = read(mbo(*FLOW))
    assert table["message"].to_pylist() == [0, 1, 2, 3, 4, 5, 6]
    assert table["time"].to_pylist() == [START_NS + each for each in range(7)]
    assert table["price"].type == pa.decimal128(38, 2)


SAVED = {
    "raw": mbo(*FLOW, is_raw=True),
    "by pandas": mbo(*FLOW).replace("T08", " 08").replace("Z", "+00:00").replace("0000000,", ","),
    "in another time zone": mbo(*FLOW).replace("T08", "T04").replace("Z", "-04:00"),
    "with a byte order mark and CRLF": mbo(*FLOW).replace("\n", "\r\n").encode("utf-8-sig"),
    "UTF-16 with tabs": mbo(*FLOW).replace(",", "\t").encode("utf-16"),
    "gzip": gzip.compress(mbo(*FLOW).encode(), mtime=0),
    "Zstandard": pa.compress(mbo(*FLOW).encode(), "zstd", asbytes=True),
}


@pytest.mark.parametrize("form", SAVED)
def test_each_form_of_the_file_gives_the_same_table(read, form):
    assert read(SAVED[form]).equals(read(mbo(*FLOW)))


def test_a_file_without_orders_gives_an_empty_table(read):
    assert len(read(mbo("N N - 0 0"))) == len(read(HEADER)) == 0


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (mbo(*BOOK).replace("1108,A,B", "7,A,B"), "instrument_id= among 1108 ('ABC', 3 rows), 7 ('ABC', 1 row)"),
        (mbo(*BOOK).replace("2,1108,A,B", "3,1108,A,B"), "line 5: instrument_id 1108 of publisher_id 3 follows"),
        (mbo(*BOOK).replace(",160,", ",10,"), "line 2: rtype '10' is not 160; only the schema mbo"),
        (mbo(*BOOK).replace(",130,", ",192,"), "line 3: flags 192 mark a price level"),
        (mbo(*BOOK).replace("order_id", "depth"), "line 1: there is no column order_id"),
        (mbo(*BOOK).replace("2025-07-17T08:", ""), "line 2: ts_recv '00:00.000000000Z' is not a time such as"),
        (mbo(*BOOK).replace("2025-", "1925-"), "is not a time from 1970 to 2262"),
        (mbo("X A 1 1 1"), "line 2: action 'X' is not one of A, C, M, R, T, F, N"),
        (mbo("A N 1 1 1"), "line 2: action A needs a price, and the side A or B"),
        (mbo("M A - 1 1", is_raw=True), "line 2: action M needs a price"),
        (mbo("A A 1 0 1"), "line 2: action A needs a size above 0"),
        (mbo("A A -1 1 1"), "line 2: price -1.000000000 is not above 0; add an offset"),
        (mbo(*BOOK, "A A 11 1 1"), "line 6: order 1 is added, but is open already"),
        (mbo("A A 21000 1 1").replace(".000000000,", ","), "price 21000 may be whole or count billionths"),
        (mbo("A A 10000000000.000000001 1 1"), "does not fit 64 bits"),
    ],
    ids=lambda text: text[-30:],
)
def test_a_wrong_file_is_named_with_its_fault(read, text, complaint):
    with pytest.raises(ValueError, match=r"mbo\.csv: ") as caught:
        read(text)
    assert complaint in str(caught.value)


# --- the table elsewhere ---------------------------------------------------------------------


@pytest.mark.filterwarnings("error")
def test_a_saved_table_is_read_again_with_all_its_columns(read, tmp_path):
    table = read(mbo(*FLOW))
    csv.write_csv(table, tmp_path / "again.csv")
    assert data.order_flow(tmp_path / "again.csv").equals(table)
