"""Clients that watch a query: the real watches of a node, on a simulated connection.

The real client's side needs asyncio and gRPC.  A watcher here follows its rule: when a stream fails or is no longer
confirmed, open one at the next node.
"""

from __future__ import annotations

from functools import partial
from typing import Final, Protocol

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.client.watches import REOPEN_S, SILENCE_S
from matchengine.replication.ingress.watches import Update
from matchengine.replication.raft.types import Index
from matchengine.testing.simulator.client_streams import Connection
from matchengine.testing.simulator.services import SimulatedServices
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.timeline import MS, SECOND

#: For so long the transport is busy with an update, and further results replace each other.
_WRITE_MS: Final = (0, 200)
#: So many streams end after a confirmation although nothing is wrong, as when a proxy closes them.
_CLOSED: Final = 0.3


class WatchObserver(Protocol):
    """Hears what watchers are told."""

    def known(self) -> Index:
        """The newest index of which any client knows now."""
        ...

    def watched(self, watcher: SimulatedWatcher, update: Update) -> None:
        """``watcher`` has received an update, and is about to take it."""
        ...


class SimulatedWatcher:
    """Watches one query for the whole run, from the machine of the client ``client``, whose links it shares."""

    def __init__(self, observer: WatchObserver, network: SimulatedNetwork, client: str, number: int) -> None:
        self._observer = observer
        self._network = network
        self._client = client
        self._timeline = network.context.timeline
        self._chance = network.context.stream("watcher", number)
        self.id = f"w{number}"
        self.query = self._chance.randrange(0, network.context.workload.queries)
        #: Its last result, and the index as of which that holds.
        self.answer = b""
        self.applied: Index = 0
        #: The node of its stream, and the newest index of which a client knew when the stream began.
        self.node = ""
        self.known: Index = 0
        self._turn = number
        self._stream: Connection | None = None
        self._silent_at = 0
        self._timeline.after(self._chance.randrange(0, SECOND), self._open)

    def _open(self) -> None:
        hosts = self._network.known_hosts()
        self._turn += 1
        host = hosts[self._turn % len(hosts)]
        self.node, self.known = host.id, self._observer.known()
        stream: Connection = Connection(self._network, self._client, host.address, lambda _why: self._close(stream))
        self._stream = stream
        self._confirmed(stream)
        if (services := stream.services) is not None:
            stream.to_server(self._begin, stream, services)

    def _take(self, stream: Connection, update: Update) -> None:
        if stream is not self._stream:
            return
        self._observer.watched(self, update)
        self.answer, self.applied = update.answer or self.answer, update.applied
        # In the end streams stay, so that a new one does not hide that an old one has missed the newest result.
        may_close = update.is_confirmed and update.answer is None and not self._network.context.is_closing
        if may_close and self._chance.happens(_CLOSED):
            self._close(stream)
        elif update.is_confirmed:
            self._confirmed(stream)

    def _confirmed(self, stream: Connection) -> None:
        self._silent_at = self._timeline.now + round(SILENCE_S * SECOND)
        self._timeline.at(self._silent_at, self._close_if_silent, stream)

    def _close_if_silent(self, stream: Connection) -> None:
        if self._timeline.now >= self._silent_at:
            self._close(stream)

    def _close(self, stream: Connection) -> None:
        if stream is self._stream:
            self._stream = None
            self._timeline.after(round(REOPEN_S * SECOND), self._open)

    # --- in the node's process -------------------------------------------------------------

    def _begin(self, stream: Connection, services: SimulatedServices) -> None:
        services.process.coroutines.start(self._serve(stream, services))

    async def _serve(self, stream: Connection, services: SimulatedServices) -> None:
        try:
            await services.watches.serve(b"%d" % self.query, partial(self._send, stream, services))
        except MatchEngineError:
            stream.to_client(self._close, stream)

    async def _send(self, stream: Connection, services: SimulatedServices, update: Update) -> None:
        if stream is not self._stream:
            raise StoppedError("the client has gone")
        stream.to_client(self._take, stream, update)
        await services.sleep(self._chance.skewed(*_WRITE_MS) * MS / SECOND)
