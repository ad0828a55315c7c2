"""The call with which a node in debt asks a peer for its report; see ``replication/host/peer_reports.py``."""

from collections.abc import Callable
from typing import Final

from matchengine.replication.auth.handshakes import HANDSHAKE_S
from matchengine.replication.raft.recall import PeerReport
from matchengine.replication.raft.types import NO_DEBT, Server
from matchengine.testing.simulator.links import Links
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.timeline import SECOND

_TIMEOUT_US: Final = round(HANDSHAKE_S * SECOND)


class ReportCall:
    """``done`` gets the report of ``to``; None if it is down, answers too late, or another node has its address."""

    def __init__(
        self, links: Links, sender: SimulatedProcess, to: Server, done: Callable[[PeerReport | None], None]
    ) -> None:
        self._links = links
        self._timeline = links.context.timeline
        self._sender = sender
        self._to = to
        self._done = done
        self._is_settled = False

    def begin(self) -> None:
        """Send the question."""
        self._timeline.after(_TIMEOUT_US, self._sender.enter, self._settle, None)
        if (foreign := self._links.reports_of_strangers.get(self._to.address)) is not None:
            self._return(self._to.id, foreign)
            return
        host = self._links.host_at(self._to.address)
        if host is not None and not self._links.is_lost(self._sender.id, host.id):
            self._timeline.after(self._links.latency(self._sender.id, host.id), self._arrive)

    def _arrive(self) -> None:
        host = self._links.host_at(self._to.address)
        assert host is not None
        if host.process is not None:
            host.process.enter(self._answer, host.process)
        elif host.refuses:
            self._return(host.id, None)

    def _answer(self, peer: SimulatedProcess) -> None:
        core = peer.core
        # A nameless caller is known by its address alone, and cannot be told from another node there.
        is_another_node = self._to.id not in (peer.id, peer.host.address)
        if is_another_node or peer.failure is not None:
            self._return(peer.id, None)
        else:
            previous = core.membership.previous(core.log.known_committed)
            report = PeerReport(core.term, core.log.last, core.membership.latest, core.debt != NO_DEBT, previous)
            self._return(peer.id, report)

    def _return(self, source: str, report: PeerReport | None) -> None:
        target = self._sender.id
        if not self._links.is_lost(source, target):
            self._timeline.after(self._links.latency(source, target), self._sender.enter, self._settle, report)

    def _settle(self, report: PeerReport | None) -> None:
        if self._is_settled:
            return
        self._is_settled = True
        if self._links.context.trace.on:
            self._links.context.note(self._sender.id, f"report of {self._to.id}: {_brief(report)}")
        self._done(report)


def _brief(report: PeerReport | None) -> str:
    if report is None:
        return "none"
    text = f"t{report.term} {report.last.index}/{report.last.term} voters {','.join(report.configuration.voters())}"
    return f"{text}, in debt" if report.has_debt else text
