"""Runs a node's :class:`RecallLoop` on asyncio: makes its calls, and logs for whom it waits."""

import asyncio
import logging
from typing import Protocol

import grpc

from matchengine.errors import MatchEngineError
from matchengine.replication.backends.choose import NodeBackend
from matchengine.replication.host.peer_calls import RUNNING_LOOP, LocalMember
from matchengine.replication.host.peer_reports import ask_report
from matchengine.replication.raft.types import NO_DEBT, Server, ServerId
from matchengine.replication.replica.recall_loop import OnReport, RecallLoop

logger = logging.getLogger(__name__)


class _Member(LocalMember, Protocol):
    backend: NodeBackend

    @property
    def leader_id(self) -> str: ...


class Recalling:
    """Finds out what ``node`` may have promised before it started with an empty directory."""

    def __init__(self, node: _Member) -> None:
        self._node = node
        self._loop = RecallLoop(
            node.config.id,
            RUNNING_LOOP,
            debt=lambda: node.backend.debt,
            has_leader=lambda: bool(node.leader_id),
            ask=self._start_question,
            owe=lambda found: node.backend.owe(found.debt, found.term),
            refuse=self._refuse,
            on_stall=self._log_wait,
        )
        self._questions: dict[Server, asyncio.Task[None]] = {}
        self._logged: tuple[ServerId, ...] = ()

    def called_by(self, caller: Server) -> None:
        """See :class:`RecallLoop`."""
        self._loop.called_by(caller)

    @property
    def awaited(self) -> tuple[ServerId, ...]:
        """See :class:`RecallLoop`."""
        return self._loop.awaited

    async def keep_asking(self) -> None:
        """Let the loop ask for reports, until this is cancelled."""
        if self._node.backend.debt == NO_DEBT:
            return
        try:
            status = await self._node.status()
        except MatchEngineError:
            return  # the node has stopped
        try:
            self._loop.begin(status.configuration)
            await asyncio.Event().wait()
        finally:
            self._loop.stop()
            for question in self._questions.values():
                question.cancel()

    def _refuse(self, addresses: frozenset[str]) -> None:
        self._node.backend.refuse_callers(addresses)
        if addresses:
            text = "node %(node)s refuses the nodes at %(others)s, which call it but do not list it as a member"
            logger.warning(text, {"node": self._node.config.id, "others": ", ".join(sorted(addresses))})

    def _start_question(self, server: Server, done: OnReport) -> None:
        self._questions[server] = asyncio.create_task(self._ask(server, done))

    async def _ask(self, server: Server, done: OnReport) -> None:
        report = None
        try:
            link = self._node.links.to(server)
            # gRPC backs off for up to half a second before it reconnects, which would keep a new peer waiting.
            if link.urgent.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                link.reconnect()
            report = await ask_report(link.urgent, server)
        finally:
            done(report)  # even after an exception, or this server would never be asked again

    def _log_wait(self) -> None:
        if self._logged == self.awaited:
            return
        self._logged = self.awaited
        fields = {"node": self._node.config.id, "others": ", ".join(self.awaited)}
        if self._loop.is_founding:
            logger.info("node %(node)s waits for more of the other founders to start: %(others)s", fields)
        else:
            text = (
                "node %(node)s started without data, so it may have forgotten votes and entries, and cannot help to "
                "elect a leader until more of these voters answer it: %(others)s. Start them, and check that this node "
                "reaches them; if they are lost for good, recover from a survivor (docs/guides/recovery.md)"
            )
            logger.warning(text, fields)
