"""A node's real handlers for request ids, which need asyncio, in a simulated process; and the calls that reach them."""

import asyncio
from contextlib import nullcontext
from copy import deepcopy
from functools import cached_property, partial
from types import SimpleNamespace

import grpc
from msgspec.structs import asdict
from planting import nothing
from simulated_loop import SimulatedLoop

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.admission.quotas import CallLimits
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.client.commands.grpc_stream import GrpcStream
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.batching_channel import rpc_error
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.forwarding import Forwarder
from matchengine.replication.host.id_shares import IdShares
from matchengine.replication.host.peer_calls import settler
from matchengine.replication.ingress.request_stream import RequestStream
from matchengine.replication.server import stream_handler
from matchengine.replication.server.errors import failure_of
from matchengine.replication.server.machine import MachineService, accept_any
from matchengine.testing.simulator.client_streams import Connection, failure
from matchengine.testing.simulator.timeline import SECOND
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.venue.server.batches import OrderRate
from matchengine.venue.server.order_entry import OrderEntryService


class SimulatedNode:
    """Stands in for the ``RaftNode`` of a process, and for its ``feature_levels``."""

    cluster_id = ""
    is_stopping = False

    def __init__(self, services, network):
        self.process = process = services.process
        self.loop = SimulatedLoop(process.context.timeline, process.enter)
        self.machine = process.sessions
        self.feature_levels = self
        self.admission = SimpleNamespace(calls=CallLimits(0, 0))
        clock = SimpleNamespace(deadlines_in_log=list)
        self.group = SimpleNamespace(
            commands=services.node.commands, now_ns=process.host.now_ns, clock=clock, round_trips_s={}
        )
        self._services = services
        self._network = network

    is_leader = property(lambda self: self.process.leads)
    term = property(lambda self: self.process.replica.soft_state.term)
    leader_id = property(lambda self: self.process.replica.soft_state.leader_id)
    leader_address = property(lambda self: self.process.replica.soft_state.leader_address)
    machine_is_readable = property(lambda self: self.process.replica.machine_is_readable)
    active = property(lambda self: self.machine.levels)
    library_level = property(lambda self: self.machine.levels.library)

    async def wait_begun(self):
        """A simulated founder sets no levels."""

    def on_leadership(self, listener):
        earlier = self._services.leadership_changed

        def changed(*, leads):
            earlier(leads=leads)
            listener(leads)

        self._services.leadership_changed = changed

    def propose_envelope(self, envelope):
        return self._future_of(self._services.node.propose_envelope(envelope))

    def propose_command(self, command, *answer_by_s):
        return self._future_of(self._services.node.propose_command(command, *answer_by_s))

    def read_index(self):
        return self._future_of(self._services.node.read_index())

    def _future_of(self, simulated):
        """A task of asyncio cannot await what the simulator's own coroutines do."""
        future = self.loop.create_future()
        settle = settler(future)

        async def wait():
            try:
                settle(await simulated)
            except MatchEngineError as error:
                settle(Failure(error))

        self.process.coroutines.start(wait())
        return future

    # --- services --------------------------------------------------------------------------

    @cached_property
    def id_shares(self):
        return IdShares(self.machine)

    @cached_property
    def service(self):
        return MachineService(self, accept_any)

    @cached_property
    def forwarder(self):
        forwarder = Forwarder(self, self.service.own_commands)
        forwarder._channels = SimulatedChannels(self._network, self.process.id, f"node {self.process.id}", self.loop)
        return forwarder

    @cached_property
    def order_entry(self):
        return OrderEntryService(self, OrderRate(self.machine, 0))

    def serve(self, caller, handler, reply):
        """Run ``handler()`` as a task for this ``caller``; ``reply`` gets its result or its error."""

        async def run():
            CALLER.set(caller)
            try:
                result = await handler()
            except MatchEngineError as error:
                reply(None, error)
            else:
                reply(result, None)

        return self.loop.start(run())

    async def handle(self, method, request):
        if method == "Status":
            return StatusResponse(active_levels=asdict(self.active))
        self.process.context.count(f"further commands in {method}", len(request.further))
        return await getattr(MachineService, method).__wrapped__(self.service, request)


