"""Watches: the result of a query now, and again whenever it changes.

Rules of this file.  A watch begins with a linearizable read, so its results are never older than those that its client
got from another node.  Later results come from this node's replica, which may lag or be cut off, so the node regularly
confirms with the leader that it is up to date.  Nothing is queued: a slow watcher gets only the newest result.
"""

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, NoReturn

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.ingress.contracts import Signal, WatchSource
from matchengine.replication.ingress.linearizable_read import read_index, wait_readable
from matchengine.replication.raft.types import Index

#: The minimum time between two evaluations of the watched queries, which leaves the node time for commands.
PAUSE_S: Final = 0.01
#: The time between two confirmations.  One confirmation serves all watches of a node.
CONFIRM_S: Final = 1.0


class Update(NamedTuple):
    """See ``WatchResponse`` in ``proto/matchengine/v1/machine.proto``."""

    answer: bytes | None
    applied: Index
    is_confirmed: bool


class _Watched:
    """One query, which is evaluated once for all of its watchers."""

    def __init__(self) -> None:
        self.result: bytes | MatchEngineError = b""
        self.version: object = None
        self.applied: Index = -1
        #: Used as an ordered set, so that runs of the simulator are reproducible.
        self.signals: dict[Signal, None] = {}

    def wake(self) -> None:
        for signal in self.signals:
            signal.set()


class Watches:
    """The watches of one node.  :meth:`publish` and :meth:`confirm` have to run while it serves.

    ``query(request)`` answers from the machine's current state.  ``version(request)`` returns a value that changes
    whenever the answer changes, or None if there is no such value.  Both may raise MatchEngineError.
    """

    def __init__(
        self,
        node: WatchSource,
        query: Callable[[bytes], bytes],
        sleep: Callable[[float], Awaitable[object]],
        new_signal: Callable[[], Signal],
        version: Callable[[bytes], object] = lambda _request: None,
    ) -> None:
        self._node = node
        self._query = query
        self._version = version
        self._sleep = sleep
        self._new_signal = new_signal
        self._watched: dict[bytes, _Watched] = {}
        self._has_watchers = new_signal()
        self._confirmations = 0

    async def serve(self, request: bytes, send: Callable[[Update], Awaitable[None]]) -> NoReturn:
        """Send the updates of one watch until cancelled; raises MatchEngineError if the query or the node fails."""
        await read_index(self._node)
        watched, signal = self._watched.setdefault(request, _Watched()), self._new_signal()
        watched.signals[signal] = None
        self._has_watchers.set()
        try:
            self._evaluate(request, watched)
            sent, confirmations = None, -1
            while isinstance(result := watched.result, bytes):
                signal.clear()
                is_confirmed, confirmations = confirmations != self._confirmations, self._confirmations
                if is_confirmed or result != sent:
                    await send(Update(None if result == sent else result, watched.applied, is_confirmed))
                sent = result
                await signal.wait()
            raise result
        finally:
            del watched.signals[signal]
            if not watched.signals and self._watched.get(request) is watched:
                self._forget(request)

    async def publish(self) -> None:
        """Evaluate the watched queries after entries have been applied, until cancelled or the node stops."""
        applied = 0
        try:
            while True:
                await self._has_watchers.wait()
                await self._node.wait_beyond(applied)
                applied = await wait_readable(self._node, 0)
                self._evaluate_all()
                await self._sleep(PAUSE_S)
        except StoppedError:
            pass
        finally:
            self._end_all(StoppedError("the node is stopping"))

    async def confirm(self) -> None:
        """Tell the watchers regularly that their results are current, or else end their watches, until cancelled."""
        while True:
            await self._has_watchers.wait()
            await self._sleep(CONFIRM_S)
            try:
                await read_index(self._node)
            except MatchEngineError as error:
                self._end_all(error)
            else:
                self._evaluate_all()
                self._confirmations += 1
                for watched in self._watched.values():
                    watched.wake()

    def _evaluate_all(self) -> None:
        for request, watched in [*self._watched.items()]:
            self._evaluate(request, watched)

    def _evaluate(self, request: bytes, watched: _Watched) -> None:
        if watched.applied == self._node.applied:
            return
        watched.applied = self._node.applied
        try:
            version = self._version(request)
            if version is not None and version == watched.version:
                return
            watched.version = version
            result = self._query(request)
        except MatchEngineError as error:
            self._end(request, error)
        else:
            if result != watched.result:
                watched.result = result
                watched.wake()

    def _end_all(self, error: MatchEngineError) -> None:
        for request in [*self._watched]:
            self._end(request, error)

    def _end(self, request: bytes, error: MatchEngineError) -> None:
        watched = self._forget(request)
        watched.result = error
        watched.wake()

    def _forget(self, request: bytes) -> _Watched:
        if len(self._watched) == 1:
            self._has_watchers.clear()
        return self._watched.pop(request)
