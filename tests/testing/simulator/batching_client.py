"""A simulated client that many callers share: the library's real batching and session, on a simulated loop."""

import pickle
from functools import partial
from types import SimpleNamespace

from batched_transports import BAD_QUERY, SimulatedBatchingStream, SimulatedQueries
from planting import nothing
from store_workload import LinearizableKeys

from matchengine.errors import NoLeaderError, RefusedError, SessionClosedError, SessionExpiredError
from matchengine.replication.client.client import MachineWire
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.machine_commands import BatchedCommands, CommandCall
from matchengine.replication.client.commands.session import TIMEOUT_S, ClientSession, SessionState
from matchengine.replication.client.commands.window import CommandWindow
from matchengine.replication.client.reads.queries import BatchedQueries
from matchengine.replication.sessions import SESSION_OK, SessionAnswer
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.clients import BegunRead, SimulatedClient, Ticket
from matchengine.testing.simulator.rules import LinearizableReads
from matchengine.testing.simulator.timeline import MS

MAX_WRITERS = 12
MAX_READERS = 16
#: The most calls that begin in one turn of the loop.
MAX_BURST = 8
#: The shares of calls that are cancelled, of those with a short timeout, and of queries that are refused.
#: The search for an order takes much longer with each command whose outcome stays unknown.
UNUSUAL = 0.02
SHORT_TIMEOUT_S = 0.01


class OwnCalls(Checker):
    """Commands execute in the order of their calls, and not at all if their caller is told that they were not sent."""

    name = "own calls"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._unexecuted = {}
        #: The number of the last executed call of each session.
        self._last = {}

    def issued(self, client, command):
        if isinstance(client, BatchingClient):
            self._unexecuted[command] = client, client.submitted

    def executed(self, _process, entry, _answer):
        if entry.data not in self._unexecuted:
            return
        client, number = self._unexecuted.pop(entry.data)
        if entry.data in client.unsent:
            self.broken(f"call {number} of {client.id} is executed, but has ended as not sent")
        if number < self._last.get(entry.client, 0):
            self.broken(f"call {number} of {client.id} is executed after call {self._last[entry.client]}")
        self._last[entry.client] = number


class LinearizableCalls(LinearizableKeys):
    """A command that has ended as not sent cannot explain a result."""

    #: Many calls overlap, and the searches for all keys must end before the simulator's watchdog strikes.
    max_steps = 50_000

    def settled(self, process):
        for client in self.context.clients:
            for command in getattr(client, "unsent", ()):
                self._operations.pop(command, None)
        super().settled(process)


class ObservedSession(ClientSession):
    """Reaches the cluster through the simulated ``calls``, and tells its end."""

    def __init__(self, calls, window):
        self._client = calls.client
        nodes = SimpleNamespace(given=calls.driver.known_addresses, members=tuple, channels=None, answered=nothing)
        self.window = CommandWindow(lambda: 0.0)
        new_stream = partial(SimulatedBatchingStream, self._client)
        super().__init__(MachineWire(), nodes, name="", window=window, new_stream=new_stream)
        self._loop = self._client.loop
        self._opening.has_succeeded = True  # the simulated client opens the session
        self.state = SessionState.OPEN
        self.driver = calls.driver = SessionDriver(nodes.given, calls, self)

    def session_over(self, error, tickets):
        super().session_over(error, tickets)
        self._client.over(error)


class BatchingClient(SimulatedClient):
    """Each call is a task of ``loop``."""

    def __init__(self, world, loop, number):
        self.loop = loop
        #: The commands that have followed another in a request, and those whose calls have ended as not sent.
        self.gathered = set()
        self.unsent = set()
        #: The index and the place of each command, as its response has them.
        self.positions = {}
        self._writers = set()
        self._readers = set()
        super().__init__(world, world.checkers, world.network, number)
        self._queries = BatchedQueries(SimulatedQueries(self))

    @property
    def is_resting(self):
        return super().is_resting and not self._writers

    def _new_session(self):
        calls = super()._new_session()
        window = self._chance.choice((2, 5, 64))
        session = ObservedSession(calls, window)
        self._commands = BatchedCommands(session, None, session.window, window)
        return calls

    def submit(self):
        self._begin_calls(self._apply, self._writers, MAX_WRITERS)

    def read_at(self, _host):
        if not self.context.is_closing:
            self._begin_calls(self._query, self._readers, MAX_READERS)

    def _begin_calls(self, call, callers, max_callers):
        for _ in range(min(1 + self._chance.randrange(0, MAX_BURST), max_callers - len(callers))):
            task = self.loop.start(call(SHORT_TIMEOUT_S if self._chance.happens(UNUSUAL) else TIMEOUT_S))
            callers.add(task)
            task.add_done_callback(callers.remove)
            if self._chance.happens(UNUSUAL):
                self.context.timeline.after(self._chance.skewed(0, 20 * MS), task.cancel)

    async def _apply(self, timeout_s):
        self.submitted += 1
        ticket = Ticket(self.submitted, self._command(), self.context.timeline.now)
        self._observer.issued(self, ticket.command)
        call = CommandCall(ticket.command, timeout_s)
        try:
            payload = await self._commands.add(call)
        except TimeoutError, SessionExpiredError, SessionClosedError:
            return
        finally:
            if not call.is_sent:
                self.unsent.add(ticket.command)
        index, place = self.positions[ticket.command]
        self.take(ticket, 0, SessionAnswer(SESSION_OK, index, payload, place))

    async def _query(self, timeout_s):
        query = BAD_QUERY if self._chance.happens(UNUSUAL) else self._chance.randrange(0, self.context.workload.queries)
        began_us = self.context.timeline.now
        known = self._observer.known()
        try:
            answer = await self._queries.ask(b"%d" % query, timeout_s)
        except NoLeaderError:
            return
        except RefusedError:
            answer = None
        if bool(answer) == (query == BAD_QUERY):
            self.context.fail(LinearizableReads.name, f"{self.id} gets the outcome of another query than {query}")
        elif answer:
            node, index, self._known = pickle.loads(answer)
            self._observer.read(self, BegunRead(node, query, began_us, known), index, self._known)
