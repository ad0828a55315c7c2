"""Reads that share messages: the real queue of a client and the real stream of a node, on a simulated connection.

A read of an account passes the node's own handler, which checks the grants.
"""

import inspect
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, cast

import msgspec

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.client.contracts import ATTEMPT_S, CallFailure
from matchengine.replication.client.nodes.read_queue import QueuedRead, ReadQueue
from matchengine.replication.ingress.read_stream import ReadStream
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import SessionMachine
from matchengine.testing.simulator.client_streams import Connection
from matchengine.testing.simulator.coroutines import SimulatedSignal
from matchengine.testing.simulator.services import SimulatedServices
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.timeline import SECOND, SimulatedTimer
from matchengine.util.decoded_types import prepared
from matchengine.v1.exchange_pb2 import AccountRequest
from matchengine.venue.server.market_data import MarketDataService

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: For so long the transport is busy with a message of results, and further results gather.
_WRITE_US: Final = 300


class Question(NamedTuple):
    """A query of the workload.  With an ``account``, it needs the grant of that for its caller and for ``trader``."""

    query: int
    account: int = 0
    trader: str = ""


class ReadResult(msgspec.Struct, frozen=True):
    """The answer to the read with this id, or its error, and the index that the node had applied then."""

    id: int = 0
    index: Index = 0
    answer: object = None
    error: MatchEngineError | None = None


class SimulatedReadStream:
    """The client's end of its stream to the node at ``address``; ``identity`` is whom its certificate names."""

    def __init__(self, network: SimulatedNetwork, client: str, identity: str, address: str) -> None:
        self._timeline = network.context.timeline
        self._queue = ReadQueue(self._later, ReadResult(error=StoppedError("no answer in time")))
        self.connection = connection = Connection(network, client, address, self._failed)
        if connection.services is not None:
            answer, end = partial(connection.to_client, self._take), partial(connection.to_client, self._end)
            self._server = _ServerEnd(connection.services, identity, answer, end)

    def add(self, question: Question, done: Callable[[ReadResult], None]) -> None:
        """Begin a read, which leaves with the next :meth:`send`."""
        self._queue.add("", msgspec.msgpack.encode(question), ATTEMPT_S, done)

    def send(self) -> None:
        """Send the reads that have begun."""
        while self.connection.services is not None and self._queue.has_message:
            self.connection.to_server(self._server.receive, self._queue.next_message())

    def _later(self, delay_s: float, action: Callable[[], None]) -> SimulatedTimer:
        timer = SimulatedTimer(action)
        self._timeline.after(round(delay_s * SECOND), timer.fire)
        return timer

    def _take(self, results: Sequence[ReadResult]) -> None:
        for result in results:
            self._queue.settle(result.id, result)

    def _failed(self, why: CallFailure) -> None:
        self._end(StoppedError(why.text))

    def _end(self, error: MatchEngineError) -> None:
        self._queue.settle_all(ReadResult(error=error))


class _ServerEnd:
    """See :class:`matchengine.replication.ingress.read_stream.ReadTransport`; a client never ends its stream.

    ``answer(results)`` and ``end(error)`` carry what goes back to the client ``caller``.
    """

    def __init__(
        self,
        services: SimulatedServices,
        caller: str,
        answer: Callable[[Sequence[ReadResult]], None],
        end: Callable[[MatchEngineError], None],
    ) -> None:
        self._process = process = services.process
        self._node = _ExchangeNode(services)
        self._market_data = MarketDataService(cast("RaftNode", self._node))
        self._caller = caller
        self._answer = answer
        self._end = end
        self._messages: deque[Sequence[QueuedRead]] = deque()
        self._arrived = SimulatedSignal()
        self._stream = ReadStream(self, SimulatedSignal)
        process.coroutines.start(self._stream.read(), caller)
        process.coroutines.start(self._write(), caller)

    def receive(self, reads: Sequence[QueuedRead]) -> None:
        self._messages.append(reads)
        self._arrived.set()

    async def _write(self) -> None:
        try:
            await self._stream.write()
        except MatchEngineError as error:
            self._end(error)

    async def read(self) -> Sequence[QueuedRead]:
        while not self._messages:
            self._arrived.clear()
            await self._arrived.wait()
        return self._messages.popleft()

    async def write(self, results: Sequence[ReadResult]) -> None:
        self._answer(results)
        taken = SimulatedSignal()
        self._process.context.timeline.after(_WRITE_US, self._process.enter, taken.set)
        await taken.wait()

    def serve(self, read: QueuedRead, done: Callable[[ReadResult, int], None]) -> None:
        self._process.coroutines.start(self._serve(read, done), self._caller)

    def refusal(self, read: QueuedRead, error: MatchEngineError) -> ReadResult:
        return ReadResult(read.id, self._process.replica.applied, error=error)

    async def _serve(self, read: QueuedRead, done: Callable[[ReadResult, int], None]) -> None:
        query, account, trader = msgspec.msgpack.decode(read.request, type=prepared(Question))
        try:
            if account:
                handler = inspect.unwrap(MarketDataService.Account)  # without the part that needs gRPC
                index = (await handler(self._market_data, AccountRequest(account=account, trader=trader))).index
            else:
                index = await self._node.read_index()
        except MatchEngineError as error:
            done(self.refusal(read, error), 0)
        else:
            done(ReadResult(read.id, index, self._process.answer(query)), 0)


class _ExchangeNode:
    """A process, as far as the handler of an account's reads uses its node."""

    def __init__(self, services: SimulatedServices) -> None:
        self._process = services.process
        self.read_index = services.node.read_index

    @property
    def machine(self) -> SessionMachine:
        """The exchange in sessions of its own.  The process's own sessions hide it behind a witness."""
        return SessionMachine(self._process.user)
