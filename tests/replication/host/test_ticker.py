"""The ticks of a node, and how few wake-ups they need while there is no traffic."""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable
from itertools import count, pairwise
from types import SimpleNamespace

import pytest

from matchengine.replication.backends.native.rest import Rest
from matchengine.replication.backends.native.ticker import Ticker
from matchengine.replication.raft.messages import Answered, Applied, Received, Unanswered, Written
from matchengine.replication.raft.proposals import Command
from matchengine.replication.raft.raft import Raft, bootstrap
from matchengine.replication.raft.settings import FAST, HASHICORP, RaftConfig, Timing
from matchengine.replication.raft.types import Configuration, Role, Server

TICK_S = 0.01


class VirtualLoop:
    """A loop whose time jumps to the next callback."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = count()
        self._cancelled: set[int] = set()

    def time(self) -> float:
        return self.now

    def call_at(self, when: float, callback: Callable[[], None]) -> SimpleNamespace:
        number = next(self._numbers)
        heapq.heappush(self._due, (when, number, callback))
        return SimpleNamespace(cancel=lambda: self._cancelled.add(number))

    def run_until(self, end: float) -> None:
        while self._due and self._due[0][0] <= end:
            when, number, callback = heapq.heappop(self._due)
            if number not in self._cancelled:
                self.now = max(self.now, when)
                callback()
        self.now = max(self.now, end)

    def stand_still(self, until: float) -> None:
        """Nothing runs before ``until``."""
        self.now = until


class Pauses:
    """Allows ``allowed`` ticks together."""

    def __init__(self, allowed: int = 1) -> None:
        self.allowed = allowed
        self.disturbances = 0

    def ticks(self) -> int:
        return self.allowed

    def disturb(self) -> None:
        self.disturbances += 1


# --- the ticker ---------------------------------------------------------------------------


@pytest.fixture
def loop() -> VirtualLoop:
    return VirtualLoop()


def ticking(loop: VirtualLoop, pauses: Pauses) -> tuple[Ticker, list[float]]:
    ticks: list[float] = []
    return Ticker(loop, TICK_S, lambda: ticks.append(round(loop.now, 6)), pauses), ticks


def test_ticks_come_at_their_interval(loop):
    _, ticks = ticking(loop, Pauses())
    loop.run_until(1.001)
    assert len(ticks) == 100


def test_ticks_come_together_if_that_is_allowed(loop):
    _, ticks = ticking(loop, Pauses(4))
    loop.run_until(0.0901)
    assert ticks == [0.01] + 4 * [0.05] + 4 * [0.09]


def test_an_event_finds_the_ticks_that_were_due_before_it(loop):
    ticker, ticks = ticking(loop, Pauses(4))
    loop.run_until(0.035)
    ticker.catch_up()
    assert ticks == [0.01, 0.035, 0.035]
    loop.run_until(0.0501)
    assert ticks[3:] == [0.05, 0.05]


def test_single_ticks_come_back_at_once(loop):
    pauses = Pauses(4)
    ticker, ticks = ticking(loop, pauses)
    loop.run_until(0.015)
    pauses.allowed = 1
    ticker.adjust()
    loop.run_until(0.0401)
    assert ticks == [0.01, 0.02, 0.03, 0.04]


@pytest.mark.parametrize("together", [1, 4])
def test_ticks_missed_in_a_stall_are_dropped(loop, together):
    pauses = Pauses(together)
    ticker, ticks = ticking(loop, pauses)
    loop.run_until(0.011)
    loop.stand_still(5.0)
    ticker.catch_up()  # some loops serve their sockets before their timers
    pauses.allowed = 1
    loop.run_until(5.0)
    assert 1 <= len(ticks[1:]) <= together + 1
    assert pauses.disturbances


def test_a_stall_is_told_in_the_log_and_the_next_one_only_after_a_while(loop, caplog):
    caplog.set_level("INFO")
    ticking(loop, Pauses())
    for now in (0.31, 1.0, 9.0, 11.0):
        loop.stand_still(now)
        loop.run_until(now)
    assert caplog.messages == [f"the event loop stood still for {ms} ms" for ms in (300, 1990)]


def test_slow_ticks_end_at_once_and_are_not_made_up_for(loop):
    ticker, ticks = ticking(loop, Pauses())
    ticker.slow_down(10)
    loop.run_until(0.25)
    ticker.slow_down(1)
    loop.run_until(0.275)
    assert ticks == [0.1, 0.2, 0.26, 0.27]


def test_a_stopped_ticker_is_silent(loop):
    ticker, ticks = ticking(loop, Pauses())
    ticker.stop()
    loop.run_until(1.0)
    assert ticks == []


def test_an_event_behind_the_stop_plans_no_tick(loop):
    pauses = Pauses()
    ticker, ticks = ticking(loop, pauses)
    ticker.stop()
    pauses.allowed = 5
    ticker.adjust()
    loop.run_until(1.0)
    assert ticks == []


# --- a cluster at rest --------------------------------------------------------------------


class Node:
    """A core that is driven as in a node, on virtual time."""

    def __init__(self, cluster: Cluster, name: str, timing: Timing, seed: int, rest: type) -> None:
        self._cluster, self._loop, self._name = cluster, cluster.loop, name
        self.raft = Raft(RaftConfig(name, name, timing), bootstrap(MEMBERS), random.Random(seed))
        self.wakes = 0
        self.heartbeats: list[float] = []
        self.is_dead = False
        self._calls: dict[int, Callable[[object], None]] = {}
        self._heartbeat_ticks: dict[str, int] = {}
        self.ticker = Ticker(self._loop, TICK_S, self._tick, rest(self.raft.core, self._heartbeat_ticks))
        self._woken_at = -1.0

    def _note_wake(self) -> None:
        if self._loop.now != self._woken_at:
            self._woken_at = self._loop.now
            self.wakes += 1

    def _tick(self) -> None:
        self._note_wake()
        if not self.is_dead:
            self.raft.tick()
            self._loop.call_at(self._loop.now, self.pump)

    def step(self, event: object) -> None:
        if not self.is_dead:
            self._note_wake()
            self.raft.step(event)
            self._loop.call_at(self._loop.now, self.pump)

    def receive(self, sender: str, request: object, answer: Callable[[object], None]) -> None:
        if not self.is_dead:
            self.ticker.catch_up()
            token = next(self._cluster.tokens)
            self._calls[token] = answer
            self.step(Received(token, sender, sender, request))

    def pump(self) -> None:
        self.ticker.catch_up()
        while self.raft.has_ready():
            ready = self.raft.ready()
            self.raft.advance()
            if ready.write is not None:
                self._cluster.later(lambda number=ready.write.number: self.step(Written(number)))
            for respond in ready.responses:
                self._calls.pop(respond.token)(respond.response)
            for send in ready.requests:
                self._cluster.send(self, send.to.id, send.request)
            if ready.apply:
                self.raft.step(Applied(ready.apply[-1].index))
        self.ticker.adjust()

    def call(self, to: Node, request: object) -> None:
        """Send ``request`` and take the answer."""
        if getattr(request, "is_heartbeat", False):
            self.heartbeats.append(self._loop.now)
            self._heartbeat_ticks[to._name] = self.raft.core.now

        def answer(response: object) -> None:
            self._cluster.later(lambda: self.step(Answered(to._name, request, response)))

        self._cluster.later(lambda: to.receive(self._name, request, answer))
        if to.is_dead:
            self._cluster.later(lambda: self.step(Unanswered(to._name, request)))


MEMBERS = Configuration(tuple(Server(name, name) for name in "abc"))


class Single:
    """Allows no ticks together."""

    def __init__(self, *_: object) -> None:
        pass

    def ticks(self) -> int:
        return 1

    def disturb(self) -> None:
        pass


class Cluster:
    """Three nodes; messages and writes take ``delay_s``."""

    delay_s = 0.001

    def __init__(self, timing: Timing = FAST, seed: int = 1, rest: type = Rest) -> None:
        self.loop, self.tokens = VirtualLoop(), count(1)
        self.nodes = {name: Node(self, name, timing, seed * 10 + i, rest) for i, name in enumerate("abc")}

    def later(self, action: Callable[[], None]) -> None:
        self.loop.call_at(self.loop.now + self.delay_s, action)

    def send(self, sender: Node, to: str, request: object) -> None:
        sender.call(self.nodes[to], request)

    def runs(self, seconds: float) -> None:
        self.loop.run_until(self.loop.now + seconds)

    @property
    def leader(self) -> Node | None:
        return next((n for n in self.nodes.values() if n.raft.core.role is Role.LEADER and not n.is_dead), None)

    def wakes_a_second(self) -> dict[Role, float]:
        for node in self.nodes.values():
            node.wakes = 0
        self.runs(10)
        return {node.raft.core.role: node.wakes / 10 for node in self.nodes.values()}


@pytest.mark.parametrize(("timing", "interval_s"), [(FAST, 0.04), (HASHICORP, 0.1)])
def test_a_cluster_at_rest_is_woken_only_for_heartbeats_which_stay_punctual(timing, interval_s):
    cluster = Cluster(timing)
    cluster.runs(10)
    leader = cluster.leader
    wakes = cluster.wakes_a_second()
    sent = sorted(set(leader.heartbeats))
    assert [later - earlier for earlier, later in pairwise(sent)] == pytest.approx([interval_s] * (len(sent) - 1))
    # The leader is woken for sending and for the answers, a follower for each heartbeat.
    assert wakes[Role.LEADER] <= 2 / interval_s + 1
    assert wakes[Role.FOLLOWER] <= 1 / interval_s + 1
    assert leader is cluster.leader and leader.raft.core.term == 2


def test_a_command_brings_back_single_ticks_for_a_while():
    cluster = Cluster()
    cluster.runs(10.015)
    leader = cluster.leader
    leader.raft.propose(1, Command(b"x", 0))
    leader.pump()
    # The commit index is sent one tick after the append, so followers do not wait for the next heartbeat.
    cluster.runs(0.015)
    assert {node.raft.core.log.applied for node in cluster.nodes.values()} == {leader.raft.core.log.last_index}
    for node in cluster.nodes.values():
        node.wakes = 0
    cluster.runs(0.5)
    assert min(node.wakes for node in cluster.nodes.values()) >= 50


def test_a_late_heartbeat_brings_back_single_ticks_for_a_while():
    """On a busy machine the election timer has to count as it did before there was any rest."""
    cluster = Cluster()
    cluster.runs(10)
    cluster.delay_s = 0.05
    cluster.runs(0.04)
    cluster.delay_s = 0.001
    cluster.runs(0.2)
    followers = [node for node in cluster.nodes.values() if node is not cluster.leader]
    for node in followers:
        node.wakes = 0
    cluster.runs(0.5)
    assert min(node.wakes for node in followers) >= 50


def failover_s(seed: int, rest: type) -> float:
    """The time without a leader after the leader of a cluster at rest has died."""
    cluster = Cluster(seed=seed, rest=rest)
    cluster.runs(5 + seed * 0.007)
    cluster.leader.is_dead = True
    died = cluster.loop.now
    while cluster.leader is None:
        cluster.runs(0.001)
    return cluster.loop.now - died


def test_a_leader_that_dies_at_rest_is_replaced_as_soon_as_any_other():
    rested, single = ([failover_s(seed, rest) for seed in range(1, 41)] for rest in (Rest, Single))
    assert sum(rested) / 40 == pytest.approx(sum(single) / 40, abs=0.015)
    assert min(rested) == pytest.approx(min(single), abs=0.015)  # no follower gives up too soon
