"""What a recording has ended is gone, and the user's orders stay, on every way of playing it."""

import asyncio
from decimal import Decimal

import pyarrow as pa
import pyarrow.csv
import pytest

from matchengine import BUY, SELL, OrderBook, data
from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.testing import Venue
from matchengine.tools.replay.replay import ReplayOptions, replay

pytestmark = pytest.mark.filterwarnings("error")

HEADER = "ts_recv,ts_event,instrument_id,action,side,price,size,order_id,flags,sequence"
LAST = 128
SNAPSHOT = 32
MONDAY = ("R N 0 0 0, A B 20.0 5 1, A A 20.5 5 2",)
#: Its bid would trade with Monday's ask, and has the id of Monday's bid.
WEDNESDAY = "A B 21.0 3 1, A A 21.5 4 9"
#: Order 1 moves behind the orders 2 and 3.  Then order 2 is filled, and a part of order 3.
SWEEP = (
    "A A 10.0 9 1, A A 10.0 10 2, A A 10.0 10 3",
    "M A 10.0 10 1",
    "F A 10.0 10 2, F A 10.0 4 3, C A 10.0 10 2, C A 10.0 4 3",
)


@pytest.fixture
def read(tmp_path):
    def read(*events, first=1, flags=0):
        lines = [HEADER]
        for number, event in enumerate(events, first):
            rows = event.split(",")
            for place, row in enumerate(rows, 1):
                cells = (number, number, 7, *row.split(), flags | LAST * (place == len(rows)), number)
                lines.append(",".join(map(str, cells)))
        (tmp_path / "mbo.csv").write_text("\n".join(lines))
        return data.order_flow(tmp_path / "mbo.csv")

    return read


def orders_of(book, account=0):
    return [(order.price, order.remaining) for order in book.open_orders(account=account)]


# --- clears ----------------------------------------------------------------------------------


@pytest.mark.parametrize("rules", [{}, {"reports": True}, {"pro_rata": True}, {"phase": "pre-open"}], ids=str)
@pytest.mark.parametrize(("start", "flags"), [("R N 0 0 0,", 0), ("R N 0 0 0,", SNAPSHOT), ("", SNAPSHOT)])
def test_a_clear_or_a_snapshot_ends_the_orders_of_an_earlier_file(read, start, flags, rules):
    book = OrderBook(**rules)
    book.replay(read(*MONDAY))
    table = read(start + WEDNESDAY, first=2, flags=flags)
    played = book.replay(table, levels=1)
    assert table["action"].to_pylist() == ["clear", "new", "new"]
    assert (orders_of(book), len(played.trades["row"]), played.rejections) == ([(21, 3), (21.5, 4)], 0, {})
    assert played.depth["bid_quantity"][:, 0].tolist() == [0, 3, 3]


def test_a_snapshot_within_a_file_ends_its_earlier_orders(tmp_path):
    rows = ["1,1,7,A,B,20.0,5,1,128,1", "1,1,7,A,A,20.5,5,2,128,2", "2,2,7,A,B,21.0,3,1,160,3"]
    (tmp_path / "mbo.csv").write_text("\n".join([HEADER, *rows]))
    book = OrderBook()
    book.replay(data.order_flow(tmp_path / "mbo.csv"))
    assert orders_of(book) == [(21, 3)]


@pytest.mark.parametrize("own", [{"account": 1}, {}, {"cl_ord_id": "mine"}, {"cl_ord_id": 77}], ids=str)
def test_a_clear_leaves_the_users_orders_even_in_the_recordings_account(read, own):
    book = OrderBook()
    before = book.limit(BUY, 1, 10, **own)
    book.replay(read(*MONDAY))
    between = book.limit(SELL, 1, 30, cl_ord_id=78)
    book.replay(read(f"R N 0 0 0, {WEDNESDAY}", first=2))
    assert (book.order(before).remaining, book.order(between).remaining, len(book)) == (1, 1, 4)


def test_a_clear_of_more_orders_than_a_batch_has_reports_each_and_no_taken_one(read):
    book = OrderBook(reports=True)
    book.replay(read(*(f"A A 10.0 1 {number}" for number in range(1, 3001))))
    book.market(BUY, 5, account=1)
    book.take_reports()
    played = book.replay(read("R N 0 0 0", first=4000))
    assert (len(book), len(book.take_reports()), played.rejections) == (0, 2995, {})


