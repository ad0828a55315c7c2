"""Simulated clients behave as the real ones do."""

from collections import Counter
from unittest.mock import Mock

import pytest

from matchengine.errors import MatchEngineError
from matchengine.testing.simulator import Plan, context, order_entry, run
from matchengine.testing.simulator.host import End
from matchengine.testing.simulator.timeline import SECOND
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.testing.simulator.world import World


def test_one_good_address_is_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that joined after a client began to look is known to it by the others' hints only."""
    world = World(1, 3, ExchangeWorkload())
    follower = world.hosts["n1"]
    monkeypatch.setattr(world.network, "known_hosts", lambda: [follower])
    world.start()
    world.timeline.run_to(3000)
    leader = world.leader()
    assert leader is not None
    assert leader is not follower
    assert all(client.answered for client in world.clients)


def test_a_session_whose_client_has_died_does_not_begin() -> None:
    world = World(1, 1, ExchangeWorkload())
    world.start()
    driver = world.clients[0]._session.driver
    driver.end(MatchEngineError("died"))
    while world.timeline.now < SECOND:
        world.timeline.step()
    assert (driver.is_over, driver.commands.session_id) == (True, 0)


def test_answers_in_slices_survive_leaders_that_die_among_them(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each leader is killed as soon as a client holds the beginning of an answer."""
    world = World(2, 3, ExchangeWorkload())
    world.start()
    kills = answered = 0
    while world.counts["answers continued"] < 5 and kills < 60:
        world.timeline.run_to(world.timeline.steps + 5)
        answered = world.counts["answers in slices"]
        leader = world.leader()
        queues = [client.queue._queue for client in world.clients]
        if leader is not None and any(q and q[0].position for q in queues) and answered >= kills:
            leader.end_soon(End.KILLED, 0)
            leader.start()
            kills += 1
    assert world.counts["answers continued"] >= 5


@pytest.mark.usefixtures("clusters")
def test_commands_of_many_sessions_share_entries() -> None:
    """Of the commands that clients send under faults, many have no entry of their own."""
    counts: Counter[str] = Counter()
    for seed in (1, 2):  # in the second, clients send much at once
        result = run(Plan(seed, 4000))
        assert result.failure is None
        counts.update(result.counts)
    assert counts["gathered"] > counts["acknowledged"] / 20


def test_shared_reads_are_answered_and_refused_under_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(context, "_SHARED_READS", 1)
    result = run(Plan(1, 4000))
    assert result.failure is None
    assert 0 < result.counts["reads without a grant"] < result.counts["shared reads"]


def test_bytes_do_not_pass_those_that_have_arrived_during_a_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    read = []
    monkeypatch.setattr(order_entry.OrderConnection, "received", lambda _, data: read.append(data))
    port = Mock()
    connection = order_entry.ServerConnection(port, "admin c1", Mock(), Mock())
    connection.pause_reading()
    connection.received(b"first")
    connection.resume_reading()
    connection.received(b"second")
    *_, read_on = port.process.context.timeline.after.call_args.args
    read_on()
    assert b"".join(read) == b"firstsecond"
