"""Once own orders have left a replayed recording, the book is the recorded one, apart from what they took."""

import copy
import pickle
import random
from collections import Counter

import numpy as np
import pyarrow as pa
import pytest

from matchengine import BUY, SELL, OrderBook, data
from matchengine.book import plain_rows, row_loops

SECOND_NS = 10**9
#: Asks of 10 shares with the ids 1, 2 and 3, all at this price, are in the book at the second 1.
PRICE = 10
#: The events of the seconds from 2 on are (kind, order id, shares); a "move" has a price too.
SWEEP = [("fill", 1, 10), ("fill", 2, 4)]


def lobster(directory, seconds):
    messages = []
    books = []
    shares = 0
    for second, events in enumerate(seconds, 1):
        for kind, order_id, size in events:
            shares += size if kind == "add" else -size
            number = {"add": 1, "reduce": 2, "cancel": 3, "fill": 4}[kind]
            messages.append(f"{second},{number},{order_id},{size},{PRICE}0000,-1")
            books.append(f"{PRICE}0000,{shares},-9999999999,0")
    (directory / "ABC_message_1.csv").write_text("\n".join(messages))
    (directory / "ABC_orderbook_1.csv").write_text("\n".join(books))
    return data.order_flow(directory)


def databento(directory, seconds):
    lines = ["ts_recv,ts_event,instrument_id,action,side,price,size,order_id,flags,sequence"]
    for second, events in enumerate(seconds, 1):
        rows = [("F", *event[1:]) for event in events if event[0] == "fill"]
        rows += [({"add": "A", "move": "M"}.get(kind, "C"), *cells) for kind, *cells in events]
        for number, (action, order_id, size, *price) in enumerate(rows, 1):
            flags = 128 if number == len(rows) else 0
            time = second * SECOND_NS
            lines.append(f"{time},{time},7,{action},A,{(*price, PRICE)[0]}.0,{size},{order_id},{flags},{second}")
    (directory / "mbo.csv").write_text("\n".join(lines))
    return data.order_flow(directory / "mbo.csv")


def recording(write, directory, *seconds):
    return write(directory, [[("add", order_id, 10) for order_id in (1, 2, 3)], *seconds])


def recorded_orders(book):
    return {order.cl_ord_id - 1: order.remaining for order in book.open_orders(account=0)}


def pickled(value):
    return pickle.loads(pickle.dumps(value))


def fills(replay):
    """The shares that each maker has traded, by its recorded id, or "own"."""
    found = Counter()
    for account, name, lots in zip(
        *(replay.trades[each] for each in ("maker_account", "maker_cl_ord_id", "lots")), strict=True
    ):
        found["own" if account else name - 1] += lots
    return found


#: The own orders at the second 1 and the later events; and then the fills, and the recorded orders that are left.
CASES = {
    "the whole fill is taken": ([(SELL, 10, 9)], [[("fill", 1, 10)]], {"own": 10}, {2: 10, 3: 10}),
    "a part of the fill is taken": ([(SELL, 1, 9)], [[("fill", 1, 10)]], {"own": 1, 1: 9}, {2: 10, 3: 10}),
    "a partial fill is taken": ([(SELL, 3, 9)], [[("fill", 1, 4)]], {"own": 3, 1: 1}, {1: 6, 2: 10, 3: 10}),
    "a sweep is taken": ([(SELL, 14, 9)], [SWEEP], {"own": 14}, {2: 6, 3: 10}),
    "a reduced order keeps its place": (
        [(SELL, 4, 9)],
        [[("fill", 1, 4)], [("fill", 1, 6)]],
        {"own": 4, 1: 6},
        {2: 10, 3: 10},
    ),
    "a taken order is cancelled": ([(BUY, 10, 10)], [[("cancel", 1, 10)]], {}, {2: 10, 3: 10}),
    "a taken order is reduced": ([(BUY, 10, 10)], [[("reduce", 1, 4)]], {}, {2: 10, 3: 10}),
    "a partly taken order is reduced": ([(BUY, 3, 10)], [[("reduce", 1, 4)]], {}, {1: 3, 2: 10, 3: 10}),
    "a taken order is executed": ([(BUY, 10, 10)], [[("fill", 1, 10)]], {}, {2: 10, 3: 10}),
    "a partly taken order is executed": ([(BUY, 8, 10)], [[("fill", 1, 4)]], {1: 2}, {2: 10, 3: 10}),
    "a partly taken order is swept": ([(BUY, 5, 10)], [SWEEP], {1: 5, 2: 4}, {2: 6, 3: 10}),
    "a displaced order fills an own one": (
        [(BUY, 10, 10), (SELL, 3, 9)],
        [[("fill", 1, 10)]],
        {"own": 3},
        {2: 10, 3: 10},
    ),
    "a displaced order does not jump the queue": (
        [(BUY, 10, 10), (SELL, 3, 10)],
        [[("fill", 1, 10)]],
        {},
        {2: 10, 3: 10},
    ),
    "a displaced order keeps its limit": ([(BUY, 30, 10), (SELL, 3, 11)], [[("fill", 1, 10)]], {}, {}),
}
MOVES = {
    "a partly taken order moves": ([(BUY, 4, 10)], [[("move", 1, 10, 11)]], {}, {1: 6, 2: 10, 3: 10}),
    "a partly taken order shrinks": ([(BUY, 4, 10)], [[("move", 1, 3, 11)]], {}, {2: 10, 3: 10}),
    "a taken order moves": ([(BUY, 10, 10)], [[("move", 1, 10, 11)]], {}, {2: 10, 3: 10}),
    "a taken order grows": ([(BUY, 10, 10)], [[("move", 1, 25, 11)]], {}, {1: 15, 2: 10, 3: 10}),
}


