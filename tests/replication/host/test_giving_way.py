"""When a node serves its replica: at once, after a pause between two steps of a long command, or with more events."""

from itertools import count
from types import SimpleNamespace

import pytest

from matchengine import NodeConfig
from matchengine.replication.backends.native.native_backend import NativeBackend
from matchengine.replication.raft.types import Role
from matchengine.replication.transport.peer_links import PeerLinks


class Loop:
    """Takes calls, and makes them when told."""

    def __init__(self, step_s):
        self.time = count(step=step_s).__next__
        self.delay_s = None
        self.soon = []
        self.later = []

    def call_soon(self, action):
        self.soon.append(action)

    def call_later(self, delay_s, action):
        self.delay_s = delay_s
        self.later.append(action)
        return SimpleNamespace(cancel=lambda: self.later.remove(action))


def engine_of(role=Role.FOLLOWER, *, backlog=0, steps=3, only_steps=True, step_s=0.002):
    engine = NativeBackend(NodeConfig("a", "127.0.0.1:7001", "nowhere"), None, None, PeerLinks())
    engine._loop = Loop(step_s)
    log = SimpleNamespace(commit=100 + backlog, last_index=100 + backlog)
    engine.replica = SimpleNamespace(
        soft_state=SimpleNamespace(role=role),
        has_only_steps_left=only_steps,
        core=SimpleNamespace(log=log),
        applied=100,
    )
    left = iter(range(steps - 1, -1, -1))
    engine.replica.pump = lambda: next(left) > 0
    engine._wake()
    engine._loop.soon.pop()()
    return engine


@pytest.mark.parametrize(
    ("given", "pauses"),
    [
        ({}, True),
        ({"role": Role.LEADER}, False),
        ({"only_steps": False}, False),
        ({"backlog": 1000}, False),
    ],
)
def test_who_pauses_before_the_next_step(given, pauses):
    loop = engine_of(**given)._loop
    assert (len(loop.soon), len(loop.later)) == ((0, 1) if pauses else (1, 0))


@pytest.mark.parametrize(("step_s", "pause_s"), [(0.0005, 0.0005), (0.05, 0.002)])
def test_a_pause_is_short_and_no_longer_than_the_step(step_s, pause_s):
    assert engine_of(step_s=step_s)._loop.delay_s == pause_s


def test_an_event_does_not_wait_for_the_pause():
    engine = engine_of()
    engine._wake()
    engine._wake()
    assert (len(engine._loop.soon), len(engine._loop.later)) == (1, 0)


def test_the_command_goes_on_after_the_pause():
    loop = engine_of()._loop
    loop.later.pop()()
    assert len(loop.later) == 1
    loop.later.pop()()
    assert (loop.soon, loop.later) == ([], [])


def test_what_happens_within_a_step_is_done_in_the_next_turn():
    engine = engine_of(steps=1)
    engine.replica.pump = lambda: engine._wake() is None
    engine._wake()
    engine._loop.soon.pop()()
    assert (len(engine._loop.soon), len(engine._loop.later)) == (0, 1)
