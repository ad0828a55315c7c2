"""The services of a node for clients and other nodes: the ingress of a real node, on simulated calls and streams."""

from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.client.contracts import SliceBounds
from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle
from matchengine.replication.contracts.scheduler import Scheduler
from matchengine.replication.ingress import linearizable_read
from matchengine.replication.ingress.contracts import PendingOutcome
from matchengine.replication.ingress.grouped_commands import GroupedCommands
from matchengine.replication.ingress.linearizable_read import BatchedReads
from matchengine.replication.ingress.request_stream import RequestStream
from matchengine.replication.ingress.session_expiry import SessionExpiry
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.ingress.slices import slices
from matchengine.replication.ingress.timers import INTERVAL_S, Timers
from matchengine.replication.ingress.turns import Turns
from matchengine.replication.ingress.watches import Watches
from matchengine.replication.machines.ordering import state_json
from matchengine.replication.machines.timers import Alarms, timers_of
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import (
    MAX_SESSION_ID,
    SessionAnswer,
    SessionCommand,
    decode_answer,
)
from matchengine.replication.sessions.work import WorkCost
from matchengine.testing.simulator.context import Moment
from matchengine.testing.simulator.coroutines import SimulatedResult, SimulatedSignal
from matchengine.testing.simulator.gateway_requests import GATEWAY_MESSAGE, unpack_message
from matchengine.testing.simulator.invariants import TIMERS
from matchengine.testing.simulator.order_entry import SimulatedOrderEntry
from matchengine.testing.simulator.simulated_process import ProcessNetwork, SimulatedProcess
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.util.answers import whole
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.leader_entries import LeaderEntries

#: Called once, with a result or with an error.
type Reply = Callable[[object, Exception | None], None]

#: What one slice of an answer holds, and when the next follows.
_SLICE_BYTES: Final = 250
_SLICE_US: Final = 5_000
#: What an overloaded leader expects a command to take.
_SLOW_COMMAND_S: Final = 0.04
#: How often a leader looks for unfinished redemptions.
_PAYOUT_INTERVAL_S: Final = 0.25


class SimulatedRequest(msgspec.Struct):
    """One command of a session; see :class:`matchengine.replication.ingress.contracts.CommandRequest`."""

    session_id: int
    sequence: int
    acknowledged: int
    command: bytes
    position: int = 0
    slices: bool = False
    left_s: float = inf

    def ByteSize(self) -> int:  # noqa: N802 - protobuf's name
        """Length of the request."""
        return len(self.command)


class SimulatedResponse(NamedTuple):
    """An answer, or the slice of it that ``bounds`` describe."""

    sequence: int
    answer: SessionAnswer
    bounds: SliceBounds


class ServiceNetwork(ProcessNetwork, Protocol):
    """The network, as processes and their services use it."""

    #: How many requests have been sent between peers.
    requests: int

    def call(
        self,
        source: str,
        address: str,
        timeout: int,
        ask: Callable[[SimulatedServices, Reply], None],
        done: Reply,
    ) -> None:
        """Ask the services of the node at ``address``; ``done`` is called once, after ``timeout`` at the latest."""
        ...


class _ObservedCommands(GroupedCommands):
    """Reports every command to the observer; ``in_flight`` have no outcome."""

    def __init__(self, process: SimulatedProcess) -> None:
        limits = process.context.group_limits
        scheduler = Scheduler(process.before_pump, process.later, process.now_s)
        work = WorkCost(process.now_s)
        work.mean_s = _SLOW_COMMAND_S if process.context.is_overloaded else 0.0
        super().__init__(self._propose_entry, scheduler, limits, process.sessions.checked, work=work)
        self._process = process
        self.in_flight = 0

    def _pack(self, command: SessionCommand, done: Done, units: int) -> None:
        process = self._process

        def on_outcome(outcome: Outcome | Failure) -> None:
            self.in_flight -= 1
            done(outcome)

        self.in_flight += 1
        process.observer.asked(process, command)
        super()._pack(command, on_outcome, units)
        if self._group_commit.in_flight and self.has_waiting:
            process.context.traps.comes(Moment.COMMANDS_WAIT, process.id)

    def _propose_entry(self, data: bytes, done: Done) -> None:
        self._process.observer.proposed(self._process, data)
        self._process.replica.propose(data, done)


