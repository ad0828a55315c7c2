"""Rows that have arrived together cross to the caller's thread together, and none waits for a later one."""

import asyncio
from contextlib import nullcontext
from itertools import count, islice

import pytest

from matchengine.replication.client.blocking import BlockingClient, iterating_rows


class Source(nullcontext):
    def __init__(self):
        super().__init__()
        self.made = 0
        self.is_closed = False

    async def pages(self, sizes, end=None):
        numbers = count()
        try:
            for size in sizes:
                await asyncio.sleep(0)
                for number in islice(numbers, size):
                    self.made += 1
                    yield number
            if end:
                await end()
        finally:
            self.is_closed = True


class Blocking(BlockingClient):
    crossings = 0
    pages = iterating_rows(Source.pages)

    def run(self, work):
        self.crossings += 1
        return super().run(work)


@pytest.fixture
def source():
    return Source()


@pytest.fixture
def client(source):
    with Blocking(source) as opened:
        yield opened


def test_threads_change_for_pages_and_not_for_rows(client):
    assert [*client.pages([700, 0, 1, 2500])] == [*range(3201)]
    assert client.crossings < 12


def test_a_row_does_not_wait_for_the_next_and_closing_ends_the_source(client, source):
    rows = client.pages([2], end=asyncio.Event().wait)
    assert [next(rows), next(rows)] == [0, 1]
    rows.close()
    assert source.is_closed


def test_an_error_comes_after_the_rows_before_it(client):
    async def fail():
        raise LookupError

    got = []
    with pytest.raises(LookupError):
        got.extend(client.pages([3], end=fail))
    assert got == [0, 1, 2]


def test_a_slow_caller_holds_the_source_back(client, source):
    rows = client.pages([10**9])
    assert next(rows) == 0
    client.run(asyncio.sleep(0))
    assert source.made <= 2000
