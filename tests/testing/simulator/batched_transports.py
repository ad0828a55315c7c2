"""Simulated connections in the place of gRPC, between the library's batching client and a node's real handlers."""

import asyncio
import pickle
from collections import deque
from functools import partial
from itertools import count, islice

from matchengine.errors import MatchEngineError, NoLeaderError, RefusedError
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.client.commands.machine_commands import BatchingStream
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.ingress.linearizable_read import wait_readable
from matchengine.replication.ingress.query_batch import MAX_TURN_S, answer_batch
from matchengine.replication.ingress.request_stream import RequestStream
from matchengine.replication.server.applied_commands import AppliedCommands, memory_for
from matchengine.replication.server.machine import accept_any
from matchengine.testing.simulator.client_streams import Connection, failure
from matchengine.testing.simulator.coroutines import SimulatedSignal
from matchengine.testing.simulator.timeline import SECOND
from matchengine.v1.machine_pb2 import QueryResponse

#: The query that every node refuses.
BAD_QUERY = -1
#: A node answers so many queries of a request in one turn, and has room for so many in a response.
QUERIES_IN_TURN = 2
QUERIES_IN_RESPONSE = 4
#: The time between two turns, in which commands can be executed.
TURN_US = 2000
#: The time between two responses, in which a fault can cut a batch in two.
WRITE_US = 5000
#: How long the answers to queries are on their way back.  Commands can end meanwhile, which a later read must see.
RETURN_S = (0, 0, 0.1, 0.3)
RETRY_S = 0.05


# --- commands ------------------------------------------------------------------------------


class SimulatedBatchingStream(BatchingStream):
    """Makes requests and takes responses as the real stream does."""

    def __init__(self, client, session, _calls, address):
        self._client = client
        self._session = session
        self._window = session.window
        self._queue = session.driver.commands
        self._count = client.context.count
        self._is_cancelled = False
        self._connection = connection = Connection(client.network, client.id, address, self._failed)
        if connection.services is not None:
            answer = partial(connection.to_client, self._receive)
            end = partial(connection.to_client, self._failed)
            self._server = ServerEnd(connection.services, client.identity, answer, end)
        session.conversing(on=True)

    def write(self):
        if self._connection.services is not None:
            self._client.loop.call_soon(self._write_waiting)

    def cancel(self):
        self._is_cancelled = True
        self._session.conversing(on=False)

    def _write_waiting(self):
        while not self._is_cancelled and (numbered := self._queue.next_to_write()):
            request = self._request(numbered)
            self._count("further commands", len(request.further))
            self._count(
                "gathered commands sent again", len(self._client.gathered & {request.command, *request.further})
            )
            self._client.gathered.update(request.further)
            self._connection.to_server(self._server.receive, request)

    def _receive(self, response):
        if self._is_cancelled:
            return
        answered = islice(self._queue._queue, 1 + len(response.further))
        for place, numbered in enumerate(answered, response.place):
            self._client.positions[numbered.command] = response.index, place
        self._count("further answers", len(response.further))
        self._take(response)

    def _failed(self, why):
        self._session.driver.failed(self, why)


class ServerEnd:
    """``Machine.ApplyStream`` in a simulated process."""

    def __init__(self, services, caller, answer, end):
        self._process = process = services.process
        self._answer = answer
        self._end = end
        self._requests = deque()
        self._arrived = SimulatedSignal()
        services.node.machine = process.sessions
        services.node.group = services.node
        commands = AppliedCommands(services.node, accept_any)
        self._stream = RequestStream(commands, self, None, SimulatedSignal, RequestMemory(), memory_for)
        self._reader = process.coroutines.start(self._stream.read(), caller)
        process.coroutines.start(self._write_all(), caller)

    def receive(self, request):
        self._requests.append(request)
        self._arrived.set()

    async def read(self):
        while not self._requests:
            self._arrived.clear()
            await self._arrived.wait()
        return self._requests.popleft()

    async def write(self, response):
        self._answer(response)
        taken = SimulatedSignal()
        self._process.context.timeline.after(WRITE_US, self._process.enter, taken.set)
        await taken.wait()

    async def _write_all(self):
        try:
            await self._stream.write()
        except MatchEngineError as error:
            self._process.coroutines.cancel(self._reader)
            self._end(failure(error))


# --- queries -------------------------------------------------------------------------------


class SimulatedQueries:
    """A ``QueryTransport`` that tries any nodes.  An answer is a pickle of the node, its index and the result."""

    def __init__(self, client):
        self._client = client
        self._chance = client.context.stream("queries", client.number)

    async def send(self, request, timeout_s):
        deadline_s = self._client.loop.time() + timeout_s
        while self._client.loop.time() < deadline_s:
            response, error = await self._ask_any_node(request)
            if error is None:
                await asyncio.sleep(self._chance.choice(RETURN_S))
                return response
            if not failure(error).may_retry:
                raise error
            self._client.context.count("gathered queries sent again", len(request.further))
            await asyncio.sleep(RETRY_S)
        raise await self.timeout_error(timeout_s)

    async def timeout_error(self, timeout_s):
        return NoLeaderError(f"no answer within {timeout_s} s")

    def _ask_any_node(self, request):
        network = self._client.network
        outcome = self._client.loop.create_future()
        network.call(
            self._client.id,
            self._chance.choice(network.known_hosts()).address,
            round(ATTEMPT_S * SECOND),
            lambda services, reply: services._answer(serve_queries(services, request), reply),
            lambda *result: outcome.cancelled() or outcome.set_result(result),
        )
        return outcome


async def serve_queries(services, request):
    process = services.process
    index = await services.node.read_index()

    def answer(query):
        if int(query) == BAD_QUERY:
            raise RefusedError("no such query")
        return pickle.dumps((process.id, index, process.answer(int(query))))

    if not request.further:
        return QueryResponse(answer=answer(request.query))

    async def next_turn():
        nonlocal index
        has_come = SimulatedSignal()
        process.context.timeline.after(TURN_US, process.enter, has_come.set)
        await has_come.wait()
        index = await wait_readable(services.node, index)

    clock = partial(next, count(step=MAX_TURN_S / QUERIES_IN_TURN))
    queries = (request.query, *request.further)[:QUERIES_IN_RESPONSE]
    answers, errors = await answer_batch(queries, answer, clock, next_turn)
    process.context.count("queries left for a later request", 1 + len(request.further) - len(answers))
    return QueryResponse(answers=answers, refusals={position: str(error) for position, error in errors.items()})
