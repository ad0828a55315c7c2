"""Recordings of other projects give their own trades and books, through ``order_flow`` and ``OrderBook.replay``."""

import lzma
from collections import Counter
from csv import DictReader, DictWriter

import numpy as np
import pytest
from pyarrow import csv

from matchengine import BUY, SELL, OrderBook, data
from matchengine.readers.recordings.flash import HEADER, RECORD

#: LOBSTER's prices count these parts of a dollar.
UNITS = 10_000


def columns_of(path, **options):
    with lzma.open(path) as file:
        table = csv.read_csv(file, csv.ReadOptions(**options))
    return {name: table[name].to_numpy() for name in table.column_names}


def rows_after(table, messages):
    """The last row up to each of the messages."""
    return np.searchsorted(table["message"].to_numpy().astype(np.int64), messages, side="right") - 1


def trades_by_calls(path):
    book = OrderBook(tick=1)
    for kind, side, ioc, _, quantity, _, recorded_id, price, _ in RECORD.iter_unpack(
        lzma.decompress(path.read_bytes())[HEADER.size :]
    ):
        cl_ord_id = recorded_id + 1
        if kind == 0:
            time_in_force = "ioc" if ioc else "gtc"
            order = book.limit((BUY, SELL)[side], quantity, price, cl_ord_id=cl_ord_id, time_in_force=time_in_force)
        elif kind == 1:
            order = book.cancel(cl_ord_id=cl_ord_id)
        else:
            order = book.replace(
                cl_ord_id=cl_ord_id, quantity=quantity, price=price, quantity_is_leaves=True, lose_place=True
            )
        for trade in order.trades:
            yield trade.taker_cl_ord_id, trade.maker_cl_ord_id, trade.price, trade.quantity


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("normal-20000-seed1", marks=pytest.mark.ci),
        pytest.param("swing-25-50000-seed2", marks=pytest.mark.nightly),
        pytest.param("flash-crash-50000-seed3", marks=pytest.mark.nightly),
        pytest.param("normal", marks=[pytest.mark.nightly, pytest.mark.timeout(600)]),
    ],
)
def test_a_flash_flow_gives_the_trades_of_single_calls(shared_data, name):
    path = shared_data / "flash" / f"{name}.bin.xz"
    trades = OrderBook(tick=1).replay(data.order_flow(path)).trades
    found = zip(
        *(trades[each].tolist() for each in ("taker_cl_ord_id", "maker_cl_ord_id", "ticks", "lots")), strict=True
    )
    assert [*found] == [*trades_by_calls(path)] != []


@pytest.mark.nightly
def test_a_rearranged_day_gives_its_books_and_trades(shared_data):
    directory = shared_data / "lobster" / "GOOG_L10"
    table = data.order_flow(directory)
    replay = OrderBook().replay(table, levels=5)
    books = columns_of(directory / "book.csv.xz")
    rows = rows_after(table, books.pop("seq"))
    assert len(rows) == 5840
    for name, cells in books.items():
        side, what, level = name.split("_")
        found = replay.depth[f"{side}_price"] * UNITS if what == "price" else replay.depth[f"{side}_quantity"]
        assert ((found[rows, int(level) - 1].round() == cells) | np.isnan(cells)).all(), name
    trades = columns_of(directory / "trades.csv.xz")
    assert np.array_equal(replay.trades["maker_cl_ord_id"] - 1, trades["maker_id"])
    assert np.array_equal(replay.trades["lots"], trades["qty"])
    assert (replay.unexplained, replay.rejections) == (7, {})


@pytest.mark.nightly
def test_a_raw_day_gives_its_books_and_most_executions(shared_data):
    stem = shared_data / "lobster" / "AMZN_raw" / "AMZN_2012-06-21_34200000_57600000"
    replay = OrderBook().replay(data.order_flow(f"{stem}_message_5.csv.xz"), levels=5)
    depth = replay.depth_by_message()
    found = [depth["ask_price"] * UNITS, depth["ask_quantity"], depth["bid_price"] * UNITS, depth["bid_quantity"]]
    books = np.stack([*columns_of(f"{stem}_orderbook_5.csv.xz", autogenerate_column_names=True).values()], axis=1)
    assert len(depth["message"]) == 29_232
    assert np.array_equal(np.stack(found, axis=2).reshape(-1, 20).round(), books[depth["message"] - 1])

    messages = columns_of(f"{stem}_message_5.csv.xz", column_names=["time", "type", "id", "size", "price", "side"])
    executions = zip(*(messages[name][messages["type"] == 4] for name in ("id", "size", "price")), strict=True)
    trades = replay.trades
    fills = [*zip(trades["maker_cl_ord_id"] - 1, trades["lots"], trades["ticks"] * 100, strict=True)]
    # Each search goes on behind the previous find, so the order is compared too.
    assert all(fill in executions for fill in fills)
    assert (len(fills), replay.unexplained, (messages["type"] == 4).sum()) == (1288, 16, 1304)


