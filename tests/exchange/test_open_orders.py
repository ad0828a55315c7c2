"""The open orders of an account, in pages."""

from concurrent.futures import ThreadPoolExecutor
from random import Random
from unittest.mock import Mock

from exchange_tools import BUY, SELL, batch, cancel, listed, new, run
from implementations import every_build, needs_kernel, restored

from matchengine.exchange import engine_queries
from matchengine.exchange.matching_engine import MatchingEngine


@every_build
def test_a_page_has_the_oldest_orders_behind_an_id_and_costs_no_others(build, monkeypatch):
    engine = listed(build())
    run(engine, *(new(name, BUY, 1, 200 - name) for name in range(1, 8)), new(9, SELL, 1, 300, account=2), cancel(3))
    names = [order.cl_ord_id for order in engine.open_orders(1)]
    assert names == [1, 2, 4, 5, 6, 7]
    monkeypatch.setattr(engine, "_orders", books := Mock(wraps=engine._orders))
    pages, after = [], 0
    while page := engine.open_orders(1, after, 4):
        pages.append([order.cl_ord_id for order in page])
        after = page[-1].order_id
    assert pages == [[1, 2, 4, 5], [6, 7]]
    assert books.order.call_count == 6


def ids(engine, *arguments, **options):
    return [order.order_id for order in engine.open_orders(*arguments, **options)]


@every_build
def test_each_page_is_that_of_a_search_through_all_orders(build):
    chance = Random(1)
    engine = listed(build(), 3)
    for _ in range(60):
        for _ in range(chance.choice((1, 10))):
            name, account = chance.randint(1, 25), chance.randint(1, 2)
            side, price, number = chance.choice((BUY, BUY, SELL)), chance.randint(95, 105), chance.randint(1, 3)
            order = new(name, side, 2, price, account=account, instrument=number)
            run(engine, chance.choice((order, order, cancel(name))))
        engine = chance.choice((lambda each: each, lambda each: each, restored, type(engine).clone))(engine)
        last = engine.totals()[1]
        everyone = [*filter(None, map(engine.order_by_id, range(last + 1)))]
        snapshot = b"".join(engine.snapshot())
        for symbol, numbers in ("", (1, 2, 3)), (engine.instrument(2).symbol, (2,)), ("NEVER", ()):
            own = [each.order_id for each in everyone if each.account == 1 and each.instrument in numbers]
            for after in (*chance.sample(range(last + 2), 2), 0, 2**64 - 1):
                assert ids(engine, 1, after, 3, symbol) == [each for each in own if each > after][:3]
        engine.check()
        assert b"".join(engine.snapshot()) == snapshot


@needs_kernel
def test_an_order_is_sorted_once_and_only_for_a_query(monkeypatch):
    monkeypatch.setattr(engine_queries, "_PAGE", 100)
    engine = listed(MatchingEngine(), 2)
    quiet = engine.instrument(2).symbol
    run(engine, *(new(name, BUY, 1, name) for name in range(1, 201)), new(201, BUY, 1, 1, instrument=2))
    unsorted = engine._books.unsorted_orders
    assert engine.has_few_orders(1, 2**64 - 1, 5, "")
    assert not engine.has_few_orders(1, 0, 5, quiet)
    assert unsorted(1) == 201
    assert ids(engine, 1, symbol=quiet) == [201]
    run(engine, cancel(7), new(202, BUY, 1, 1, instrument=2))
    assert unsorted(1) == 1
    assert engine.has_few_orders(1, 0, 2, quiet)
    assert not engine.has_few_orders(1, 0, 1, quiet)
    assert unsorted(1) == 0


@needs_kernel
def test_threads_can_sort_the_same_orders_at_once():
    engine = listed(MatchingEngine())
    count = 70_000
    for first in range(1, count, 1000):
        engine.execute(batch(*(new(name, BUY, 1, 1 + name % 7) for name in range(first, first + 1000))), 0)
    books = restored(engine)._books
    with ThreadPoolExecutor(4) as pool:
        pages = [*pool.map(lambda _: books.order_page(1, 1, 0, 2 * count), range(4))]
    assert pages == 4 * [[*range(1, count + 1)]]
