"""A book trades as a node does, as its own replay does, and as NASDAQ did on a real day."""

import csv
import lzma
import random
from decimal import Decimal
from itertools import count

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from matchengine import BUY, DAY, FOK, IOC, SELL, OrderBook
from matchengine.exchange.types import A_DAY
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb

NAMES = count(1)


def random_call(chance, names):
    """A method of the book with keywords that a client takes too."""
    price = str(Decimal(chance.randint(195, 205)) / 2)
    stop = str(chance.randint(98, 102))
    quantity = str(chance.randint(1, 9))
    known = chance.choice(names[-4:])
    if chance.random() < 0.2:
        changes = [{"price": price}, {"quantity": quantity, "quantity_is_leaves": True}, {"stop_price": stop}]
        changes += [{"lose_place": True}, {"price": price, "post_only": False}, {"quantity": quantity}]
        amendments = [("cancel", {}), ("reduce", {"quantity": "2"}), *(("replace", each) for each in changes)]
        method, terms = chance.choice(amendments)
        return method, {"cl_ord_id": known, **terms}
    names.append(chance.choice([int, "id{}".format])(next(NAMES)))
    order = {"side": chance.choice([BUY, SELL]), "cl_ord_id": names[-1]}
    if chance.random() < 0.03:
        return "market", {**order, "amount": "512.3"}
    kinds = [
        *[{}] * 8,
        {"time_in_force": chance.choice([IOC, FOK, pb.TIME_IN_FORCE_AT_THE_CLOSE])},
        {"post_only": True},
        {"self_trade": chance.randint(1, 4)},
        {"display_quantity": "2"},
        {"min_quantity": "3"},
        {"stop_price": stop, "take_profit": chance.random() < 0.5},
        {"stop_price": stop, "partner": known},
        {
            "trail": chance.choice(["1", "0.5%"]),
            **chance.choice([{}, {"stop_price": stop}, {"activation_price": stop}]),
        },
        {"peg": chance.choice([2, 4, 5]), "peg_offset": "-0.5", "floating": chance.random() < 0.5},
    ]
    order |= {"quantity": quantity, **chance.choice(kinds)}
    return ("market", order) if chance.random() < 0.15 else ("limit", {**order, "price": price})


def at_node(client, symbol, method, terms):
    if method == "cancel":
        return client.cancel(**terms)
    return getattr(client, {"limit": "new_order", "market": "market_order"}.get(method, method))(symbol, **terms)


@pytest.fixture(scope="module")
def venue():
    with Venue() as venue:
        yield venue


@pytest.mark.ci
@settings(max_examples=20, deadline=None, phases=[Phase.generate])
@given(seed=st.integers(0, 2**32), pro_rata=st.booleans())
def test_a_node_makes_the_same_trades(venue, seed, pro_rata):
    clients = {account: venue.client(account) for account in (1, 2)}
    chance = random.Random(seed)
    symbol = f"S{next(NAMES)}"
    book = OrderBook("0.5")
    clients[1].add_instrument(symbol, "0.5", "1")
    names = {account: ["none"] for account in clients}
    trades = []
    for phase, calls in ((pb.PHASE_OPENING_AUCTION, 15), (0, 100), (pb.PHASE_CLOSING_AUCTION, 5), (pb.PHASE_CLOSED, 1)):
        clients[1].set_rules(symbol, phase=phase, pro_rata=pro_rata)
        trades += book.set_rules(phase=phase, pro_rata=pro_rata)
        for account in chance.choices([*clients], k=calls):
            method, terms = random_call(chance, names[account])
            order = getattr(book, method)(account=account, **terms)
            reports = at_node(clients[account], symbol, method, terms)
            fills = [(each.account, each.text_id or each.cl_ord_id) for each in reports if each.exec_type == "F"]
            assert [(each.taker_account, each.taker_cl_ord_id) for each in order.trades] == fills[0::2]
            assert [(each.maker_account, each.maker_cl_ord_id) for each in order.trades] == fills[1::2]
            last = [each for each in reports if each.order_id == reports[0].order_id][-1]
            assert (order.reason or "", order.remaining) == (last.reason, Decimal(last.leaves_qty or 0))
            trades += order.trades
    recorded = venue.reader(1).past_trades(symbol).trades
    assert [(str(each.price), str(each.quantity)) for each in trades] == [(t.price, t.quantity) for t in recorded] != []


