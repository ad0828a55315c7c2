"""Readers and feeds spread only over the nodes that answer about as fast as the fastest."""

import asyncio
import math
import random
from collections import Counter
from itertools import chain, repeat
from unittest.mock import Mock

import pytest

from matchengine.replication.client.nodes.distances import FIRST_CALLS, KEPT_CALLS
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

NEAR_S = 0.001
FAR_S = 0.08
KEYS = range(60)
Server = GetConfigurationResponse.Server


class Reader(KnownNodes):
    """Knows the voters a, b and c.  Other names are non-voters, and a node's channel is its name."""

    def __init__(self, **round_trips_s):
        super().__init__("abc", Mock(get=str), self._has_caught_up, self._time)
        self.times_s = {name: repeat(each) for name, each in round_trips_s.items()}
        self.lagging = set()
        self.used_during_surveys = set()

    async def _has_caught_up(self, name):
        return name not in self.lagging

    async def _time(self, name):
        await asyncio.sleep(0)
        self.used_during_surveys |= self.shares().keys()
        return next(self.times_s[name])

    async def learn_members(self, _address):
        return [
            Server(address=each, suffrage=Server.VOTER if each in "abc" else Server.NONVOTER) for each in self.times_s
        ]

    async def _probe(self, address):
        if next(self.times_s[address]) < math.inf:
            self._failed.discard(address)

    async def survey(self, times=1):
        for _ in range(times):
            await self._take_survey("")

    def lose(self, name):
        self.times_s[name] = repeat(math.inf)
        self._failed.add(name)

    def shares(self):
        return Counter(self.in_order(key, key)[0] for key in KEYS)

    def is_left(self, name):
        return all(self.has_better(name, key) for key in KEYS)

    def is_kept(self, name):
        return not any(self.has_better(name, key) for key in KEYS)


async def surveyed(**round_trips_s):
    reader = Reader(**{"a": NEAR_S, "b": NEAR_S, "c": NEAR_S} | round_trips_s)
    await reader.survey()
    return reader


async def test_near_voters_share_evenly_and_streams_leave_a_distant_one():
    reader = await surveyed(b=FAR_S)
    assert reader.shares() == {"a": 30, "c": 30}
    assert {reader.in_order(key, key)[-1] for key in KEYS} == {"b"}
    assert reader.is_left("b")
    assert reader.is_kept("a")


async def test_the_zones_of_a_distant_region_are_equally_near():
    reader = await surveyed(a=FAR_S, b=FAR_S + 0.002, c=FAR_S + 0.008)
    assert reader.shares() == {"a": 20, "b": 20, "c": 20}


async def test_a_distant_nonvoter_attracts_nobody_even_while_it_is_measured():
    reader = await surveyed(far=FAR_S)
    await reader.survey()
    assert reader.used_during_surveys == reader.shares().keys() == {*"abc"}
    assert reader.is_left("far")
    assert reader.is_kept("a")


async def test_a_near_nonvoter_gets_the_share_of_a_distant_one():
    reader = await surveyed(far=FAR_S, near=NEAR_S)
    assert reader.shares().keys() == {"near"}


async def test_a_reader_beside_a_distant_nonvoter_uses_it_while_it_is_current():
    reader = await surveyed(a=FAR_S, b=FAR_S, c=2 * FAR_S, beside=NEAR_S)
    assert reader.shares().keys() == {"beside"}
    reader.lagging.add("beside")
    await reader.survey()
    assert reader.shares() == {"a": 30, "b": 30}
    assert reader.is_kept("a")


async def test_the_next_nearest_nodes_are_the_fallback_until_a_near_one_returns():
    reader = await surveyed(b=FAR_S, c=3 * FAR_S, far=2 * FAR_S)
    for lost, fallback in (("a", "b"), ("b", "far"), ("far", "c")):
        reader.lose(lost)
        assert reader.shares().keys() == {fallback}
        await reader.survey()
        assert reader.is_kept(fallback)
    reader.times_s["a"] = repeat(NEAR_S)
    await reader.survey()
    assert reader.shares().keys() == {"a"}
    assert reader.is_left("c")


async def test_no_stream_leaves_for_a_near_node_that_is_silent():
    reader = await surveyed(b=FAR_S, c=FAR_S)
    reader.times_s["a"] = repeat(math.inf)
    await reader.survey()
    assert reader.is_kept("b")


async def test_a_named_node_comes_first_although_it_is_distant():
    reader = await surveyed(b=FAR_S)
    assert reader.in_order(0, 0, first="b")[0] == "b"


async def test_a_handshake_and_late_answers_are_no_distance():
    reader = Reader(a=NEAR_S, b=NEAR_S, c=NEAR_S)
    reader.times_s["b"] = chain(repeat(FAR_S, FIRST_CALLS - 1), repeat(NEAR_S))
    await reader.survey()
    assert reader.shares() == {"a": 20, "b": 20, "c": 20}


@pytest.mark.parametrize("late_s", [FAR_S, math.inf])
async def test_a_node_stays_near_until_it_has_been_slow_for_long(late_s):
    reader = await surveyed()
    reader.times_s["b"] = repeat(late_s)
    await reader.survey(KEPT_CALLS - 1)
    assert reader.shares() == {"a": 20, "b": 20, "c": 20}
    assert reader.is_kept("b")
    await reader.survey()
    assert reader.shares() == {"a": 30, "c": 30}


@pytest.mark.parametrize("seed", range(5))
async def test_a_busy_machine_neither_narrows_the_choice_nor_hides_a_distant_node(seed):
    def noisy_s(name):
        chance = random.Random(f"{seed} {name}")
        while True:
            yield chance.uniform(0.005, 0.05)

    reader = Reader(a=NEAR_S, b=NEAR_S, c=NEAR_S, far=FAR_S)
    reader.times_s = {name: noisy_s(name) for name in "abc"} | {"far": repeat(FAR_S)}
    for _ in range(2 * KEPT_CALLS):
        await reader.survey()
        assert reader.shares() == {"a": 20, "b": 20, "c": 20}


async def test_one_lucky_call_does_not_make_the_other_nodes_distant():
    reader = Reader(a=0.03, b=0.03, c=0.03)
    reader.times_s["a"] = chain([NEAR_S], repeat(0.03))
    await reader.survey()
    assert reader.shares() == {"a": 20, "b": 20, "c": 20}