def test_a_clear_in_another_table_cancels_its_accounts_orders():
    book = OrderBook()
    book.replay(side=BUY, quantity=1, price=[10, 11, None], action=["limit", "limit", "clear"], account=[1, 2, 2])
    assert (orders_of(book, 1), len(book)) == ([(10, 1)], 1)


def test_a_clear_keeps_the_ids_of_a_data_frame_exact(read):
    pytest.importorskip("pandas")
    table = read(*MONDAY, "F A 20.5 1 2, C A 20.5 1 2")
    assert table.to_pandas()["cl_ord_id"].tolist() == table["cl_ord_id"].to_pylist()


def test_a_saved_table_keeps_its_clears(read, tmp_path):
    days = pa.concat_tables([read(*MONDAY), read(f"R N 0 0 0, {WEDNESDAY}", first=2)])
    pa.csv.write_csv(days, tmp_path / "days.csv")
    book = OrderBook()
    book.replay(data.order_flow(tmp_path / "days.csv"))
    assert orders_of(book) == [(21, 3), (21.5, 4)]
    result = replay(ReplayOptions(tmp_path / "days.csv", "csv", nodes=0), asyncio.run)
    assert (result.trades, result.rejections) == (0, {})


# --- a running exchange ----------------------------------------------------------------------


@pytest.fixture(scope="module")
def address():
    with Venue("[venue]") as venue:
        yield venue.address


@pytest.fixture
def market(address):
    """A client for the account 2, and a new symbol."""
    with ExchangeClient(address, account=2) as client, ExchangeReader(address) as reader:
        symbol = f"S{len(reader.instruments().instruments)}"
        client.add_instrument(symbol, "0.01", "1")
        yield client, symbol
        for account in (2, 7):
            client.cancel_all(account=account)


def sent(address, table, symbol, **options):
    with ExchangeClient(address, **options) as client:
        return data.send_orders(client, table, symbol, account=7)


def open_at(address):
    with ExchangeReader(address, account=7) as reader:
        return {each.text_id or each.cl_ord_id - 1: Decimal(each.leaves_qty) for each in reader.open_orders()}


@pytest.mark.ci
@pytest.mark.parametrize("options", [{}, {"brief": True}, {"full": True}], ids=str)
@pytest.mark.parametrize("cut", [0, 4])
def test_sent_orders_lose_the_fills_that_a_user_gets(read, address, market, cut, options):
    user, symbol = market
    table = read(*SWEEP)
    sent(address, table[:cut], symbol, **options)
    user.new_order(symbol, SELL, 12, 9, cl_ord_id=1)
    reports = sent(address, table[cut:], symbol, **options)
    assert open_at(address) == {3: 6, 1: 10}
    assert "9" not in reports["exec_type"].to_pylist()


@pytest.mark.ci
def test_a_sent_recording_alone_has_only_the_reports_of_its_rows(read, address, market):
    _, symbol = market
    assert sent(address, read(*SWEEP), symbol)["exec_type"].to_pylist() == [*"000", "5", *"0FF", *"0FF"]


@pytest.mark.ci
def test_a_sent_order_does_not_get_back_what_a_user_took(read, address, market):
    user, symbol = market
    table = read("A A 10.0 10 1", "F A 10.0 4 1, C A 10.0 4 1")
    user.new_order(symbol, BUY, 3, 10, cl_ord_id=1)
    sent(address, table, symbol)
    assert open_at(address) == {1: 3}


@pytest.mark.ci
def test_a_sent_clear_is_refused_while_orders_may_be_the_users(read, address, market):
    user, symbol = market
    data.send_orders(user, read(*MONDAY), symbol, account=7)
    user.new_order(symbol, BUY, 1, 5, cl_ord_id=101, account=7)
    before = open_at(address)
    with pytest.raises(ValueError, match=r"account 7 .* may be your own \(1 in all\)"):
        data.send_orders(user, read(f"R N 0 0 0, {WEDNESDAY}", first=2), symbol, account=7)
    assert open_at(address) == before


@pytest.mark.ci
def test_a_sent_clear_ends_the_orders_that_its_client_has_sent(read, address, market):
    user, symbol = market
    data.send_orders(user, read(*MONDAY), symbol, account=7)
    user.new_order(symbol, BUY, 1, 5, cl_ord_id="mine", account=7)
    reports = data.send_orders(user, read(f"R N 0 0 0, {WEDNESDAY}", first=2), symbol, account=7)
    assert (open_at(address), reports["exec_type"].to_pylist()) == ({"mine": 1, 1: 3, 9: 4}, [*"4400"])
