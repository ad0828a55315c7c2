"""A node whose clock is far from those of the others stamps no entry, on either backend."""

import asyncio
import re
import time
from types import SimpleNamespace

import pytest
from backend_nodes import leads
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.errors import NotLeaderError
from matchengine.replication.host import clock_watch
from matchengine.replication.server.cluster import PeerService
from matchengine.replication.server.metrics import MetricsPage
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub, PeerServicer

DAY_NS = 86_400 * 10**9


def set_clock(node, offset_ns):
    node.group.clock.read_ns = lambda: time.time_ns() + offset_ns


def days_off(node):
    """Of each command's stamp."""
    return [round((entry.appended_at - time.time_ns()) / DAY_NS) for entry in node.machine.seen]


async def cluster(nodes, names):
    first = await nodes.led(names[0])
    others = [await nodes.join(first, name) for name in names[1:]]
    index = await first.barrier()
    for node in others:
        await node.wait_applied(index)
    return [first, *others]


async def new_leader(others):
    return await until(lambda: next((node for node in others if node.is_leader), None))


@on_each_backend
@pytest.mark.parametrize(("names", "days"), [("abc", 1), ("abc", -1), ("ab", 1)])
@pytest.mark.ci
async def test_a_leader_whose_clock_jumps_gives_way_without_a_stamp(nodes, engine, names, days, caplog):
    a, *others = await cluster(nodes, names)
    await a.propose(b"before")
    set_clock(a, days * DAY_NS)
    with pytest.raises(NotLeaderError):
        await a.propose(b"at once")
    leader = await new_leader(others)
    await leader.propose(b"after")
    assert (leader.machine.commands, days_off(leader)) == ([b"before", b"after"], [0, 0])
    async with service_channel(a.config.address) as channel:
        status = await ClusterStub(channel).Status(StatusRequest())
    assert round(status.clock_offset_ms / 86_400_000) == days
    (line,) = re.findall(rb"(?m)^matchengine_clock_offset_seconds (.*)", await MetricsPage(a).make())
    assert round(float(line) / 86_400) == days
    set_clock(a, 0)
    await leader.transfer_leadership("a")
    await leads(a)
    await a.propose(b"set again")
    assert re.search(rf"the clock of node a is 86,\d+\.\d s {'ahead of' if days > 0 else 'behind'}", caplog.text)


@on_each_backend
@pytest.mark.ci
async def test_a_node_that_leads_before_its_first_comparison_stamps_nothing(nodes, engine, monkeypatch):
    monkeypatch.setattr(clock_watch, "_FIRST_S", 3600)
    monkeypatch.setattr(clock_watch, "_INTERVAL_S", 3600)
    a, b, c = await cluster(nodes, "abc")
    set_clock(c, DAY_NS)
    first = asyncio.get_running_loop().create_future()
    c.on_leadership(lambda leading: leading and first.set_result(c.propose(b"at once")))
    assert c.group.clock.offset_ns is None
    await a.transfer_leadership("c")
    with pytest.raises(NotLeaderError):
        await (await first)
    leader = await new_leader([a, b])
    await leader.propose(b"after")
    assert (leader.machine.commands, days_off(leader)) == ([b"after"], [0])


@on_each_backend
async def test_a_single_voter_goes_on_in_order_and_with_the_time_that_it_has_checked(nodes, engine, caplog):
    a = await nodes.led()
    await a.propose(b"before")
    set_clock(a, DAY_NS)
    proposals = [a.propose(b"%d" % number) for number in range(3)]
    await a.barrier()
    assert (a.machine.commands, days_off(a)) == ([b"before", b"0", b"1", b"2"], [0, 1, 1, 1])
    await asyncio.gather(*proposals)
    assert "the clock of node a has jumped by +86400.0 s" in caplog.text


@pytest.mark.ci
async def test_voters_that_cannot_tell_their_time_do_not_stop_a_leader(nodes, monkeypatch):
    monkeypatch.setattr(PeerService, "ReadClock", PeerServicer.ReadClock)  # UNIMPLEMENTED
    a, b, _ = await cluster(nodes, "abc")
    await a.transfer_leadership("b")
    await leads(b)
    await b.propose(b"after")
    assert days_off(b) == [0]


@pytest.mark.ci
async def test_a_voter_that_hangs_does_not_delay_a_new_leader(nodes, monkeypatch):
    monkeypatch.setattr(clock_watch, "_ASK_S", 3600)
    tell = PeerService.ReadClock

    async def hang_at_a(self, request, context):
        if self._node.config.id == "a":
            await asyncio.Event().wait()
        return await tell(self, request, context)

    monkeypatch.setattr(PeerService, "ReadClock", hang_at_a)
    a, b, _ = await cluster(nodes, "abc")
    await a.transfer_leadership("b")
    await leads(b)
    await b.propose(b"after")
    assert days_off(b) == [0]


def both_clocks_later(by_ns):
    return SimpleNamespace(time_ns=lambda: time.time_ns() + by_ns, monotonic_ns=lambda: time.monotonic_ns() + by_ns)


@pytest.mark.ci
async def test_a_confirmed_clock_stays_so_while_the_voters_are_silent_but_not_across_a_pause(nodes, monkeypatch):
    a, b = await cluster(nodes, "ab")
    await b.stop()
    for seconds, is_confirmed in ((10, True), (20, True), (1000, False)):
        monkeypatch.setattr(clock_watch, "time", both_clocks_later(seconds * 10**9))
        await a.group.clock._compare(is_urgent=False)
        assert bool(a.group.now_ns()) is is_confirmed
