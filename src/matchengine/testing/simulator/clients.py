"""Clients of a simulated cluster: the real session logic, on simulated connections.

A client finds the leader, opens a session, keeps a window of commands in flight, follows the leader when it
moves, and reads at any node.  What it was told is handed to the checkers.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import ClassVar, Final, NamedTuple, Protocol

import msgspec

from matchengine.errors import ForbiddenError, MatchEngineError, SessionRefusedError
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.client.commands.command_queue import CommandQueue
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.contracts import ATTEMPT_S, CallFailure, CommandStream, NodeStatus, Opened
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import SessionAnswer, SessionStatus
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.client_streams import SimulatedCommandStream, SimulatedOrderEntryStream, failure
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.invariants import PROGRESS
from matchengine.testing.simulator.market_operator import ACCOUNTS, TRADERS, is_administrator, trader_of
from matchengine.testing.simulator.services import (
    Reply,
    SimulatedResponse,
    SimulatedServices,
)
from matchengine.testing.simulator.shared_reads import Question, ReadResult, SimulatedReadStream
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.util.answers import whole

#: How long a client rests whose session is kept by its keep-alives alone.
_SLEEP_US: Final = (1 * SECOND, 30 * SECOND)
#: What a client that sends commands in long bursts may have in flight.
_LONG_WINDOW: Final = 32
#: The most reads in one message, and how many of them are reads of an account.
_MAX_READS: Final = 5
_OF_ACCOUNTS: Final = 0.6
#: The remaining times of the workload's commands under overload.
_LEFT_S: Final = (0.0, 0.005, 0.05, 1.0, inf)


class Ticket:
    """A command of a client, by its number; ``parts`` are the slices of its answer that are here.

    Each attempt has ``left_s`` for its answer.
    """

    __slots__ = ("command", "left_s", "number", "parts", "submitted_at")

    def __init__(self, number: int, command: bytes, submitted_at: int) -> None:
        self.number = number
        self.command = command
        self.left_s = inf
        self.parts = b""
        self.submitted_at = submitted_at


class BegunRead(NamedTuple):
    """A read of a query at a node: when it began, and the newest index of which any client knew then."""

    node: str
    query: int
    at: int
    known: Index


class ClientObserver(Protocol):
    """Hears what clients are told."""

    def known(self) -> Index:
        """The newest index of which any client knows now; a read that begins now must not miss it."""
        ...

    def acknowledged(self, client: SimulatedClient, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        """A client has the answer to a command."""
        ...

    def turned_away(self, client: SimulatedClient, ticket: Ticket) -> None:
        """A client is told that the leader was too busy for a command."""
        ...

    def read(self, client: SimulatedClient, read: BegunRead, index: Index, answer: object) -> None:
        """A client has the answer to a read, as of ``index``."""
        ...

    def judged(
        self, client: SimulatedClient, node: str, question: Question, known: Index, index: Index, *, is_refused: bool
    ) -> None:
        """A shared read was answered, or refused for lack of a grant; ``known`` as in :class:`BegunRead`."""
        ...

    def over(self, client: SimulatedClient, error: MatchEngineError) -> None:
        """A client's session has ended."""
        ...

    def issued(self, client: SimulatedClient, command: bytes) -> None:
        """A client is about to send a command."""
        ...