def call_of(book, row):
    used = {
        "limit": ("side", "quantity", "price", "time_in_force"),
        "market": ("side", "quantity", "time_in_force"),
        "cancel": (),
        "reduce": ("quantity",),
        "replace": ("quantity", "price"),
    }
    return getattr(book, row["action"])(**{name: row[name] for name in ("cl_ord_id", "account", *used[row["action"]])})


def columns_of(rows):
    return {name: [row[name] for row in rows] for name in rows[0]}


@pytest.mark.parametrize(
    "rules", [{}, {"band": 1, "auction_time": A_DAY // 99}, {"pre_open_at": A_DAY // 3, "continuous_at": A_DAY // 2}]
)
def test_a_replay_equals_single_calls(rules):
    chance = random.Random(2)
    rows = [
        {
            "time": number * A_DAY // 1400,
            "action": chance.choice(["limit"] * 5 + ["market", "cancel", "reduce", "replace"]),
            "cl_ord_id": chance.randint(1, 100),
            "account": chance.randint(0, 1),
            "side": chance.choice([BUY, SELL]),
            "quantity": chance.randint(1, 9),
            "price": round(chance.gauss(100, 1), 1),
            "time_in_force": chance.choice(["gtc", DAY, IOC]),
        }
        for number in range(3000)
    ]
    book = OrderBook(**rules)
    book.limit(SELL, 10**6, 100, expire_time=A_DAY // 9)
    twin = book.copy()
    replay = twin.replay(**columns_of(rows))
    trades = []
    for number, row in enumerate(rows):
        trades += book.advance_to(row["time"])
        order = call_of(book, row)
        trades += order.trades
        assert replay.rejections.get(number) == (order.reason if order.status == "rejected" else None)
        assert replay.order_ids[number] == (order.order_id if row["action"] in ("limit", "market") else 0)
    for field in (*trades[0]._fields, "buyer", "seller"):
        assert replay.trades[field].tolist() == [float(getattr(each, field) or 0) for each in trades]
    assert (twin.time, twin.open_orders(account=0)) == (book.time, book.open_orders(account=0))


@pytest.mark.ci
def test_a_real_day_has_no_difference(shared_data):
    def table(name):
        with lzma.open(shared_data / f"lobster/GOOG_L10/{name}.csv.xz", "rt") as file:
            return list(csv.DictReader(file))

    rows = {
        each["seq"]: {
            "action": "limit" if each["command"] in ("NEW", "IOC") else each["command"].lower(),
            "time_in_force": "ioc" if each["command"] == "IOC" else "gtc",
            "cl_ord_id": int(each["order_id"]),
            "account": 0,
            "side": BUY if each["side"] == "B" else SELL,
            "quantity": int(each["qty"]),
            "price": int(each["price"]) / 10_000,
        }
        for each in table("commands")
    }
    real_books = {each.pop("seq"): each for each in table("book")}
    real = [[int(each[name]) for name in ("taker_id", "maker_id", "price", "qty")] for each in table("trades")]
    book = OrderBook("0.0001")
    trades = []
    for sequence, row in rows.items():
        trades += call_of(book, row).trades
        if cells := real_books.pop(sequence, None):
            assert {name: int(cell) for name, cell in cells.items() if cell}.items() <= cells_of(book.depth(5)).items()
    assert not real_books
    assert [[each.taker_cl_ord_id, each.maker_cl_ord_id, each.price * 10_000, each.quantity] for each in trades] == real

    replayed = OrderBook("0.0001").replay(**columns_of([*rows.values()])).trades
    columns = (replayed[name] for name in ("taker_cl_ord_id", "maker_cl_ord_id", "ticks", "lots"))
    assert [*map(list, zip(*columns, strict=True))] == real


def cells_of(depth):
    cells = {}
    for side, levels in (("bid", depth.bids), ("ask", depth.asks)):
        for place, level in enumerate(levels, 1):
            cells[f"{side}_price_{place}"] = level.price * 10_000
            cells[f"{side}_qty_{place}"] = level.quantity
    return cells
