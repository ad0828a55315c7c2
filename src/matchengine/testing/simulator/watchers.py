"""Clients that watch a query: the real watches of a node and the real route of a client, on simulated connections."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol

from matchengine.errors import StoppedError
from matchengine.replication.client.reads.watches import REOPEN_S, SILENCE_S
from matchengine.replication.ingress.watches import Update
from matchengine.replication.raft.types import Index
from matchengine.testing.simulator.client_streams import Connection
from matchengine.testing.simulator.node_loop import RoutedClient, SimulatedLoop
from matchengine.testing.simulator.services import SimulatedServices
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.timeline import MS, SECOND

#: For so long the transport is busy with an update, and further results replace each other.
_WRITE_MS: Final = (0, 200)
#: This share of the streams ends after a confirmation although nothing is wrong, as when a proxy closes them.
_CLOSED: Final = 0.3
#: With a shorter timeout no stream would last until its next confirmation, and new ones would hide a stale stream.
_TIMEOUTS_S: Final = (4.0, 10.0)


class WatchObserver(Protocol):
    """Hears what watchers are told."""

    def known(self) -> Index:
        """The newest index of which any client knows now."""
        ...

    def watched(self, watcher: SimulatedWatcher, update: Update) -> None:
        """``watcher`` has received an update, and is about to take it."""
        ...


class _Stream:
    """A stream of a watcher; ``known`` is the newest index of which a client knew when it began."""

    def __init__(self, known: Index) -> None:
        self.known = known
        self.node = ""
        self.has_begun = False


class SimulatedWatcher(RoutedClient):
    """Watches one query for the whole run, from the machine of the client ``client``, whose links it shares."""

    def __init__(self, observer: WatchObserver, network: SimulatedNetwork, client: str, number: int) -> None:
        super().__init__(network, client, f"w{number}", network.context.stream("watcher", number))
        self._observer = observer
        self.query = self.chance.randrange(0, network.context.workload.queries)
        #: Its last result, and the index as of which that holds.
        self.answer = b""
        self.applied: Index = 0
        #: The node of its stream, and the newest index of which a client knew when the stream began.
        self.node = ""
        self.known: Index = 0
        self._stream: _Stream | None = None
        #: That stream, or else those that are being opened.
        self._streams: list[_Stream] = []
        self.at(self.chance.random(), self._watch)

    def _watch(self) -> None:
        """Begin the watch, also after an error."""
        self._streams.clear()
        self.begin_route(_TIMEOUTS_S)
        self._open()

    def _open(self) -> None:
        self.next_turn()
        self.route.begin_with(self.addresses())
        SimulatedLoop(self, self._attempt, self._begin, self._watch)

    def _attempt(self, address: str, answered: Callable[[Any], None], failed: Callable[[str], None]) -> None:
        stream = _Stream(self._observer.known())
        self._streams.append(stream)

        def take(update: Update) -> None:
            if stream.has_begun:
                self._take(stream, update)
            else:
                answered((stream, update))

        def end(reason: str) -> None:
            if stream.has_begun:
                self._close(stream)
            else:
                failed(reason)

        self.call(address, partial(self._serve, stream, take), end)

    def _begin(self, _address: str, begun: tuple[_Stream, Update]) -> None:
        stream, update = begun
        stream.has_begun = True
        self._stream = stream
        self._streams = [stream]
        self.node = stream.node
        self.known = stream.known
        self._take(stream, update)

    def _take(self, stream: _Stream, update: Update) -> None:
        if stream is not self._stream:
            return
        self._observer.watched(self, update)
        self.answer = update.answer or self.answer
        self.applied = update.applied
        if not update.is_confirmed:
            return
        self.heard()
        self.at(self.route.doubt_at_s(SILENCE_S), self._close_if_silent, stream)
        # In the end streams stay, so that a new one does not hide that an old one has missed the newest result.
        may_close = update.answer is None and not self.context.is_closing
        if may_close and self.chance.happens(_CLOSED):
            self._close(stream)

    def _close_if_silent(self, stream: _Stream) -> None:
        if not self.is_before(self.route.doubt_at_s(SILENCE_S)):
            self._close(stream)

    def _close(self, stream: _Stream) -> None:
        if stream is self._stream:
            self._stream = None
            self._streams.clear()
            self.at(self.now_s + min(REOPEN_S, self.route.patience_s), self._open)

    # --- in the node's process -------------------------------------------------------------

    async def _serve(
        self, stream: _Stream, take: Callable[[Update], None], connection: Connection, services: SimulatedServices
    ) -> None:
        async def send(update: Update) -> None:
            if stream not in self._streams:
                raise StoppedError("the client has gone")
            connection.to_client(take, update)
            await services.sleep(self.chance.skewed(*_WRITE_MS) * MS / SECOND)

        stream.node = services.process.id
        await services.watches.serve(b"%d" % self.query, send)
