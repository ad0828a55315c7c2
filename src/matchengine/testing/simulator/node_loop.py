"""A client's real :class:`ReadRoute`, driven by simulated calls and time instead of gRPC and asyncio."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from matchengine.errors import MatchEngineError
from matchengine.replication.client.nodes.leader_search import pause_s
from matchengine.replication.client.reads.route import ReadRoute
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.client_streams import Connection
from matchengine.testing.simulator.route_record import RouteRecord
from matchengine.testing.simulator.services import SimulatedServices
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.timeline import SECOND

#: Makes a call at an address.  It ends with one of two callbacks, if at all: with the answer, or with the reason that
#: the node gave for a failure.
type Attempt = Callable[[str, Callable[[Any], None], Callable[[str], None]], None]


class RoutedClient:
    """What goes from node to node on the machine of the client ``machine``, whose links it shares."""

    def __init__(self, network: SimulatedNetwork, machine: str, name: str, chance: Chance) -> None:
        self.network = network
        self.context = network.context
        self.machine = machine
        self.id = name
        self.chance = chance
        self._turn = chance.randrange(0, 100)

    @property
    def now_s(self) -> float:
        """The simulated time."""
        return self.context.timeline.now / SECOND

    def at(self, time_s: float, action: Callable[..., None], *args: object) -> None:
        """Call ``action`` at a simulated time, or now if that is over."""
        self.context.timeline.at(round(time_s * SECOND), action, *args)

    def is_before(self, time_s: float) -> bool:
        """Whether a simulated time is still to come."""
        return self.context.timeline.now < round(time_s * SECOND)

    def addresses(self) -> list[str]:
        """All nodes, in the order of asking."""
        found = [*dict.fromkeys(host.address for host in self.network.known_hosts())]
        start = self._turn % len(found)
        return found[start:] + found[:start]

    def next_turn(self) -> None:
        """Let the order of asking begin at the next node."""
        self._turn += 1

    def begin_route(self, timeouts_s: Sequence[float], max_failures: int = 1) -> None:
        """Begin a new read or stream with one of these timeouts; it has its ``route`` and its ``record``."""
        self.next_turn()
        timeout_s = self.chance.choice(timeouts_s)
        self.route = ReadRoute(self.addresses(), self.addresses, timeout_s, self.now_s, max_failures=max_failures)
        self.record = RouteRecord(self.context, self.id, self.route, self.addresses, max_failures)

    def heard(self) -> None:
        """A response has shown that its node is in touch with the cluster."""
        self.route.heard(self.now_s)
        self.record.heard()

    def call(
        self,
        address: str,
        serve: Callable[[Connection, SimulatedServices], Awaitable[None]],
        failed: Callable[[str], None],
    ) -> None:
        """Run ``serve`` at a node; its error, or the loss of the connection, goes to ``failed``."""
        connection = Connection(self.network, self.machine, address, lambda _why: failed(""))

        async def run(services: SimulatedServices) -> None:
            try:
                await serve(connection, services)
            except MatchEngineError as error:
                connection.to_client(failed, str(error))

        def begin(services: SimulatedServices) -> None:
            services.process.coroutines.start(run(services))

        if connection.services is not None:
            connection.to_server(begin, connection.services)

    def after_pause(self, action: Callable[..., None], *args: object) -> None:
        """Call ``action`` after the pause between two rounds."""
        self.at(self.now_s + pause_s(self.chance.random()), action, *args)


class SimulatedLoop:
    """One wait for the first answer on the route of ``client``; see :class:`client.reads.node_loop.NodeLoop`.

    It ends with ``answered(address, answer)`` or ``given_up()``.  The loop of a stream's ``probe`` has that route, and
    no deadline of its own.
    """

    def __init__(
        self,
        client: RoutedClient,
        attempt: Attempt,
        answered: Callable[[str, Any], None],
        given_up: Callable[[], None] | None,
        probe: ReadRoute | None = None,
    ) -> None:
        self._client = client
        self._route = probe or client.route
        self._record = None if probe else client.record
        self._attempt = attempt
        self._answered = answered
        #: The node of each call that has not ended, by the number of the call.
        self._calls: dict[int, str] = {}
        self._last_number = 0
        self._is_over = False
        self._cancelled: Callable[[], None] | None = None
        if given_up is not None:
            client.at(self._route.deadline_s, self._give_up, given_up)
        self._ask_next()

    def stop(self) -> None:
        """End the wait."""
        self._is_over = True

    def cancel_at_next_failure(self, cancelled: Callable[[], None]) -> None:
        """Cancel the caller's task at the moment at which a call fails; the wait then ends with ``cancelled()``."""
        self._cancelled = cancelled

    def _ask_next(self) -> None:
        if self._is_over:
            return
        address = self._route.next_node()
        if not address:
            self._client.after_pause(self._begin_round)
            return
        if self._record is None:
            self._client.record.probed(address)
        else:
            self._record.asked(address, [*self._calls.values()])
        self._last_number += 1
        number = self._last_number
        self._calls[number] = address
        self._client.at(self._client.now_s + self._route.patience_s, self._pass_over, number)
        self._attempt(address, partial(self._take_answer, number), partial(self._take_failure, number))

    def _begin_round(self) -> None:
        if not self._is_over and self._route.begin_round():
            self._ask_next()

    def _pass_over(self, number: int) -> None:
        if self._is_over or number not in self._calls:
            return
        address = self._calls[number]
        self._route.slow(address)
        self._route.passed_over(address)
        if self._record is not None:
            self._record.slow(address)
        self._ask_next()

    def _take_answer(self, number: int, answer: object) -> None:
        if not self._is_over and number in self._calls:
            self.stop()
            self._route.answered(self._calls[number])
            self._answered(self._calls[number], answer)

    def _take_failure(self, number: int, reason: str) -> None:
        if self._is_over or number not in self._calls:
            return
        address = self._calls.pop(number)
        if self._record is not None:
            self._record.failed(address, reason)
        must_retry = self._route.failed(address, reason, is_cancelled=self._cancelled is not None)
        if self._cancelled is None:
            self._ask_next()
        else:
            self._client.record.cancelled(must_retry=must_retry)
            self.stop()
            self._cancelled()

    def _give_up(self, given_up: Callable[[], None]) -> None:
        if self._is_over:
            return
        assert self._record is not None
        self._record.require_in_time()
        if self._client.is_before(self._route.deadline_s):
            self._client.at(self._route.deadline_s, self._give_up, given_up)
            return
        self.stop()
        self._record.given_up([*self._calls.values()])
        given_up()
