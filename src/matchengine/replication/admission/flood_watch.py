"""Ends connections that keep gRPC from reading the others.

One thread of gRPC reads all connections, and it stays with one that always has more.  Requests cannot do that, because
flow control bounds them.  Other frames of HTTP/2 can, such as settings: while a client floods a node with them, all
others wait.

While gRPC's thread has work, the watch has it answer a small question every now and then.  If the thread works instead
of answering, the only connection that is being read is the one to end.  So is one that gives up its calls all the time.
A host that floods the node a second time gets no new connections for a while.

Rules of this file.  Large requests keep the thread busy as well, but not for long: flow control bounds what it reads
before it hands them over.  A connection is ended only after several times that, so a peer can send a snapshot, and a
client many large batches.  Only hosts that have flooded the node just before get less.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import Awaitable, Callable
from typing import Final

import grpc

from matchengine.replication.admission.accepted_connections import AcceptedConnections, OpenConnection
from matchengine.replication.admission.held_hosts import HeldHosts
from matchengine.replication.admission.looks import next_look

logger = logging.getLogger(__name__)

#: Time between two questions, in seconds; after a flood they are more frequent for a while.
_LOOK_S: Final = 0.5
_ALARMED_LOOK_S: Final = 0.01
_ALARM_S: Final = 20.0
#: A thread that has taken less processor time between two looks is not flooded, in seconds.  It is not asked, because
#: a question wakes four threads.
_IDLE_S: Final = 0.002
#: A host is held for less than that, so it is held again at its next flood.
_HOLD_S: Final = 10.0
#: Processor time that the thread may take before it answers, in seconds.  Large requests over TLS took up to 0.054.
_TIMEOUT_S: Final = 0.25
#: The same for connections of a host that has flooded the node in the last ``_ALARM_S``.
_ALARMED_TIMEOUT_S: Final = 0.05
#: Time between two looks at what is being read, in seconds.
_STEP_S: Final = 0.005
#: Part of the name that Python gives to gRPC's thread.
_THREAD: Final = "_poll_wrapper"


class FloodWatch:
    """Watches over ``accepted``, and has the hosts ``held`` that flood the node again."""

    def __init__(self, accepted: AcceptedConnections, held: HeldHosts) -> None:
        self._accepted = accepted
        self._held = held
        #: The hosts that have flooded the node, and until when they are remembered.
        self._alarms: dict[str, float] = {}

    async def keep(self) -> None:
        """Ask again and again, until this is cancelled."""
        # It never connects, so it always waits for a state that it does not have: gRPC's thread says so at once.
        async with grpc.aio.insecure_channel("ipv4:127.0.0.1:1") as channel:
            while True:
                answer = asyncio.ensure_future(channel.wait_for_state_change(grpc.ChannelConnectivity.READY))
                try:
                    await self._wait(answer)
                finally:
                    answer.cancel()
                self._alarms = {host: until for host, until in self._alarms.items() if until > time.monotonic()}
                await (asyncio.sleep(_ALARMED_LOOK_S) if self._alarms else _wait_for_work())

    async def end_reported(self, next_flood: Callable[[], Awaitable[str]]) -> None:
        """End each connection that ``next_flood()`` names, until this is cancelled."""
        while True:
            name = await next_flood()
            for connection in await self._connections():
                if connection.name == name:
                    self._end(connection, "gave up its calls all the time")

    async def _wait(self, answer: asyncio.Future[None]) -> None:
        """Return when gRPC's thread has answered, and end what keeps it from that."""
        began_s = _worked_s()
        while not (await asyncio.wait((answer,), timeout=_STEP_S))[0]:
            worked_s = _worked_s() - began_s
            if worked_s > (_ALARMED_TIMEOUT_S if self._alarms else _TIMEOUT_S):
                before = await self._connections()
                await asyncio.wait((answer,), timeout=_STEP_S)
                flood = most_read(before, await self._connections())
                if flood is None or answer.done():
                    continue
                if worked_s > _TIMEOUT_S or flood.peer[0] in self._alarms:
                    self._end(flood, "kept the node from reading any other")
                    began_s = _worked_s()

    async def _connections(self) -> list[OpenConnection]:
        return await self._accepted.among(self._accepted.handles())

    def _end(self, flood: OpenConnection, harm: str) -> None:
        host = flood.peer[0]
        if host in self._alarms:
            self._held.hold(host, _HOLD_S, f"another one of them {harm}")
        else:
            logger.warning("ended a connection of %(host)s, which %(harm)s", {"host": host, "harm": harm})
        self._alarms[host] = time.monotonic() + _ALARM_S
        self._accepted.end(flood)


def most_read(before: list[OpenConnection], after: list[OpenConnection]) -> OpenConnection | None:
    """The connection from which the most was read between two looks; None if nothing was."""
    earlier = {(each.handle, each.peer): each.received - each.unread for each in before}
    read = {each: each.received - each.unread - earlier.get((each.handle, each.peer), 0) for each in after}
    most = max(read, key=read.__getitem__, default=None)
    return most if most is not None and read[most] > 0 else None


async def _wait_for_work() -> None:
    """Return at the first look before which gRPC's thread was not idle."""
    while True:
        before_s = _worked_s()
        await next_look(_LOOK_S)
        if _worked_s() - before_s >= _IDLE_S:
            return


def _worked_s() -> float:
    """Processor time of gRPC's thread, in seconds; 0 if there is none, or if the system does not tell, as macOS."""
    if not hasattr(time, "pthread_getcpuclockid"):
        return 0.0
    for thread in threading.enumerate():
        if _THREAD in thread.name and thread.ident is not None:
            return time.clock_gettime(time.pthread_getcpuclockid(thread.ident))
    return 0.0
