"""Statements close with the real balance, also if a clock that was ahead has stamped some movements."""

import time
from contextlib import asynccontextmanager
from decimal import Decimal
from itertools import pairwise

import pytest

import memory_backend
from matchengine.errors import GapError, RefusedError
from matchengine.replication.raft.types import Entry
from matchengine.service import exchange_services
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

DAY = 86_400 * 10**9


class Books:
    """Account 1 at a node that stamps its entries with the present time, plus ``ahead``."""

    ahead = 0

    async def deposit(self, amount, asset="USD", *, ahead=0):
        """Returns a time after the deposit, by the right clock."""
        self.ahead = ahead
        await self.client.deposit(1, asset, str(amount))
        self.ahead = 0
        await self.client.repair_time()
        return time.time_ns()

    async def lines(self, since=None, until=None, asset=""):
        lines = await self.reader.statement(since=since, until=until, asset=asset)
        return {line.asset: tuple(map(Decimal, (line.opening, line.deposits, line.closing))) for line in lines}


@pytest.fixture
def books(serving, make_node, monkeypatch):
    node, opened = make_node(), Books()

    def entry(index, term, data, appended_at):
        return Entry(index, term, data=data, appended_at=time.time_ns() + opened.ahead)

    monkeypatch.setattr(memory_backend, "Entry", entry)

    @asynccontextmanager
    async def start():
        async with (
            serving(node, exchange_services),
            ExchangeClient(node.served_at) as opened.client,
            ExchangeReader(node.served_at) as opened.reader,
        ):
            for asset in ("USD", "EUR"):
                await opened.client.add_asset(asset, 2)
            yield opened

    return start


async def test_movements_with_wrong_times_count_where_they_are_in_the_log(books):
    async with books() as at:
        times = [time.time_ns(), await at.deposit(1)]
        for amount, asset in (10, "USD"), (20, "USD"), (5, "EUR"):
            await at.deposit(amount, asset, ahead=3 * DAY)
        times += [await at.deposit(100), await at.deposit(1000), time.time_ns() + DAY, time.time_ns() + 5 * DAY]
        whole = {"USD": (0, 1131, 1131), "EUR": (0, 5, 5)}
        assert [await at.lines(times[0], until) for until in (None, *times[3:])] == [whole] * 4
        idle = {"USD": (1131, 0, 1131), "EUR": (5, 0, 5)}
        assert [await at.lines(*period) for period in pairwise(times[1:])] == [
            {"USD": (1, 130, 131), "EUR": (0, 5, 5)},
            {"USD": (131, 1000, 1131), "EUR": (5, 0, 5)},
            idle,
            idle,
        ]
        assert await at.lines(times[3]) == idle
        assert await at.lines(times[1], times[2], "EUR") == {"EUR": (0, 5, 5)}


async def test_a_period_that_a_movement_may_or_may_not_belong_to_is_refused(books):
    async with books() as at:
        before = await at.deposit(1)
        await at.deposit(10)
        after = await at.deposit(100, ahead=3 * DAY)
        assert await at.lines(until=before) == {"USD": (0, 1, 1)}
        assert await at.lines(until=after + DAY) == {"USD": (0, 111, 111)}, "it has certainly happened by tomorrow"
        for _ in range(2):
            with pytest.raises(RefusedError, match=r"100\.00 USD with the sequence 3 has the time 2.+ that was ahead"):
                await at.lines(until=after)
            later = await at.deposit(1000)
        assert await at.lines(until=later) == {"USD": (0, 2111, 2111)}


async def test_a_wrong_time_is_noticed_after_it_has_passed(books, monkeypatch):
    async with books() as at:
        after = await at.deposit(100, ahead=DAY)
        await at.deposit(1)
        real = time.time_ns
        monkeypatch.setattr(time, "time_ns", lambda: real() + 2 * DAY)
        with pytest.raises(RefusedError, match="with the sequence 1 has the time"):
            await at.lines(until=after)


async def test_a_gap_after_the_period_matters_only_if_it_hides_one_of_its_movements(books):
    async with books() as at:
        times = [await at.deposit(1), await at.deposit(10), await at.deposit(100, ahead=DAY), await at.deposit(1000)]
        read = at.reader.past_movements

        async def read_until_gap(**query):
            if query.get("until") is None:
                raise GapError("no longer kept")
            return await read(**query)

        at.reader.past_movements = read_until_gap
        assert await at.lines(until=times[0], asset="USD") == {"USD": (0, 1, 1)}
        with pytest.raises(RefusedError, match=r"from sequence 1 to 4 do not add up to the balance 1111\.00"):
            await at.lines(until=times[3], asset="USD")
