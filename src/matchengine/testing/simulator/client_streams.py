"""How a simulated client sends the commands of its session: on a gRPC stream, or over binary order entry."""

from collections.abc import Callable
from typing import Any, Final

from matchengine.errors import BusyError, NotLeaderError, RefusedError
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.order_entry_frames import OrderEntryFrames
from matchengine.replication.client.contracts import CallFailure, SliceBounds
from matchengine.replication.ingress.order_frames import ReportsFrame
from matchengine.replication.sessions import SessionAnswer, SessionStatus
from matchengine.testing.simulator.order_entry import ServerConnection
from matchengine.testing.simulator.services import ServerStream, SimulatedRequest, SimulatedResponse
from matchengine.testing.simulator.simulated_network import SimulatedNetwork

#: This share of the messages on TCP arrives in two segments.
_SPLIT: Final = 0.1


def failure(error: Exception | None) -> CallFailure:
    """The failure that a client's gRPC calls make of the error's status code."""
    may_retry = isinstance(error, BusyError) or not isinstance(error, RefusedError)
    leader = error.leader_address if isinstance(error, NotLeaderError) else ""
    return CallFailure(str(error), may_retry, leader)


class Connection:
    """Between a client and a node: messages in one direction keep their order, and a cut swallows all that follow.

    ``failed`` is called when the node refuses the connection or has gone.  ``services`` are those of the process that
    the client has reached, or None.
    """

    def __init__(
        self, network: SimulatedNetwork, client: str, address: str, failed: Callable[[CallFailure], None]
    ) -> None:
        self.context = network.context
        self._network = network
        self._client = client
        self._failed = failed
        host = network.host_at(address)
        self._host = host
        self.services = None if host is None else host.services
        self._arrivals = [0, 0]
        self._is_cut = False
        if self.services is None:
            self.context.timeline.after(0, failed, CallFailure("connection refused"))

    @property
    def is_lost(self) -> bool:
        """Whether no further message can arrive.  A real client learns that from its keep-alive pings."""
        return self._is_cut or self.services is None or self.services.process.ended

    def to_server(self, action: Callable[..., None], *args: object) -> None:
        """Call ``action`` in the node's process."""
        assert self._host is not None
        delay = self._delay(0, self._client, self._host.id)
        if delay is not None:
            self.context.timeline.after(delay, self._at_server, action, *args)

    def _at_server(self, action: Callable[..., None], *args: object) -> None:
        assert self._host is not None
        assert self.services is not None
        process = self.services.process
        if not process.ended:
            process.enter(action, *args)
        elif self._host.refuses:
            self.to_client(self._failed, CallFailure("connection reset"))

    def to_client(self, action: Callable[..., None], *args: object) -> None:
        """Call ``action`` at the client."""
        assert self._host is not None
        delay = self._delay(1, self._host.id, self._client)
        if delay is not None:
            self.context.timeline.after(delay, action, *args)

    def _delay(self, way: int, source: str, target: str) -> int | None:
        """In how many microseconds the next message arrives; None after a cut, which ends the connection."""
        network, now = self._network, self.context.timeline.now
        self._is_cut = self._is_cut or not network.reaches(source, target)
        if self._is_cut:
            return None
        self._arrivals[way] = max(self._arrivals[way], now + network.latency(source, target))
        return self._arrivals[way] - now