@pytest.mark.parametrize("loops", [row_loops.fastest, plain_rows], ids=["fastest", "plain"])
@pytest.mark.parametrize(
    ("write", "case"), [*((lobster, case) for case in CASES), *((databento, case) for case in CASES | MOVES)]
)
def test_own_orders_leave_the_recorded_book(tmp_path, monkeypatch, loops, write, case):
    monkeypatch.setattr(row_loops, "fastest", loops)
    own_orders, seconds, traded, left = (CASES | MOVES)[case]
    book = OrderBook()
    rest = book.replay(recording(write, tmp_path, *seconds), until=SECOND_NS).rest
    for order in own_orders:
        book.limit(*order, account=1)
    replay = book.replay(rest, levels=3)
    assert (fills(replay), recorded_orders(book), replay.rejections) == (traded, left, {})
    np.testing.assert_equal({name: rows[-1] for name, rows in replay.depth.items()}, book.depth_arrays(3))


def test_reports_tell_of_an_order_that_the_recording_has_ended(tmp_path):
    book = OrderBook(reports=True)
    rest = book.replay(recording(lobster, tmp_path, SWEEP), until=SECOND_NS).rest
    book.limit(SELL, 7, 9, account=1)
    book.replay(rest)
    last = {each.order.cl_ord_id: each.order.remaining for each in book.take_reports()}
    assert (last[2], last[3], last[4]) == (0, 6, 10)


def test_an_expired_own_order_does_not_let_an_execution_move_on(tmp_path):
    book = OrderBook()
    rest = book.replay(recording(lobster, tmp_path, [("fill", 1, 10)]), until=SECOND_NS).rest
    book.market(BUY, 10, account=1)
    book.limit(SELL, 5, 9, account=1, expire_time=SECOND_NS + 1)
    assert not fills(book.replay(pickled(rest)))


def test_an_own_iceberg_does_not_let_an_execution_move_on(tmp_path):
    book = OrderBook()
    table = lobster(tmp_path, [[("add", 1, 10)], [("add", 2, 10)], [("fill", 1, 10)]])
    rest = book.replay(table, until=SECOND_NS).rest
    book.limit(SELL, 20, PRICE, account=1, display_quantity=3)
    book.market(BUY, 11, account=2)
    assert fills(book.replay(rest)) == {"own": 2}


def test_a_table_that_is_cut_by_hand_leaves_no_dead_order(tmp_path):
    table = recording(lobster, tmp_path, SWEEP)
    book = OrderBook()
    book.replay(table[:4])
    book.limit(SELL, 7, 9, account=1)
    assert (fills(book.replay(table[4:])), recorded_orders(book)) == ({"own": 7, 1: 7}, {2: 6, 3: 10})


@pytest.mark.parametrize(
    "keep", [lambda book: book, copy.copy, copy.deepcopy, pickled], ids=["same", "copy", "deep", "pickle"]
)
@pytest.mark.parametrize("case", CASES | MOVES)
def test_a_cut_table_gives_what_the_rest_gives(tmp_path, case, keep):
    own_orders, seconds, traded, left = (CASES | MOVES)[case]
    table = recording(databento, tmp_path, *seconds)
    book = OrderBook()
    book.replay(table[:3])
    for order in own_orders:
        book.limit(*order, account=1)
    found = Counter()
    for row in range(3, len(table)):
        book = keep(book)
        replay = book.replay(table[row : row + 1])
        found += fills(replay)
        assert not replay.rejections
    assert (found, recorded_orders(book)) == (traded, left)


