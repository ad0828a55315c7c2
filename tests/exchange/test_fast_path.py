"""The fast path changes no answer and no state, also where the typed kernel takes over."""

from __future__ import annotations

import random
from collections import Counter

import pytest
import random_batches
from exchange_tools import BUY, SELL, batch, cancel, listed, market, new, replace, rules_batch, run
from fast_path_batches import INSTRUMENTS, PlainFlow, WithoutFastPath, compare_builds, counting, told
from kernel_builds import BUILDS, limited_work

from matchengine.exchange import matching_engine
from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine
from matchengine.exchange.types import Reason, Rule

pytestmark = pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled")


def test_the_kernel_tells_the_same_without_it():
    counts = sum(map(compare_builds, range(50)), Counter())
    assert counts["commands"] > counts["records"] / 3
    assert counts["takers"] > 1000


@pytest.mark.parametrize("seed", range(3))
def test_the_uncompiled_kernel_tells_the_same(seed):
    assert compare_builds(seed, BUILDS["plain"], batches=12)["commands"] > 50


@pytest.mark.long(every=4)
@pytest.mark.parametrize("seed", range(4))
def test_the_reference_book_tells_the_same(seed, monkeypatch):
    flow, counts = PlainFlow(random.Random(seed)), Counter()
    monkeypatch.setattr(random_batches, "random_batch", lambda _: flow.batch())
    with counting(counts):
        random_batches.compare(MatchingEngine, seed, 20)
    assert counts["commands"] > 50


def _offers(count, first=1):
    return batch(*(new(name, SELL, 1, 100 + name % 7) for name in range(first, first + count)))


def test_it_stops_where_the_buffer_of_updates_is_full():
    # A replacement has one report, as an offer has, but two updates.
    replacements = batch(*(replace(name, 2, 110 - name % 7) for name in range(1, 1001)))
    engines = [listed(build(is_recorded=True), INSTRUMENTS) for build in (MatchingEngine, WithoutFastPath)]
    for packed in (_offers(1000), replacements):
        one, two = (told(engine, packed, 0, 1_000_000) for engine in engines)
        assert one == two


def test_answers_and_updates_of_several_chunks_are_the_same():
    engines = [listed(build(is_recorded=True), INSTRUMENTS) for build in (MatchingEngine, WithoutFastPath)]
    for first in range(1, 30_000, 1000):
        offers = _offers(1000, first)
        assert engines[0].execute(offers, 0) == engines[1].execute(offers, 0)
    sweeps = batch(*(market(name, BUY, 900) for name in range(40_001, 40_031)))
    one, two = (told(engine, sweeps, 0, 1_000_000) for engine in engines)
    assert one == two
    assert len(one[0]) > 4 * 2**20


@pytest.mark.parametrize(
    "commands", [[market(1000, BUY, 500)], list(map(cancel, range(1, 501)))], ids=["fills", "cancels"]
)
def test_a_step_does_as_much_as_without_it(commands):
    steps = []
    for build in (MatchingEngine, WithoutFastPath):
        engine = listed(build())
        # The cancel leaves a free slot, without which the fast path takes no order.
        for packed in (_offers(501), batch(cancel(501))):
            engine.execute(packed, 0)
        execution = engine.begin(batch(*commands), 0)
        with limited_work(build, 20):
            steps.append(len(list(iter(lambda execution=execution: execution.step() is None, False))))
    assert steps[0] == steps[1] > 20


def test_it_is_used_for_an_instrument_that_has_no_rules_any_more():
    counts = Counter()
    with counting(counts):
        engine = listed(MatchingEngine(), 2)
    commands = batch(new(1, SELL, 5, 100), replace(1, 6, 101), new(2, BUY, 1, 101), cancel(1))
    for packed in (commands, rules_batch((Rule.MAX_QUANTITY, 9), instrument=2), rules_batch((Rule.MAX_QUANTITY, 9))):
        engine.execute(packed, 0)
    engine.execute(rules_batch((Rule.MAX_QUANTITY, 0)), 0)
    counts.clear()
    engine.execute(commands, 0)
    assert counts["commands"] == 4


@pytest.mark.parametrize("other", ["account", "cl_ord_id"])
def test_names_with_one_hash_code_are_told_apart(other):
    engine, chance, seen = listed(MatchingEngine()), random.Random(1), {}
    code = engine._kernel._books.names.code
    while True:
        name = (chance.getrandbits(31), 7) if other == "account" else (7, chance.getrandbits(63))
        if (first := seen.setdefault(code(*name), name)) != name:
            break
    # The fast path needs to know the account.
    run(engine, new(first[1], SELL, 5, 100, account=first[0]), new(1, SELL, 5, 100, account=name[0]))
    assert [report.reason for report in run(engine, cancel(name[1], account=name[0]))] == [Reason.UNKNOWN_ORDER]


@pytest.mark.parametrize("missing", ["slots", "buckets"])
def test_it_does_nothing_if_the_index_is_smaller_than_the_pool(missing):
    engine = listed(MatchingEngine())
    run(engine, new(1, SELL, 5, 100), cancel(1))
    books = engine._kernel._books
    setattr(books.names.index, missing, books.orders.slots - 1)
    engine.begin(batch(new(1, SELL, 5, 100)), 0)
    books.budget = 100
    matching_engine._FAST_PATH(books)
    assert books.position == 0


def test_it_takes_no_other_object_for_the_books():
    with pytest.raises(TypeError, match="not the compiled Matching"):
        matching_engine._FAST_PATH(BUILDS["plain"]()._kernel._books)
