"""Simulated programs whose many callers share a real ``Client`` or ``ExchangeClient``, and repeat request ids."""

from functools import partial
from types import SimpleNamespace

from id_nodes import SimulatedChannels, SimulatedOrderStream
from id_rules import IdRequest, RequestIdRules, report_ids
from planting import nothing

from matchengine.errors import MatchEngineError
from matchengine.replication.client.client import Client
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.session import SessionState
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.market_operator import ACCOUNTS, SYMBOLS
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import ExecuteRequest
from matchengine.venue.client.exchange import ExchangeClient

MAX_CALLERS = 24
#: The most calls of one burst, and the time over which they begin: several times the wait for company.
MAX_BURST = 8
BURST_US = 30 * MS
#: The shares of calls that repeat a recent request, that use its id for another command, and that are cancelled.
REPEATED = 0.25
MISUSED = 0.1
CANCELLED = 0.03
#: An id is remembered for a minute, and a repetition may take a while to arrive.
REPEATED_WITHIN_US = 20 * SECOND
#: The shares of two library clients' calls that a node's program forwards.
FORWARDED = (0.9, 0.1)
#: The shares of two traders' orders that have no id.  Only a batch without ids lets the next one follow on a timer.
WITHOUT_ID = (0.2, 0.9)
#: Above the ids of the orders of all other clients.
FIRST_ORDER_ID = 2**40


class IdClient(SimulatedClient):
    """Each call is a task of ``loop``.  A new client of the product replaces one whose session has ended.

    ``recent`` are the requests that any client may repeat.
    """

    def __init__(self, world, loop, recent, number):
        self.loop = loop
        self._callers = set()
        self._recent = recent
        self._rules = next(each for each in world.checkers.checkers if isinstance(each, RequestIdRules))
        super().__init__(world, world.checkers, world.network, number)
        # All have one certificate, so they share their ids.
        self.identity = "admin shop"
        self._client.channels = self._new_channels()

    @property
    def is_resting(self):
        return super().is_resting and not self._callers

    def _new_channels(self):
        return SimulatedChannels(self.network, self.id, self.identity, self.loop)

    def _new_session(self):
        calls = super()._new_session()
        self._client = client = self.product(calls.driver.known_addresses, window=self._chance.choice((4, 64)))
        client.channels = self._new_channels()
        session = client.session
        session._is_self_renewing = False
        session._loop = self.loop
        session._opening.has_succeeded = True  # the simulated client opens the session
        session.state = SessionState.OPEN
        session._nodes = client.nodes = SimpleNamespace(answered=nothing)
        session._calls = SimpleNamespace(
            while_leading=lambda _leader, call: call,
            error_for=lambda error: error,
            may_have_rolled_back=False,  # no run recovers its cluster
        )
        session._new_stream = partial(SimulatedOrderStream, self) if self.product is ExchangeClient else _idle_stream
        session.session_over = partial(self._session_over, session.session_over)
        session.driver = calls.driver = SessionDriver(calls.driver.known_addresses, calls, session)
        return calls

    def _session_over(self, tell_callers, error, tickets):
        tell_callers(error, tickets)
        self.over(error)

    def read_at(self, _host):
        """Other clients read."""

    def submit(self):
        begin_us = 0
        for _ in range(1 + self._chance.randrange(0, MAX_BURST)):
            begin_us += self._chance.choice((0, self._chance.randrange(0, 2 * BURST_US // MAX_BURST)))
            self.context.timeline.after(begin_us, self._begin_call)

    def _begin_call(self):
        if self.context.is_closing or len(self._callers) >= MAX_CALLERS:
            return
        task = self.loop.start(self._call())
        self._callers.add(task)
        task.add_done_callback(self._callers.remove)
        if self._chance.happens(CANCELLED):
            self.context.timeline.after(self._chance.skewed(0, 20 * MS), task.cancel)

    async def _call(self):
        request = self._next_request()
        self._rules.called(f"{self.identity}/{self.id}-{self.sessions}", request)
        try:
            result = await self._send(request)
        except InvalidArgumentError:
            self._rules.told_used(self, request)
        except MatchEngineError as error:
            self.context.count(f"calls with ids: {type(error).__name__}")
        else:
            self.answered += 1
            self._rules.returned(self, request, result)

    def _next_request(self):
        now = self.context.timeline.now
        while self._recent and now - self._recent[0].first_used_at > REPEATED_WITHIN_US:
            self._recent.popleft()
        self.submitted += 1
        if not self._uses_id():
            return IdRequest(None, self._command(), now)
        if self._recent and self._chance.happens(REPEATED):
            return self._chance.choice(self._recent)
        if self._recent and self._chance.happens(MISUSED):
            return self._recent[-1]._replace(command=self._command())
        self._recent.append(IdRequest(f"{self.id}-{self.submitted}", self._command(), now))
        return self._recent[-1]

    def _uses_id(self):
        return True


def _idle_stream(session, _calls, _address):
    """Commands with ids do not use the library's stream, but they wait for one: it shows that there is a leader."""
    session.conversing(on=True)
    return SimpleNamespace(write=nothing, cancel=partial(session.conversing, on=False))


class LibraryClient(IdClient):
    """Some of its calls go to a service on any node, which applies them with ``forward``."""

    product = Client

    async def _send(self, request):
        if not self._chance.happens(FORWARDED[self.number % 2]):
            return await self._client.apply(request.command, request_id=request.id)
        hosts = self.network.known_hosts()
        address = hosts[self.context.timeline.now // SECOND % len(hosts)].address  # the calls of a burst stay together
        result, error = await self._client.channels.call(address, partial(_apply_at, request), self._client.timeout_s)
        if error is None:
            return result
        raise error


def _apply_at(request, node):
    return node.forwarder.execute(ExecuteRequest(command=request.command, request_id=request.id))


class Trader(IdClient):
    """Its commands are the ids of orders, from which all their terms follow."""

    product = ExchangeClient

    def _command(self):
        return FIRST_ORDER_ID * self.number + self.submitted

    def _uses_id(self):
        return not self._chance.happens(WITHOUT_ID[self.number % 2])

    async def _send(self, request):
        number = request.command
        symbol = SYMBOLS[number // 2 % len(SYMBOLS)].decode()
        side = pb.SIDE_BUY if number % 2 else pb.SIDE_SELL
        reports = await self._client.new_order(
            symbol, side, "2", "10", cl_ord_id=number, account=ACCOUNTS[0], request_id=request.id
        )
        return report_ids(reports, number)