@pytest.mark.ci
@pytest.mark.filterwarnings("error")
def test_databentos_orders_give_its_books(shared_data):
    table = data.order_flow(shared_data / "databento" / "mbo.csv.xz")
    replay = OrderBook().replay(table, levels=10)
    books = columns_of(shared_data / "databento" / "mbp.csv.xz")
    is_last = np.diff(books["sequence"], append=-1) != 0
    assert is_last.sum() == 3360
    rows = rows_after(table, books["sequence"][is_last])
    for side in ("bid", "ask"):
        for ours, theirs, nothing in (("price", "px", np.nan), ("quantity", "sz", 0), ("orders", "ct", 0)):
            wanted = np.stack([books[f"{side}_{theirs}_{level:02}"][is_last] for level in range(10)], axis=1)
            found = np.where(rows[:, None] < 0, nothing, replay.depth[f"{side}_{ours}"][rows])
            np.testing.assert_array_equal(found, wanted)
    assert (len(replay.trades["row"]), replay.unexplained, replay.rejections) == (11, 0, {})


def plain_quotes(rows):
    """By ``sequence``, the price and size of the best bid and ask at the end of each event."""
    orders = {}
    levels = {"B": Counter(), "A": Counter()}
    quotes = {}
    for row in rows:
        if row["action"] in "ACM":
            side = levels[row["side"]]
            old_price, old_size = orders.pop(row["order_id"], (0, 0))
            side[old_price] -= old_size
            if not side[old_price]:
                del side[old_price]
            size = old_size - int(row["size"]) if row["action"] == "C" else int(row["size"])
            if size:
                orders[row["order_id"]] = (float(row["price"]), size)
                side[float(row["price"])] += size
        if int(row["flags"]) & 128:
            bid = max(levels["B"])
            ask = min(levels["A"])
            quotes[int(row["sequence"])] = [bid, levels["B"][bid], ask, levels["A"][ask]]
    return quotes


@pytest.mark.ci
@pytest.mark.filterwarnings("error")
def test_a_cme_day_gives_its_quotes_and_only_its_trades(shared_data, tmp_path):
    with lzma.open(shared_data / "databento" / "cme_mbo.csv.xz", "rt") as file:
        rows = [*DictReader(file)]
    # The events of one packet share a number.  With a number for each, the replay shows the book after every event.
    ended = 0
    for row in rows:
        row["sequence"] = int(row["sequence"]) + ended
        ended += int(row["flags"]) >> 7
    with (tmp_path / "mbo.csv").open("w", newline="") as file:
        writer = DictWriter(file, rows[0])
        writer.writeheader()
        writer.writerows(rows)
    table = data.order_flow(tmp_path / "mbo.csv")
    opening = next(row["sequence"] for row in rows if row["action"] == "T")
    wanted = {sequence: quote for sequence, quote in plain_quotes(rows).items() if sequence >= opening}
    assert len(wanted) == 46_097

    day = OrderBook(tick="0.25").replay(table, levels=1)
    without_matching = OrderBook(tick="0.25", phase="pre-open").replay(table, levels=1)
    for replay in (day, without_matching):
        quotes = np.hstack([replay.depth[name] for name in ("bid_price", "bid_quantity", "ask_price", "ask_quantity")])
        assert quotes[rows_after(table, [*wanted])].tolist() == [*wanted.values()]
        assert not replay.rejections
    assert day.depth_by_message()["time"].tolist().count(day.times[0]) == 1  # the snapshot

    fills = Counter(
        (int(row["order_id"]), float(row["price"]), int(row["size"])) for row in rows if row["action"] == "F"
    )
    trades = Counter(zip(day.trades["maker_cl_ord_id"] - 1, day.trades["price"], day.trades["quantity"], strict=True))
    assert trades <= fills
    assert (trades.total(), day.unexplained, fills.total()) == (6187, 74, 6371)