def test_a_copy_does_not_follow_the_recording_of_its_original(tmp_path):
    table = recording(lobster, tmp_path, SWEEP)
    book = OrderBook()
    book.replay(table[:4])
    book.limit(SELL, 14, 9, account=1)
    for each in (book, book.copy()):
        assert (fills(each.replay(table[4:])), recorded_orders(each)) == ({"own": 14}, {2: 6, 3: 10})


def test_a_part_with_mostly_own_rows_continues_the_recording(tmp_path):
    rows = [row | {"account": 0} for row in recording(lobster, tmp_path, SWEEP).to_pylist()]
    own = [rows[3] | {"account": 1, "cl_ord_id": name, "price": 9, "quantity": 7} for name in (1, 2)]
    book = OrderBook()
    book.replay(pa.Table.from_pylist(rows[:4]))
    book.replay(pa.Table.from_pylist([*own, rows[4]]))
    assert recorded_orders(book) == {2: 6, 3: 10}


def test_a_recording_begins_anew_after_the_user_has_cancelled_its_orders():
    book = OrderBook()
    book.replay(like_a_recording(side=[SELL], quantity=5, price=50, cl_ord_id=1))
    book.cancel_all(account=0)
    book.limit(SELL, 5, 99, account=1)
    orders = {"side": [BUY, SELL, BUY], "quantity": 5, "price": [98, 100, 100], "cl_ord_id": [2, 3, 4]}
    book.replay(like_a_recording(**orders, time_in_force=["gtc", "gtc", "ioc"]))
    assert (book.best_bid, book.best_ask) == (98, None)


def test_own_rows_may_be_in_the_table(tmp_path):
    rows = [row | {"account": 0} for row in recording(lobster, tmp_path, SWEEP).to_pylist()]
    rows.insert(4, rows[3] | {"account": 1, "price": 9, "quantity": 7})
    rows.append(rows[-1] | {"account": 1, "action": "cancel", "cl_ord_id": 99})
    book = OrderBook()
    replay = book.replay(pa.Table.from_pylist(rows))
    assert (recorded_orders(book), replay.rejections) == ({2: 6, 3: 10}, {6: "UNKNOWN_ORDER"})


def test_a_row_whose_order_was_never_there_is_a_rejection(tmp_path):
    table = recording(lobster, tmp_path, [("cancel", 1, 10)])
    assert OrderBook().replay(table[2:]).rejections == {2: "UNKNOWN_ORDER"}


@pytest.mark.parametrize("is_order_entry", [False, True])
def test_other_tables_are_executed_as_they_are(tmp_path, is_order_entry):
    rows = recording(lobster, tmp_path, [("fill", 1, 10)]).to_pylist()
    if is_order_entry:
        rows.append(rows[-1] | {"cl_ord_id": 9, "quantity": 1, "time_in_force": "gtc"})
    book = OrderBook()
    book.limit(SELL, 10, 9, account=1)
    book.replay(pa.Table.from_pylist(rows), ignore=[] if is_order_entry else ["unexplained"])
    assert 1 in recorded_orders(book)


def test_a_book_without_matching_keeps_the_recorded_orders(tmp_path):
    book = OrderBook(phase="pre-open")
    book.replay(recording(lobster, tmp_path, SWEEP))
    assert recorded_orders(book) == {2: 6, 3: 10}


def test_a_pro_rata_book_shares_out_a_recorded_execution(tmp_path):
    book = OrderBook(pro_rata=True)
    book.replay(recording(lobster, tmp_path, [("fill", 1, 9)]))
    assert recorded_orders(book) == {1: 7, 2: 7, 3: 7}


# --- real recordings -------------------------------------------------------------------------


def shares_between_recorded_orders(replay):
    trades = replay.trades
    is_recorded = (trades["taker_account"] == 0) & (trades["maker_account"] == 0)
    columns = (trades[name][is_recorded].tolist() for name in ("taker_cl_ord_id", "maker_cl_ord_id", "ticks", "lots"))
    return Counter({(taker, maker, ticks): lots for taker, maker, ticks, lots in zip(*columns, strict=True)})