class _IngressNode:
    """A process as the ingress sees it.

    See :class:`matchengine.replication.ingress.contracts.IngressNode`, ``WatchSource`` there,
    :class:`matchengine.venue.leader_entries.WritingNode`, and
    :class:`matchengine.replication.ingress.session_requests.CommandNode`.
    """

    def __init__(self, process: SimulatedProcess, network: ServiceNetwork) -> None:
        self._process = process
        self._network = network
        self.commands = _ObservedCommands(process)
        self._reads = BatchedReads(self._ask_leader, Scheduler(process.before_pump, process.later, process.now_s))

    @property
    def is_leader(self) -> bool:
        return self._process.leads

    @property
    def leader_address(self) -> str:
        return self._process.replica.soft_state.leader_address

    @property
    def machine_is_readable(self) -> bool:
        return self._process.replica.machine_is_readable

    @property
    def applied(self) -> Index:
        return self._process.replica.applied

    def propose_envelope(self, envelope: bytes) -> PendingOutcome:
        self.commands.send_waiting()
        outcome: SimulatedResult[Outcome] = SimulatedResult()
        self._process.replica.propose(envelope, outcome.settle)
        return outcome

    def propose_command(self, command: SessionCommand, answer_by_s: float = inf) -> PendingOutcome:
        outcome: SimulatedResult[Outcome] = SimulatedResult()
        self.commands.propose(command, outcome.settle, answer_by_s)
        return outcome

    async def read_index(self) -> Index:
        return await linearizable_read.read_index(self)

    async def confirm_read_index(self) -> Index:
        confirmed: SimulatedResult[Outcome] = SimulatedResult()
        self.commands.deadlines.after_overdue(self._process.host.now_ns(), partial(self._confirm, confirmed))
        return (await confirmed).index

    def _confirm(self, confirmed: SimulatedResult[Outcome]) -> None:
        process = self._process
        begun = (process.core.term, self._network.requests)

        def done(outcome: Outcome | Failure) -> None:
            if not isinstance(outcome, Failure):
                process.observer.confirmed(process, begun)
            confirmed.settle(outcome)

        process.replica.read_index(done)

    async def ask_read_index(self, leader_address: str) -> Index:
        index = SimulatedResult[Index]()
        self._reads.add(leader_address, index.settle)
        return await index

    def _ask_leader(self, leader_address: str, done: Settle[Index]) -> None:
        process = self._process
        timeout = process.context.timing.election_timeout_ms * MS
        self._network.call(
            process.id,
            leader_address,
            timeout,
            lambda services, reply: services.read_index(reply),
            lambda result, error: process.enter(done, result if error is None else Failure(error)),
        )

    async def reach(self, index: Index) -> None:
        reached: SimulatedResult[Outcome] = SimulatedResult()
        self._process.replica.wait_applied(index, reached.settle)
        await reached

    async def wait_applied(self, index: Index) -> Index:
        return await linearizable_read.wait_readable(self, index)

    async def wait_beyond(self, index: Index) -> None:
        passed: SimulatedResult[Outcome] = SimulatedResult()
        self._process.replica.wait_beyond(index, passed.settle)
        await passed


class _SimulatedCommands:
    """Commands of the workload; see :class:`matchengine.replication.ingress.contracts.Commands`."""

    def __init__(self, requests: SessionRequests, turns: Turns) -> None:
        self._requests = requests
        self._turns = turns

    async def propose(self, request: SimulatedRequest) -> PendingOutcome:
        if not request.command.startswith(GATEWAY_MESSAGE):
            answer_by_s = self._turns.answer_by_s(request.left_s)
            return await self._requests.propose(request, request.command, answer_by_s=answer_by_s)
        sent = unpack_message(request.command)
        return await self._requests.propose(request, sent.batch, sent.key, sent.deadline_ns, table=sent.table)

    async def slices(self, request: SimulatedRequest, outcome: Outcome) -> AsyncIterator[SimulatedResponse]:
        reply = decode_answer(outcome.result)
        for data, position, more in slices(request, reply, size=_SLICE_BYTES):
            yield _response(request, reply, data, SliceBounds(position, len(data), more))

    async def whole(self, request: SimulatedRequest, outcome: Outcome, limit: int) -> SimulatedResponse:
        del limit
        reply = decode_answer(outcome.result)
        data = whole(reply.payload)
        return _response(request, reply, data, SliceBounds(0, len(data), more=False))


def _response(request: SimulatedRequest, reply: SessionAnswer, data: bytes, bounds: SliceBounds) -> SimulatedResponse:
    return SimulatedResponse(request.sequence, SessionAnswer(reply.status, reply.value, data, reply.place), bounds)