def node_of(services):
    """The node of these services, which is made at its first use."""
    world = services.process.context
    if services not in world.id_nodes:
        world.id_nodes[services] = SimulatedNode(services, world.network)
    return world.id_nodes[services]


# --- unary calls ---------------------------------------------------------------------------


class SimulatedChannels:
    """See ``Channels``; they lead from the machine ``source`` into the simulated network."""

    def __init__(self, network, source, identity, loop):
        self.cluster = SimpleNamespace(id="")
        self._network = network
        self._source = source
        self._identity = identity
        self._loop = loop

    def identity(self):
        return self._identity

    def expired(self):
        return None

    def round_trip_s(self, _address):
        return 0.0

    def on_live_connection(self, _address):
        return nullcontext()

    def get(self, address):
        def unary_unary(path, **_serializers):
            return partial(self._call_method, address, path.rpartition("/")[2])

        return SimpleNamespace(
            unary_unary=unary_unary,
            unary_stream=nothing,
            stream_stream=nothing,
            get_state=lambda: grpc.ChannelConnectivity.READY,
        )

    async def _call_method(self, address, method, request, timeout):  # noqa: ASYNC109 - the name that gRPC has
        response, error = await self.call(address, lambda node: node.handle(method, request), timeout)
        if error is None:
            return response
        if isinstance(error, StoppedError):  # the network's error for a node that does not answer
            raise rpc_error(grpc.StatusCode.UNAVAILABLE.value[0], str(error), {})
        status = failure_of(error)
        raise rpc_error(status.code.value[0], status.text, dict(status.metadata()))

    def call(self, address, handler, timeout_s):
        """A future of the result and the error of ``handler(node)``.

        A real client gives a call up when another node leads.  Here a short timeout does that.
        """
        outcome = self._loop.create_future()

        def ask(services, reply):
            node = node_of(services)
            node.serve(self._identity, partial(handler, node), reply)

        def done(*result):
            if not outcome.cancelled():
                outcome.set_result(result)

        self._network.call(self._source, address, round(min(timeout_s, ATTEMPT_S) * SECOND), ask, done)
        return outcome


# --- the stream of orders ------------------------------------------------------------------


class SimulatedOrderStream(GrpcStream):
    """Makes requests and takes responses as the real stream does."""

    def __init__(self, client, session, _calls, address):
        self._session = session
        self._count = client.context.count
        self._connection = connection = Connection(client.network, client.id, address, self._failed)
        self._is_cancelled = False
        if connection.services is not None:
            answer = partial(connection.to_client, client.loop.call_soon, self._receive)
            end = partial(connection.to_client, self._failed)
            self._server = ServerEnd(node_of(connection.services), client.identity, answer, end)
        session.conversing(on=True)

    def write(self):
        while self._connection.services is not None and (numbered := self._session.driver.commands.next_to_write()):
            request = deepcopy(self._request(numbered))
            self._count("batches with several ids", len(request.requests.sizes) > 3)
            self._connection.to_server(self._server.requests.put_nowait, request)

    def cancel(self):
        self._is_cancelled = True
        self._session.conversing(on=False)

    def _receive(self, response):
        if not self._is_cancelled:
            self._count("outdated batches", response.outdated)
            self._take(response)

    def _failed(self, why):
        self._session.driver.failed(self, why)


class ServerEnd:
    """``OrderEntry.Stream`` in a simulated process."""

    def __init__(self, node, caller, answer, end):
        self.requests = asyncio.Queue()
        self.read = self.requests.get
        self._answer = answer
        stream = RequestStream(node.order_entry._batches, self, None, asyncio.Event, RequestMemory())
        node.serve(caller, partial(stream_handler._run, stream), lambda _result, error: end(failure(error)))

    async def write(self, response):
        self._answer(response)
