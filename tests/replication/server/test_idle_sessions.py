"""A node ends idle sessions while it leads, and logs which sessions ended and why."""

import asyncio
import logging

import pytest

from matchengine.replication.ingress.session_expiry import SessionExpiry
from matchengine.replication.server.sessions import end_idle_sessions, log_endings
from matchengine.replication.sessions import (
    SessionLimits,
    SessionMachine,
    SessionStatus,
    command_envelope,
    end_session_envelope,
    open_envelope,
    raise_levels_envelope,
)


def bound(node):
    """Leave the node room for few answers."""
    node.machine = SessionMachine(node.machine.inner, SessionLimits(answer_bytes=60, answer_bytes_per_session=40))
    node.propose_envelope(raise_levels_envelope(node.machine.newest_levels))


async def test_every_node_logs_which_session_ended_and_why(node, caplog):
    bound(node)
    caplog.set_level(logging.INFO)
    expiry = SessionExpiry(node.machine, 10**9)
    for session in (7, 8, 9):
        node.propose_envelope(open_envelope(f"c{session}", session))
    for session in (7, 8):
        for sequence in (1, 2, 3):
            node.propose_envelope(command_envelope(session, sequence, 0, b"1"))
    node.propose_envelope(end_session_envelope(node.machine.listing()[-1].number))
    for _ in range(2):
        log_endings(expiry)
    evicted, ended = caplog.records
    assert (evicted.levelname, ended.levelname) == ("WARNING", "INFO")
    assert evicted.message.startswith("session 12 of client 'c7' was closed at entry ")
    assert "its unacknowledged answers took too much memory; it held " in evicted.message
    assert ended.message.endswith("an operator closed it; it held 0 bytes of answers")


@pytest.mark.parametrize("leads", [True, False])
async def test_only_a_leader_ends_idle_sessions(node, leads):
    bound(node)
    node.propose_envelope(open_envelope("idle", 7))
    node.lead(leads)
    expiry = SessionExpiry(node.machine, 1)
    expiry.interval_ns = 1
    ending = asyncio.create_task(end_idle_sessions(node, expiry))
    for _ in range(20):
        await asyncio.sleep(0)
    ending.cancel()
    assert node.machine.standing(7) is (SessionStatus.EXPIRED if leads else SessionStatus.OK)


async def test_endings_are_logged_once_their_entry_has_been_executed(node, caplog):
    """One entry may end sessions in several steps, and those of an index are reported together."""
    bound(node)
    caplog.set_level(logging.INFO)
    expiry = SessionExpiry(node.machine, 10**18)
    expiry.interval_ns = 1
    ending = asyncio.create_task(end_idle_sessions(node, expiry))
    for _ in range(20):
        await asyncio.sleep(0)
    for session in (7, 8, 9):
        node.propose_envelope(open_envelope("a", session))
    node.engine.machine_is_readable = False
    node.propose_envelope(end_session_envelope(node.machine.listing()[0].number))
    for _ in range(20):
        await asyncio.sleep(0)
    assert caplog.records == []
    node.engine.machine_is_readable = True
    for _ in range(20):
        await asyncio.sleep(0)
    ending.cancel()
    assert len(caplog.records) == 1