class SimulatedServices:
    """The services of one process; every ``reply`` is called once, unless the process ends before."""

    def __init__(self, process: SimulatedProcess, network: ServiceNetwork) -> None:
        self.process = process
        self.node = _IngressNode(process, network)
        self._requests = SessionRequests(self.node, process.sessions)
        self.commands = _SimulatedCommands(self._requests, self.node.commands.turns)
        self.order_entry = SimulatedOrderEntry(process, self.node, self._requests)
        self._expiry = SessionExpiry(process.sessions, process.context.session_idle_us * 1000)
        self._expires_at = 0
        self._chance = process.context.stream("sessions", process.number)
        self.watches = Watches(self.node, self._watched_query, self.sleep, SimulatedSignal)
        process.coroutines.start(self.watches.publish())
        process.coroutines.start(self.watches.confirm())
        if timers := timers_of(process.user):
            clock = process.host.now_ns
            alarms = Alarms(timers, process.sessions.context, self._timer_failed)
            process.coroutines.start(self._poll(Timers(self.node, process.sessions, alarms, clock, self._draw_id)))
        if process.context.has_issuer:
            process.coroutines.start(self._pay_out())

    async def sleep(self, seconds: float) -> None:
        """Continue after this time, as ``asyncio.sleep`` does."""
        over = SimulatedSignal()
        self.process.context.timeline.after(round(seconds * SECOND), self.process.enter, over.set)
        await over.wait()

    def _watched_query(self, request: bytes) -> bytes:
        return state_json(self.process.answer(int(request)))

    async def _poll(self, timers: Timers) -> None:
        while not self.process.context.are_timers_stopped:
            await self.sleep(INTERVAL_S)
            with suppress(MatchEngineError):
                await timers.poll()

    async def _pay_out(self) -> None:
        process = self.process
        assert isinstance(process.user, RecordedExchange)
        entries = LeaderEntries(self.node, process.sessions, self._draw_id)
        while True:
            await self.sleep(_PAYOUT_INTERVAL_S)
            if process.leads:
                with suppress(MatchEngineError):
                    await entries.pay_out(process.user.engine, process.context.holders_per_entry)

    def _timer_failed(self, name: str, error: Exception) -> None:
        self.process.context.fail(TIMERS, f"{name} raises {error!r} at {self.process.id}")

    def _draw_id(self) -> int:
        return self._chance.randrange(1, MAX_SESSION_ID)

    @property
    def commands_in_flight(self) -> int:
        """How many commands of clients have no outcome."""
        return self.node.commands.in_flight

    def tick(self) -> None:
        """Poll the connections, and the idle sessions if it is time; called with every tick."""
        self.order_entry.tick()
        process = self.process
        now_ns = process.clock_us * 1000
        if now_ns >= self._expires_at:
            self._expires_at = now_ns + self._expiry.interval_ns
            if process.leads and (envelope := self._expiry.expire(now_ns)):
                self.node.propose_envelope(envelope)

    def leadership_changed(self, *, leads: bool) -> None:
        """This node begins to lead, or has ceased to."""
        if leads:
            self._expiry.leadership_changed()
        else:
            self.order_entry.send_away()

    def status(self, reply: Reply) -> None:
        """(whether this node leads, the known leader's address)."""
        reply((self.node.is_leader, self.node.leader_address), None)

    def open_session(self, caller: str, name: str, reply: Reply) -> None:
        """A :class:`SessionAnswer` with the new session's id; ``caller`` is whom the client's certificate names."""
        self._answer(self._requests.open(name, self._draw_id), reply, caller)

    def keep_alive(self, caller: str, session_id: int, reply: Reply) -> None:
        """A :class:`SessionStatus`."""
        self._answer(self._requests.keep_alive(session_id), reply, caller)

    def read(self, query: int, reply: Reply) -> None:
        """(applied index, the machine's answer to the workload's query of this number)."""
        self._answer(self._read(query), reply)

    async def _read(self, query: int) -> tuple[Index, object]:
        return await self.node.read_index(), self.process.answer(query)

    def read_index(self, reply: Reply) -> None:
        """Leader only: an index from which reads are linearizable."""
        self._answer(self.node.confirm_read_index(), reply)

    def _answer(self, work: Coroutine[Any, Any, object], reply: Reply, caller: str = "") -> None:
        async def run() -> None:
            try:
                result = await work
            except MatchEngineError as error:
                reply(None, error)
            else:
                reply(result, None)

        self.process.coroutines.start(run(), caller)


class ServerStream:
    """The server's end of the stream of the client ``caller``: a :class:`RequestStream` on a simulated transport.

    ``answer(response)`` and ``end(error)`` carry what goes back; nothing follows ``end``.  Between two slices of an
    answer the transport is busy for a while.
    """

    def __init__(
        self,
        services: SimulatedServices,
        caller: str,
        answer: Callable[[SimulatedResponse], None],
        end: Callable[[Exception], None],
    ) -> None:
        self._process = process = services.process
        self._answer = answer
        self._end = end
        self._requests: deque[SimulatedRequest] = deque()
        self._arrived = SimulatedSignal()
        self._stream = RequestStream(services.commands, self, None, SimulatedSignal, RequestMemory())
        self._reader = process.coroutines.start(self._stream.read(), caller)
        process.coroutines.start(self._write(), caller)

    def request(self, request: SimulatedRequest) -> None:
        """A command has arrived."""
        request.slices = True
        self._requests.append(request)
        self._arrived.set()

    async def _write(self) -> None:
        try:
            await self._stream.write()
        except MatchEngineError as error:
            self._process.coroutines.cancel(self._reader)
            self._end(error)

    # --- StreamTransport -------------------------------------------------------------------

    async def read(self) -> SimulatedRequest:
        """See :class:`matchengine.replication.ingress.contracts.StreamTransport`; a client never ends its stream."""
        while not self._requests:
            self._arrived.clear()
            await self._arrived.wait()
        return self._requests.popleft()

    async def write(self, response: SimulatedResponse) -> None:
        """See :class:`matchengine.replication.ingress.contracts.StreamTransport`."""
        self._answer(response)
        if response.bounds.more:
            taken = SimulatedSignal()
            self._process.context.timeline.after(_SLICE_US, self._process.enter, taken.set)
            await taken.wait()
