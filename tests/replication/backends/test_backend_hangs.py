"""Either half of a HashiCorp node lives and does nothing: others lead, what is in flight ends, nothing is lost."""

import asyncio
import os
import signal

import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.errors import EngineError, UnknownOutcomeError
from matchengine.replication.backends.hashicorp import raft_process as pulse
from matchengine.venue.client.exchange import ExchangeClient


@pytest.mark.ci
@pytest.mark.parametrize("engine", ["hashicorp"])
async def test_a_raft_process_that_hangs_ends_the_node_and_what_is_in_flight(nodes, monkeypatch):
    node = await nodes.led()
    await node.propose(b"x")
    os.kill(node.group.backend._link._process.pid, signal.SIGSTOP)
    await asyncio.to_thread(os.waitid, os.P_PID, node.group.backend._link._process.pid, os.WSTOPPED | os.WNOWAIT)
    monkeypatch.setattr(pulse, "ROUND_S", 0.01)
    in_flight = [node.propose(b"y"), node.propose(b"z")]
    barrier = asyncio.ensure_future(node.barrier())
    found = await asyncio.gather(*in_flight, return_exceptions=True)
    assert {type(error) for error in found} == {UnknownOutcomeError}
    with pytest.raises(EngineError, match="has sent nothing for 10 s; killing it"):
        await node.wait_stopped()
    await asyncio.gather(barrier, return_exceptions=True)
    monkeypatch.undo()
    again = await nodes.led(address=node.config.address)
    await again.barrier()
    assert again.machine.commands[:1] == [b"x"]


@pytest.mark.ci
@pytest.mark.parametrize("engine", ["hashicorp"])
async def test_a_raft_process_that_never_speaks_keeps_no_start_waiting(nodes, monkeypatch, tmp_path):
    program = tmp_path / "mute"
    program.write_text("#!/bin/sh\nexec sleep 1000\n")
    program.chmod(0o755)
    monkeypatch.setattr(pulse, "ROUND_S", 0.01)
    with pytest.raises(EngineError, match="has sent nothing for 10 s; killing it"):
        await nodes.start(engine_program=program)


class Rounds:
    """A loop whose timers the test runs: however late, each is one round."""

    def call_later(self, _delay, callback):
        self.next = callback
        return self

    def cancel(self):
        self.next = None


def test_silence_is_counted_in_rounds_of_this_process():
    rounds, lost = Rounds(), []
    listener = pulse.Pulse(rounds, lambda: lost.append(1))
    for heard in (3, pulse.TIMEOUT_ROUNDS):
        for _ in range(heard):
            rounds.next()
        listener.heard()
    for _ in range(pulse.TIMEOUT_ROUNDS):
        rounds.next()
    assert lost == []
    rounds.next()
    assert lost == [1]
    listener.stop()
    assert rounds.next is None


@pytest.mark.ci
async def test_a_leader_whose_state_machine_hangs_hands_over_and_catches_up(go_programs, tmp_path):
    cluster = LocalCluster(2, tmp_path, "hashicorp")
    first, second = cluster.nodes

    async def second_leads():
        status = await cluster.admin.try_status(second.address)
        return status is not None and status.role == "leader"

    try:
        await cluster.start()
        async with ExchangeClient(cluster.addresses) as client:
            first.freeze()
            await cluster.until("the other node leads", second_leads)
            # Its Raft half still has a vote, and the log: two of two are a quorum.
            await client.add_instrument("ACME", "1", "1")
            first.thaw()
            await cluster.caught_up(first)
            assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
    finally:
        first.thaw()
        await cluster.stop()
    assert "has not answered for" in (tmp_path / "node1.log").read_text()
