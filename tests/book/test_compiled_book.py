"""The compiled book has the results, the errors and the pickles of the book in plain Python."""

from itertools import cycle

import pytest
from tests.book.random_calls import SCALES, Caller

from matchengine import OrderBook
from matchengine.book import plain_rows, row_loops
from matchengine.book.core import Core

OPTIONS = [{}, {"floats": True}, {"reports": True}, {"floats": True, "reports": True}]


def core_of(book):
    return book._OrderBook__core


def compare(monkeypatch, seed, scale, options, calls):
    assert type(core_of(OrderBook())) is not Core
    compiled = [*Caller(seed, scale, **options).outcomes(calls)]
    with monkeypatch.context() as patch:
        patch.setattr("matchengine.exchange.matching_engine.IS_COMPILED", False)
        patch.setattr(row_loops, "fastest", plain_rows)
        assert type(core_of(OrderBook())) is Core
        for ours, plain in zip(compiled, Caller(seed, scale, **options).outcomes(calls), strict=True):
            assert ours == plain, f"seed {seed}"


@pytest.mark.parametrize(("scale", "options"), [*zip(SCALES, cycle(OPTIONS))], ids=str)
def test_random_calls_have_the_same_outcomes(monkeypatch, scale, options):
    compare(monkeypatch, f"{scale} {options}", scale, options, calls=600)


@pytest.mark.nightly
@pytest.mark.parametrize("options", OPTIONS, ids=str)
@pytest.mark.parametrize("scale", SCALES, ids=str)
def test_many_random_calls_have_the_same_outcomes(monkeypatch, scale, options):
    for seed in range(3):
        compare(monkeypatch, f"{scale} {options} {seed}", scale, options, calls=1000)
