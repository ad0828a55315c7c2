"""A cluster of real nodes with their real services, on loopback and on one log in memory."""

import asyncio
import contextlib
from functools import partial

import grpc
import pytest

from matchengine.cluster.processes import free_addresses
from matchengine.errors import NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.config import NodeConfig
from matchengine.replication.host import group, host
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.slices import slices
from matchengine.replication.server.machine import SERVICE as MACHINE
from matchengine.replication.server.machine import MachineService
from matchengine.replication.server.sessions import add_sessions
from matchengine.replication.sessions import (
    ENVELOPE,
    EnvelopeKind,
    SessionLimits,
    SessionMachine,
    decode_answer,
    raise_levels_envelope,
)
from matchengine.replication.sessions.grouped import decode_commands
from matchengine.service import exchange_services, serve
from matchengine.v1.machine_pb2_grpc import add_MachineServicer_to_server
from matchengine.venue.exchange_machine import ExchangeStateMachine
from memory_backend import MemoryBackend, MemoryLog

DEFAULT_LIMITS = SessionLimits()
SLICE_BYTES = 5
IDENTITY = 0xC1


class Recorder:
    """Answers each command with its own bytes and remembers all."""

    def __init__(self):
        self.commands = []

    def apply(self, entries):
        self.commands += [entry.data for entry in entries]
        return [b"did " + entry.data for entry in entries]

    def snapshot(self):
        return iter(())

    def restore(self, chunks):
        raise NotImplementedError

    def query(self, request):
        if request == b"bad":
            raise ValueError("'bad' is none")
        return b"%d" % len(self.commands)


class MemoryCluster:
    """The nodes, and what goes wrong at them.

    ``fault(node, sequence)`` may return "drop" (execute the command, then lose the leadership) or "refuse" (lose it
    before).  ``mislabels(sequence)`` says whether a response names another command.  Streams answer in
    slices of SLICE_BYTES.  ``cut(node, position)`` says where
    a node stops to answer, and ``sent`` notes every slice.
    """

    def __init__(self, limits=DEFAULT_LIMITS):
        self.recorder = Recorder()
        self.machine = SessionMachine(self.recorder, limits)
        self.log = MemoryLog(self.machine)
        self.nodes = []
        self.fault = lambda node, sequence: ""
        self.mislabels = lambda sequence: False
        self.cut = lambda node, position: False
        self.sent = []
        #: The node and the number of commands of each request.
        self.batches = []
        self.keep_alives = asyncio.Queue()
        self._leader = None

    def services(self, node):
        return add_sessions, node.add_machine

    async def start(self, size):
        self.apply(raise_levels_envelope(self.machine.newest_levels, IDENTITY))
        self.nodes = [ClusterNode(self, f"n{number}", at) for number, at in enumerate(free_addresses(size))]
        await asyncio.gather(*(node.start() for node in self.nodes))
        self.leader = self.nodes[0]

    async def stop(self):
        await asyncio.gather(*(node.stop() for node in self.nodes))

    @property
    def leader(self):
        return self._leader

    @leader.setter
    def leader(self, node):
        self._leader = node
        for each in self.nodes:
            each.engine.follow(None if node is None else node.engine)

    def apply(self, envelope):
        return decode_answer(self.log.apply(envelope).result)


class ExchangeCluster(MemoryCluster):
    """The nodes replicate an exchange instead of a :class:`Recorder`."""

    def __init__(self):
        super().__init__()
        self.machine = SessionMachine(ExchangeStateMachine())
        self.log = MemoryLog(self.machine)

    def services(self, node):
        return (exchange_services,)


def sequences_in(entry):
    _, kind, _, _, sequence, _ = ENVELOPE.unpack_from(entry)
    if kind == EnvelopeKind.COMMANDS:
        return [command.sequence for command in decode_commands(entry)]
    return [sequence] if kind in (EnvelopeKind.COMMAND, EnvelopeKind.COMPRESSED_COMMAND) else []


class ClusterNode(RaftNode):
    def __init__(self, cluster, name, address):
        self.cluster = cluster
        self.address = address
        super().__init__(NodeConfig(name, address, "nowhere"), cluster.machine, [serve(*cluster.services(self))])
        self.engine = self.group.backend
        self.engine.execute = self._execute

    def _execute(self, data):
        _, kind, _, session_id, _, _ = ENVELOPE.unpack_from(data)
        if kind == EnvelopeKind.KEEP_ALIVE:
            self.cluster.keep_alives.put_nowait(session_id)
        faults = (self.cluster.fault(self, sequence) for sequence in sequences_in(data))
        fault = next(filter(None, faults), "")
        if fault == "refuse":
            raise NotLeaderError
        outcome = self.cluster.log.apply(data)
        if fault == "drop":
            raise UnknownOutcomeError("leadership was lost")
        return outcome

    def add_machine(self, node, server):
        add_MachineServicer_to_server(FaultyMachineService(node, self._check), server)
        return (MACHINE,)

    def _check(self, command):
        if command.startswith(b"bad"):
            raise InvalidArgumentError(f"command: {command} is not to my taste")


class FaultyMachineService(MachineService):
    async def ApplyStream(self, requests, context):
        await super().ApplyStream(requests, FaultyStream(self._node, context))


class FaultyStream:
    """The context of a stream whose node fails in the middle of answers, or is of an old version."""

    def __init__(self, node, context):
        self.node = node
        self.cluster = node.cluster
        self.context = context
        self.abort = context.abort

    async def read(self):
        request = await self.context.read()
        if request is not grpc.aio.EOF:
            request.takes_bundles = False  # the faults are those of single responses
            self.cluster.batches.append((self.node, 1 + len(request.further)))
        return request

    async def write(self, response):
        if self.cluster.cut(self.node, response.position):
            raise StoppedError("the node is stopping")
        self.cluster.sent.append((self.node, response.position))
        response.sequence += self.cluster.mislabels(response.sequence)
        await self.context.write(response)


@pytest.fixture
def memory_cluster(monkeypatch):
    """``async with memory_cluster(3) as cluster``."""
    monkeypatch.setattr(host, "_FAREWELL_S", 0)
    monkeypatch.setattr(slices, "__kwdefaults__", {**slices.__kwdefaults__, "size": SLICE_BYTES})

    @contextlib.asynccontextmanager
    async def make(size, kind=MemoryCluster, **options):
        cluster = kind(**options)
        monkeypatch.setattr(
            group, "make_backend", lambda config, _, told, _links: MemoryBackend(cluster.log, config, told)
        )
        try:
            await cluster.start(size)
            yield cluster
        finally:
            await cluster.stop()

    return make


@pytest.fixture
def exchange_cluster(memory_cluster):
    """``async with exchange_cluster(3) as cluster``."""
    return partial(memory_cluster, kind=ExchangeCluster)
