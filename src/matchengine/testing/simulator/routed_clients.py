"""A reader and a subscriber that go from node to node, as the real ones do.

What nodes keep of the past is their Raft log here.  That serves every workload, and differs from node to node.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from matchengine.replication.client.reads.route import STREAM_FAILURES
from matchengine.replication.raft.types import Index
from matchengine.testing.simulator.client_streams import Connection
from matchengine.testing.simulator.clients import BegunRead, ClientObserver, SimulatedClient
from matchengine.testing.simulator.node_loop import RoutedClient, SimulatedLoop
from matchengine.testing.simulator.services import SimulatedServices
from matchengine.venue.client.subscription import HEARTBEAT_S, SILENCE_S
from matchengine.venue.server.subscribers import QUIET_S

#: Some are shorter than a heartbeat or an election, and one is a client's default.
_TIMEOUTS_S: Final = (0.6, 1.5, 3.0, 10.0)
#: The time between two reads, and between two responses of a feed that has news.
_REST_S: Final = 0.3
#: The share of reads that need the past, and how many entries back they go.
_OF_THE_PAST: Final = 0.5
_MAX_ENTRIES_BACK: Final = 60
_CANCELLED: Final = 0.1
#: The share of feeds in which nothing happens.
_QUIET: Final = 0.4


def _start_after(services: SimulatedServices, position: Index) -> Index:
    """Where a node continues that lacks the entry after ``position``; 0 if it has that entry."""
    start = services.process.core.log.first_index - 1
    return start if start > position else 0


class _Answer(NamedTuple):
    """The result of a read as of the entry ``applied``; for ``start`` see :func:`_start_after`."""

    node: str
    applied: Index
    result: object
    start: Index


class RoutedReader(RoutedClient):
    """Reads again and again for ``client``; some reads need a node that still has an earlier entry."""

    def __init__(self, client: SimulatedClient, observer: ClientObserver) -> None:
        super().__init__(client.network, client.id, f"r{client.number}", client.context.stream("reader", client.number))
        self._client = client
        self._observer = observer
        self._rest()

    def _rest(self) -> None:
        if not self.context.is_closing:
            self.at(self.now_s + _REST_S, self._begin)

    def _begin(self) -> None:
        chance = self.chance
        self.begin_route(_TIMEOUTS_S)
        self._query = chance.randrange(0, self.context.workload.queries)
        self._begun_at = self.context.timeline.now
        self._known = self._observer.known()
        self._needs_past = chance.happens(_OF_THE_PAST)
        self._position = max(0, self._known - chance.randrange(0, _MAX_ENTRIES_BACK))
        self._ask()

    def _ask(self) -> None:
        loop = SimulatedLoop(self, self._attempt, self._take, self._rest)
        if self.chance.happens(_CANCELLED):
            loop.cancel_at_next_failure(self._rest)

    def _attempt(self, address: str, answered: Callable[[Any], None], failed: Callable[[str], None]) -> None:
        query = self._query
        position = self._position

        async def serve(connection: Connection, services: SimulatedServices) -> None:
            applied = await services.node.read_index()
            process = services.process
            answer = _Answer(process.id, applied, process.answer(query), _start_after(services, position))
            connection.to_client(answered, answer)

        self.call(address, serve, failed)

    def _take(self, address: str, answer: _Answer) -> None:
        self.context.count("routed reads")
        read = BegunRead(answer.node, self._query, self._begun_at, self._known)
        self._observer.read(self._client, read, answer.applied, answer.result)
        if not (self._needs_past and answer.start):
            self._rest()
            return
        self.heard()
        self.record.lacks(address, self._position, answer.start)
        self.route.lacks(address, self._position, answer.start, self.now_s)
        if best := self.route.judge_gap(address):
            self.record.believed(best)
            self._rest()
        else:
            self._ask()


class _Response(NamedTuple):
    """The feed has reached ``position``; with ``is_gap``, it has skipped the entries up to there."""

    position: Index
    is_gap: bool = False


class RoutedSubscriber(RoutedClient):
    """Follows the log, or a feed in which nothing happens; see :class:`venue.client.subscription.Subscription`."""

    def __init__(self, client: SimulatedClient) -> None:
        chance = client.context.stream("subscriber", client.number)
        super().__init__(client.network, client.id, f"s{client.number}", chance)
        self._position: Index = 0
        #: Counts the streams, and the waits for a response.  Events of earlier ones are ignored.
        self._stream = 0
        self._wait = 0
        self._address = ""
        self._probe: SimulatedLoop | None = None
        self.at(_REST_S, self._subscribe)

    def _subscribe(self) -> None:
        self.begin_route(_TIMEOUTS_S, STREAM_FAILURES)
        self._is_quiet = self.chance.happens(_QUIET)
        self._responded_s = self.now_s
        self._leave()
        self.at(self.route.deadline_s, self._give_up)

    def _give_up(self) -> None:
        if self.context.is_closing:
            self._end_wait()  # a probe has no deadline of its own
            return
        self.record.require_in_time()
        if self.is_before(self.route.deadline_s):
            self.at(self.route.deadline_s, self._give_up)
        else:
            self.record.given_up([self._address] if self._address else [])
            self._subscribe()

    # --- streams ---------------------------------------------------------------------------

    def _leave(self) -> None:
        self._stream += 1
        self._address = ""
        self._end_wait()
        self.after_pause(self._open, self._stream)

    def _end_wait(self) -> None:
        self._wait += 1
        if self._probe is not None:
            self._probe.stop()

    def _open(self, stream: int) -> None:
        if stream != self._stream or self.context.is_closing:
            return
        self.next_turn()
        while not (address := self.route.next_node()):
            self.route.begin_round()
        self._address = address
        self.record.probed(address)
        serve = partial(self._serve, stream, self._position, is_quiet=self._is_quiet)
        self.call(address, serve, partial(self._fail, stream))
        self._await_response(is_first=True)

    def _await_response(self, *, is_first: bool) -> None:
        self._end_wait()
        self.at(self.route.probe_at_s(self.now_s, HEARTBEAT_S, is_first=is_first), self._begin_probe, self._wait)
        self.at(self.now_s + SILENCE_S, self._end_silence, self._wait)

    def _end_silence(self, wait: int) -> None:
        if wait == self._wait:
            self._fail(self._stream, "it hangs")

    def _fail(self, stream: int, reason: str) -> None:
        if stream == self._stream:
            self.record.failed(self._address, reason)
            self.route.failed(self._address, reason)
            self._leave()

    def _take(self, stream: int, response: _Response) -> None:
        if stream != self._stream or self.context.is_closing:
            return
        self.context.count("routed responses")
        route = self.route
        address = self._address
        route.answered(address)
        self.heard()
        self._responded_s = self.now_s
        if response.is_gap:
            self.record.lacks(address, self._position, response.position)
            route.lacks(address, self._position, response.position, self.now_s)
            if (best := route.judge_gap(address)) != address:
                route.choose(best)
                self._leave()
                return
            self.record.believed(address)
        self._position = response.position
        route.reached(self._position)
        route.choose(address)
        self.record.probed(route.next_node())
        self._await_response(is_first=False)

    # --- a quiet stream --------------------------------------------------------------------

    def _begin_probe(self, wait: int) -> None:
        if wait == self._wait and not self.context.is_closing:
            probe = self.route.for_probe(self._address, self.now_s)
            self._probe = SimulatedLoop(self, self._read_at, self._take_witness, None, probe)

    def _read_at(self, address: str, answered: Callable[[Any], None], failed: Callable[[str], None]) -> None:
        async def serve(connection: Connection, services: SimulatedServices) -> None:
            connection.to_client(answered, await services.node.read_index())

        self.call(address, serve, failed)

    def _take_witness(self, witness: str, _index: Index) -> None:
        self.context.count("quiet streams probed")
        self.record.vouched(min(self.now_s, self._responded_s + SILENCE_S))
        is_kept = self.route.vouched(self._address, witness, self.now_s, SILENCE_S)
        self.record.witnessed(self._address, witness, is_kept=is_kept)
        if is_kept:
            self.at(self.now_s + self.route.quiet_s(HEARTBEAT_S), self._begin_probe, self._wait)
        else:
            self._fail(self._stream, "it hangs")

    # --- in the node's process -------------------------------------------------------------

    async def _serve(
        self, stream: int, position: Index, connection: Connection, services: SimulatedServices, *, is_quiet: bool
    ) -> None:
        node = services.node
        await node.read_index()
        quiet_s = 0.0
        while stream == self._stream and not self.context.is_closing:
            has_news = not is_quiet and node.applied > position
            if has_news:
                start = _start_after(services, position)
                position = start or node.applied
                connection.to_client(self._take, stream, _Response(position, is_gap=bool(start)))
                quiet_s = 0.0
            elif quiet_s >= QUIET_S:
                await node.read_index()
                connection.to_client(self._take, stream, _Response(position))
                quiet_s = 0.0
            await services.sleep(_REST_S)
            quiet_s += _REST_S