def side_by_side(table, step_ns, tick="0.01"):
    """After each step, a book for own orders, from which they are cancelled, and a book with only the recording."""
    book = OrderBook(tick)
    alone = OrderBook(tick)
    rest = table
    rest_alone = table
    own_fills = 0
    for time in range(table["time"][0].as_py(), table["time"][-1].as_py() + step_ns, step_ns):
        replay = book.replay(rest, until=time)
        recorded = alone.replay(rest_alone, until=time)
        rest = replay.rest
        rest_alone = recorded.rest
        assert not shares_between_recorded_orders(replay) - shares_between_recorded_orders(recorded)
        assert (replay.rejections, replay.unexplained) == ({}, recorded.unexplained)
        own_fills += replay.trades["maker_account"].sum()
        book.cancel_all(account=1)
        yield book, alone
    assert own_fills


def amazon(shared_data):
    return data.order_flow(shared_data / "lobster" / "AMZN_raw")


@pytest.mark.ci
def test_a_market_maker_leaves_the_best_prices_of_a_real_day(shared_data):
    is_right = []
    for book, alone in side_by_side(amazon(shared_data), 60 * SECOND_NS):
        is_right.append((book.best_bid, book.best_ask) == (alone.best_bid, alone.best_ask))
        for side, price in ((BUY, book.best_bid), (SELL, book.best_ask)):
            if price:
                book.limit(side, 100, price, account=1)
    assert len(is_right) > 60
    assert np.mean(is_right) >= 0.98


@pytest.mark.ci
def test_the_parts_of_a_real_day_give_the_trades_of_its_rests(shared_data):
    table = amazon(shared_data)
    times = table["time"].to_numpy()
    chance = random.Random(2)
    by_rest = OrderBook()
    by_parts = OrderBook()
    rest = table
    for until in range(times[0], times[-1], 30 * SECOND_NS):
        first = len(table) - len(rest)
        wanted = by_rest.replay(rest, until=until)
        rest = wanted.rest
        found = by_parts.replay(table[first : len(table) - len(rest)], until=until)
        np.testing.assert_equal(found.trades, wanted.trades)
        assert not found.rejections
        side = chance.choice([BUY, SELL])
        for book in (by_rest, by_parts):
            book.market(side, 150, account=1)


@pytest.mark.ci
def test_no_recorded_order_of_a_real_day_outgrows_its_recording(shared_data):
    chance = random.Random(1)
    for book, alone in side_by_side(amazon(shared_data), 10 * SECOND_NS):
        assert not Counter(recorded_orders(book)) - Counter(recorded_orders(alone))
        book.market(chance.choice([BUY, SELL]), chance.randint(1, 300), account=1)
        if alone.best_bid:
            book.limit(chance.choice([BUY, SELL]), chance.randint(1, 300), alone.best_bid, account=1)


# --- tables that only look like recordings ---------------------------------------------------


def like_a_recording(**columns):
    count = len(columns["side"])
    return {"time": [1] * count, "message": [1] * count, "unexplained": [0] * count, **columns}


def test_a_crossed_book_takes_further_tables_as_they_are():
    book = OrderBook(phase="pre-open")
    book.replay(like_a_recording(side=[BUY, SELL], quantity=5, price=[101, 99], cl_ord_id=[1, 2]))
    for rows in (1, 2):
        book.replay(like_a_recording(side=[SELL] * rows, quantity=5, price=101, time_in_force="ioc"))
    assert [order.remaining for order in book.open_orders(account=0)] == [5, 5]


def test_a_table_with_an_iceberg_is_no_recording():
    book = OrderBook()
    orders = {"side": [SELL, SELL, BUY], "quantity": [10, 10, 8], "price": 100, "cl_ord_id": [1, 2, 3]}
    book.replay(like_a_recording(**orders, display_quantity=[2, None, None], time_in_force=["gtc", "gtc", "ioc"]))
    assert [order.remaining for order in book.open_orders(account=0)] == [8, 4]


@pytest.mark.parametrize(("account", "own_id"), [(0, 9), (7, 9), (0, "mine")])
def test_own_rows_in_the_table_leave_no_dead_order(account, own_id):
    book = OrderBook()
    orders = {"side": [SELL, SELL, BUY], "quantity": 10, "price": [100, 99, 100], "cl_ord_id": [1, own_id, 3]}
    book.replay(like_a_recording(**orders, account=[account, 1, account], time_in_force=["gtc", "gtc", "ioc"]))
    assert len(book) == 0
