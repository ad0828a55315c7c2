"""Measures the requests to peers, for a node with a metrics port: about a microsecond for each request."""

from time import perf_counter_ns

from matchengine.replication.contracts.backend import PeerTraffic
from matchengine.replication.raft.messages import AppendEntries, InstallSnapshot, Request, Response
from matchengine.replication.raft.types import Configuration, Server, ServerId
from matchengine.replication.replica.contracts import Network, ReplyHandler
from matchengine.util.histogram import Histogram


class MeasuredNetwork:
    """``inner``, with the time until each answer."""

    def __init__(self, inner: Network) -> None:
        self._inner = inner
        self._peers: dict[ServerId, PeerTraffic] = {}

    def send(self, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """See :class:`~matchengine.replication.replica.contracts.Network`."""
        traffic = self._peers.get(to.id)
        if traffic is None:
            traffic = self._peers[to.id] = PeerTraffic()
        if isinstance(request, AppendEntries) and (request.entries or request.is_heartbeat):
            outcome = _Timed(outcome, traffic.heartbeats if request.is_heartbeat else traffic.appends)
        elif isinstance(request, InstallSnapshot):
            traffic.snapshots += 1
        self._inner.send(to, request, outcome)

    def traffic(self, members: Configuration) -> dict[ServerId, PeerTraffic]:
        """What was measured with each of the members; servers that have left are forgotten."""
        self._peers = {peer: traffic for peer, traffic in self._peers.items() if members.get(peer) is not None}
        return dict(self._peers)


class _Timed:
    """Adds the time until the answer to ``durations``; a request without an answer has no round trip."""

    __slots__ = ("_durations", "_outcome", "_started_ns")

    def __init__(self, outcome: ReplyHandler, durations: Histogram) -> None:
        self._outcome = outcome
        self._durations = durations
        self._started_ns = perf_counter_ns()

    def answered(self, response: Response) -> None:
        self._durations.add(perf_counter_ns() - self._started_ns)
        self._outcome.answered(response)

    def unanswered(self, *, too_old: bool = False) -> None:
        self._outcome.unanswered(too_old=too_old)
