"""A handover that the host begins goes to a near voter that can lead, on either backend."""

import time

import pytest
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.errors import RefusedError
from matchengine.replication.host.link_probes import LinkProbes


@pytest.fixture
def round_trips_s(monkeypatch):
    found = {"far": 0.2, "near": 0.001}
    monkeypatch.setattr(LinkProbes, "round_trips_s", found)
    return found


async def regions(nodes):
    leader = await nodes.led("a")
    members = [leader, await nodes.join(leader, "far"), await nodes.join(leader, "near")]
    for node in members:
        await node.group.clock._compare(is_urgent=False)  # instead of a second of waiting
    await until(lambda: all(node.group.now_ns() for node in members))
    return members


async def successor_among(*others):
    return await until(lambda: next((node.config.id for node in others if node.is_leader), None))


def set_wrong_clock(node):
    node.group.clock.read_ns = lambda: time.time_ns() + 86_400 * 10**9


async def stop(leader):
    await leader.stop()


async def transfer(leader):
    await leader.transfer_leadership()


async def wrong_clock(leader):
    set_wrong_clock(leader)
    leader.group.clock.leadership_changed(True)


on_each_occasion = pytest.mark.parametrize("occasion", [stop, transfer, wrong_clock])


@on_each_backend
@on_each_occasion
async def test_the_near_voter_takes_over(nodes, engine, round_trips_s, occasion):
    leader, far, near = await regions(nodes)
    await occasion(leader)
    assert await successor_among(far, near) == "near"


async def test_a_near_voter_takes_over_before_it_has_been_probed(nodes, round_trips_s, monkeypatch):
    leader, far, near = await regions(nodes)
    del round_trips_s["near"]
    round_trips_s["far"] = 5.0
    answer = far.group.snapshot_turns.answer

    async def answer_late(request):
        await until(lambda: not leader.is_leader)
        return await answer(request)

    monkeypatch.setattr(far.group.snapshot_turns, "answer", answer_late)
    await leader.transfer_leadership()
    assert await successor_among(far, near) == "near"


@on_each_backend
@pytest.mark.parametrize("fault", ["down", "wrong clock", "long snapshot"])
async def test_the_distant_voter_takes_over_if_the_near_one_cannot(nodes, engine, round_trips_s, fault):
    leader, far, near = await regions(nodes)
    if fault == "down":
        await near.stop()
    elif fault == "wrong clock":
        set_wrong_clock(near)
    else:
        near.group.snapshot_turns._has_claimed = True
    term = leader.group.term
    await leader.transfer_leadership()
    assert await successor_among(far, near) == "far"
    assert far.group.term == term + 1


@on_each_occasion
async def test_the_next_voter_is_tried_if_the_transfer_fails(nodes, round_trips_s, occasion, monkeypatch):
    leader, far, near = await regions(nodes)
    transfer_to = leader.group._transfer_to
    tried = []

    async def fail_for_near(target):
        tried.append(target)
        if target == "near":
            raise RefusedError("the transfer has timed out")
        await transfer_to(target)

    monkeypatch.setattr(leader.group, "_transfer_to", fail_for_near)
    await occasion(leader)
    assert await successor_among(far, near) == "far"
    assert tried == ["near", "far"]