class SimulatedCommandStream:
    """A gRPC stream; see :class:`matchengine.replication.client.contracts.CommandStream`."""

    def __init__(
        self, driver: SessionDriver[bytes, Any], network: SimulatedNetwork, client: str, identity: str, address: str
    ) -> None:
        self._driver = driver
        self._connection = connection = Connection(network, client, address, self._failed)
        if connection.services is not None:
            self._stream = ServerStream(connection.services, identity, self._answer, self._end)

    def write(self) -> None:
        """See :class:`matchengine.replication.client.contracts.CommandStream`."""
        queue, connection = self._driver.commands, self._connection
        if connection.services is None:
            return
        while (numbered := queue.next_to_write()) is not None:
            if numbered.position:
                connection.context.count("answers continued")
            request = SimulatedRequest(
                queue.session_id, numbered.sequence, queue.acknowledged, numbered.command, numbered.position
            )
            request.left_s = numbered.ticket.left_s
            connection.to_server(self._stream.request, request)

    def cancel(self) -> None:
        """See :class:`client.contracts.CommandStream`; the server hears of it when it next answers."""

    def _failed(self, failed: CallFailure) -> None:
        self._driver.failed(self, failed)

    def _answer(self, response: SimulatedResponse) -> None:
        sequence, answer, bounds = response
        self._connection.to_client(self._driver.take, self, sequence, answer.status, response, bounds)

    def _end(self, error: Exception | None) -> None:
        self._connection.to_client(self._failed, failure(error))


class SimulatedOrderEntryStream:
    """A connection for binary order entry; see :class:`matchengine.replication.client.contracts.CommandStream`."""

    def __init__(
        self, driver: SessionDriver[bytes, Any], network: SimulatedNetwork, client: str, identity: str, address: str
    ) -> None:
        self.is_over = False
        self._driver = driver
        self._chance = network.context.stream("segments", client, driver.streams)
        self._frames = OrderEntryFrames(driver.commands, self)
        self._connection = connection = Connection(network, client, address, self.failed)
        if connection.services is not None:
            connection.context.count("connections for binary order entry")
            port = connection.services.order_entry
            self._server = ServerConnection(port, identity, self._from_server, self._end)
            self._send(connection.to_server, self._server.received, self._frames.first())

    # --- CommandStream ---------------------------------------------------------------------

    def write(self) -> None:
        """See :class:`matchengine.replication.client.contracts.CommandStream`."""
        connection = self._connection
        while connection.services is not None and (frame := self._frames.next_to_write()) is not None:
            self._send(connection.to_server, self._server.received, frame)

    def cancel(self) -> None:
        """See :class:`matchengine.replication.client.contracts.CommandStream`."""
        self.is_over = True
        if self._connection.services is not None:
            self._connection.to_server(self._server.lost)

    # --- the connection --------------------------------------------------------------------

    def _send(self, way: Callable[..., None], receive: Callable[[bytes], None], data: bytes) -> None:
        """Send the bytes, now and then in two segments."""
        middle = self._chance.randrange(1, len(data)) if self._chance.happens(_SPLIT) else len(data)
        for segment in (data[:middle], data[middle:]):
            if segment:
                way(receive, segment)

    def _from_server(self, data: bytes) -> None:
        self._send(self._connection.to_client, self._received, data)

    def _received(self, data: bytes) -> None:
        if not self.is_over:
            self._connection.to_server(self._server.taken, len(data))
            self._frames.received(data)

    def _end(self) -> None:
        self._connection.to_client(self.failed, CallFailure("closed by the node"))

    # --- FramesOwner -----------------------------------------------------------------------

    def resumed(self) -> None:
        """See :class:`matchengine.replication.client.commands.order_entry_frames.FramesOwner`."""

    def answered(self, sequence: int, status: int, reports: ReportsFrame | None, part: SliceBounds | None) -> None:
        """See :class:`matchengine.replication.client.commands.order_entry_frames.FramesOwner`."""
        response = None
        if reports is not None:
            answer = SessionAnswer(SessionStatus(status), reports.index, reports.packed, reports.place)
            response = SimulatedResponse(sequence, answer, part or SliceBounds(0, len(reports.packed), more=False))
        self._driver.take(self, sequence, status, response, part)

    def failed(self, why: CallFailure) -> None:
        """See :class:`matchengine.replication.client.commands.order_entry_frames.FramesOwner`."""
        if not self.is_over:
            self._driver.failed(self, why)