class SimulatedClient:
    """One client; ``number`` counts from 1."""

    may_use_order_entry: ClassVar[bool] = True

    def __init__(self, context: Context, observer: ClientObserver, network: SimulatedNetwork, number: int) -> None:
        self.context = context
        self.network = network
        self._observer = observer
        self.number = number
        self.id = f"c{number}"
        #: Whom its certificate names.
        self.identity = _identity(number)
        #: What it has read last.
        self._known: object = None
        self.submitted = 0
        self.answered = 0
        self.sessions = 0
        #: When it did something in its session last that was answered since, in simulated microseconds.
        self.used_at = 0
        self._chance = context.stream("client", number)
        self._window = self._chance.randrange(1, 9) if context.burst < _LONG_WINDOW else _LONG_WINDOW
        self._think_us = context.think_us
        self._read_streams: dict[str, SimulatedReadStream] = {}
        self._session = self._new_session()
        context.timeline.after(self._chance.randrange(0, 500 * MS), self._session.begin)
        context.timeline.after(self._chance.randrange(0, SECOND), self._think)
        context.timeline.after(self._chance.randrange(0, SECOND), self._read)

    @property
    def queue(self) -> CommandQueue[bytes, Ticket]:
        """The commands of its session that have no answer."""
        return self._session.driver.commands

    @property
    def is_resting(self) -> bool:
        """Whether no command is in flight."""
        return not self.queue

    @property
    def known_addresses(self) -> tuple[str, ...]:
        """Where it looks for the leader."""
        return self._session.driver.known_addresses

    def _new_session(self) -> SimulatedSession:
        self.sessions += 1
        return SimulatedSession(self, self._chance)

    # --- working ---------------------------------------------------------------------------

    def _think(self) -> None:
        """Submit a few commands, now and then."""
        context = self.context
        if not context.is_closing:
            for _ in range(1 + self._chance.skewed(0, context.burst)):
                self.submit()
        context.timeline.after(self._rest(), self._think)

    def _rest(self) -> int:
        if self.number == self.context.client_count and self.context.sleeps:
            return self._chance.skewed(*_SLEEP_US)
        return self._chance.skewed(self._think_us // 4, 4 * self._think_us)

    def submit(self) -> None:
        """Submit a command if there is room in the window."""
        if len(self.queue) >= self._window:
            return
        self.submitted += 1
        command = self._command()
        self._observer.issued(self, command)
        ticket = Ticket(self.submitted, command, self.context.timeline.now)
        if self.context.is_overloaded and self.number <= self.context.client_count:
            ticket.left_s = self._chance.choice(_LEFT_S)
        self._session.driver.add(ticket.command, ticket)

    def _command(self) -> bytes:
        return self.context.workload.command(self._chance, self.number, self.submitted, self._known)

    # --- callbacks of the session ----------------------------------------------------------

    def take(self, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        """A command has its answer."""
        self.answered += 1
        self.used_at = max(self.used_at, ticket.submitted_at)
        if answer.status is SessionStatus.LATE and ticket.left_s < inf:
            self._observer.turned_away(self, ticket)
        else:
            self._tell(ticket, sequence, answer)

    def _tell(self, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        self._observer.acknowledged(self, ticket, sequence, answer)

    def over(self, error: MatchEngineError) -> None:
        """The session has ended: open a new one.  The outcome of unanswered commands stays unknown."""
        if isinstance(error, SessionRefusedError):
            self.context.fail(PROGRESS, f"{self.id} was refused: {error}")
        self._observer.over(self, error)
        self._session = self._new_session()
        self._session.begin()

    # --- reads -----------------------------------------------------------------------------

    def _read(self) -> None:
        """A linearizable read at some node, now and then."""
        self.read_at(self._chance.choice(self.network.known_hosts()))
        self.context.timeline.after(self._rest() // 2, self._read)

    def read_at(self, host: SimulatedHost) -> None:
        """A linearizable read at this node, or a message with several."""
        context = self.context
        if context.shares_reads:
            self._share_reads(host)
            return
        query = self._chance.randrange(0, context.workload.queries)
        read = self._begin_read(host, query)

        def done(result: object, error: Exception | None) -> None:
            if error is None and isinstance(result, tuple):
                self._known = result[1]
                self._observer.read(self, read, result[0], result[1])

        self.network.call(
            self.id, host.address, round(ATTEMPT_S * SECOND), lambda services, reply: services.read(query, reply), done
        )

    def _begin_read(self, host: SimulatedHost, query: int) -> BegunRead:
        return BegunRead(host.id, query, self.context.timeline.now, self._observer.known())

    def _share_reads(self, host: SimulatedHost) -> None:
        stream = self._read_streams.get(host.id)
        if stream is None or stream.connection.is_lost:
            stream = self._read_streams[host.id] = SimulatedReadStream(
                self.network, self.id, self.identity, host.address
            )
        for _ in range(self._chance.randrange(1, _MAX_READS + 1)):
            question = self._question()
            stream.add(question, partial(self._take_result, question, self._begin_read(host, question.query)))
        stream.send()

    def _question(self) -> Question:
        """Any query, often with any account.  An administrator mostly reads for a trader, as a gateway does."""
        chance, workload = self._chance, self.context.workload
        query = chance.randrange(0, workload.queries)
        if type(workload) is not ExchangeWorkload or not chance.happens(_OF_ACCOUNTS):
            return Question(query)
        trader = chance.choice(("", *TRADERS)) if is_administrator(self.number) else ""
        return Question(query, chance.randrange(ACCOUNTS[0], ACCOUNTS[1] + 1), trader)

    def _take_result(self, question: Question, read: BegunRead, result: ReadResult) -> None:
        if result.error is None:
            self._known = result.answer
            self._observer.read(self, read, result.index, result.answer)
            self._observer.judged(self, read.node, question, read.known, result.index, is_refused=False)
        elif isinstance(result.error, ForbiddenError):
            self._observer.judged(self, read.node, question, read.known, result.index, is_refused=True)


class SimulatedSession:
    """The real logic of one session, on simulated calls; see :class:`client.contracts.SessionWorld`."""

    def __init__(self, client: SimulatedClient, chance: Chance) -> None:
        self.client = client
        self._context = client.context
        self._network = client.network
        self._name = f"{client.id}-{client.sessions}"
        self._chance = chance
        share = self._context.order_entry if client.may_use_order_entry else 0.0
        uses_order_entry = self._context.stream("order entry", self._name).happens(share)
        self._new_stream = SimulatedOrderEntryStream if uses_order_entry else SimulatedCommandStream
        addresses = [host.address for host in self._network.known_hosts()]
        self.driver: SessionDriver[bytes, Ticket] = SessionDriver(addresses, self, self)

    def begin(self) -> None:
        """Find the leader and open the session, unless its client has died before it came to that."""
        if not self.driver.is_over:
            self.driver.begin()

    # --- Nodes -----------------------------------------------------------------------------

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""
        self._context.timeline.after(round(delay_s * SECOND), action)

    def jitter(self) -> float:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""
        return self._chance.random()

    def ask_status(self, address: str, done: Callable[[NodeStatus | None], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""

        def heard(result: object, error: Exception | None) -> None:
            done(NodeStatus(*result) if error is None and isinstance(result, tuple) else None)

        self.call(address, lambda services, reply: services.status(reply), heard)

    # --- Cluster ---------------------------------------------------------------------------

    def open_session(self, address: str, done: Callable[[Opened | CallFailure], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionWorld`."""
        asked_at = self._context.timeline.now

        def heard(result: object, error: Exception | None) -> None:
            if isinstance(result, SessionAnswer):
                self.client.used_at = asked_at
            done(Opened(result.value, result.status) if isinstance(result, SessionAnswer) else failure(error))

        identity = self.client.identity
        # Each attempt adds an entry.  On slow links, the short timeout would add them faster than they are committed.
        timeout_s = ATTEMPT_S if self._network.wide_area is None else TIMEOUT_S + ATTEMPT_S
        self.call(address, lambda services, reply: services.open_session(identity, self._name, reply), heard, timeout_s)

    def keep_alive(self, address: str, session_id: int, done: Callable[[int | CallFailure], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionWorld`."""
        asked_at = self._context.timeline.now

        def heard(result: object, error: Exception | None) -> None:
            if result is SessionStatus.OK:
                self.client.used_at = max(self.client.used_at, asked_at)
            done(result if isinstance(result, SessionStatus) else failure(error))

        identity = self.client.identity
        self.call(address, lambda services, reply: services.keep_alive(identity, session_id, reply), heard)

    def open_stream(self, address: str) -> CommandStream:
        """See :class:`matchengine.replication.client.contracts.SessionOwner`."""
        return self._new_stream(self.driver, self._network, self.client.id, self.client.identity, address)

    def sliced(self, ticket: Ticket, response: SimulatedResponse) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionOwner`."""
        ticket.parts += whole(response.answer.payload)

    def answered(self, ticket: Ticket, response: SimulatedResponse) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionOwner`."""
        if ticket.parts:
            self._context.count("answers in slices")
        self.sliced(ticket, response)
        answer = response.answer
        self.client.take(ticket, response.sequence, msgspec.structs.replace(answer, payload=ticket.parts))

    def session_opened(self) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionOwner`."""

    def session_over(self, error: MatchEngineError, tickets: list[Ticket]) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionOwner`."""
        del tickets
        self.client.over(error)

    def call(
        self, address: str, ask: Callable[[SimulatedServices, Reply], None], done: Reply, timeout_s: float = ATTEMPT_S
    ) -> None:
        """Ask the services of one node, with a client's timeout."""
        self._network.call(self.client.id, address, round(timeout_s * SECOND), ask, done)


def _identity(client: int) -> str:
    """Whom a client's certificate names."""
    if is_administrator(client):
        return str(Identity(AccessRole.ADMIN, f"c{client}"))
    return str(Identity(AccessRole.TRADER, trader_of(client)))
