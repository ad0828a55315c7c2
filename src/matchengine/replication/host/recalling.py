"""Asks the other members for the reports of :mod:`~raft.recall`, for as long as this node has a debt."""

import asyncio
import contextlib
import logging
from typing import Final, Protocol

import grpc

from matchengine.errors import MatchEngineError
from matchengine.replication.backends.choose import NodeBackend
from matchengine.replication.contracts.backend import STALL_S
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.peer_reports import ask_report
from matchengine.replication.raft.recall import Recall
from matchengine.replication.raft.types import NO_DEBT, UNKNOWN_DEBT, Server, ServerId

logger = logging.getLogger(__name__)

#: The time between two questions to the same member.
_PAUSE_S: Final = 0.25


class _Member(LocalMember, Protocol):
    backend: NodeBackend

    @property
    def leader_id(self) -> str: ...


class Recalling:
    """Finds out what ``node`` may have promised before it started with an empty directory."""

    def __init__(self, node: _Member) -> None:
        self._node = node
        self._recall = Recall(node.config.id)
        self._questions: dict[Server, asyncio.Task[None]] = {}
        self._has_news = asyncio.Event()
        self._logged: tuple[ServerId, ...] = ()

    def called_by(self, caller: Server) -> None:
        """Add a peer that has sent a Raft request to the servers to ask."""
        self._recall.called_by(caller)
        self._has_news.set()

    @property
    def awaited(self) -> tuple[ServerId, ...]:
        """The voters that have to answer before this node can help to elect a leader."""
        return self._recall.awaited if self._must_ask else ()

    @property
    def _must_ask(self) -> bool:
        """Whether reports are needed.  A known debt matters only without a leader, whose entries would pay it off."""
        debt = self._node.backend.debt
        return debt == UNKNOWN_DEBT or (debt != NO_DEBT and not self._node.leader_id)

    async def keep_asking(self) -> None:
        """Ask for reports in the background, until the node has no debt."""
        if self._node.backend.debt == UNKNOWN_DEBT:
            try:
                self._recall.founded((await self._node.status()).configuration)
            except MatchEngineError:
                return  # the node has stopped
            self._conclude()  # a sole founder has nobody to ask
        clock = asyncio.get_running_loop().time
        waits_since_s: float | None = None
        try:
            while self._node.backend.debt != NO_DEBT:
                self._has_news.clear()
                if self._must_ask:
                    self._ask_all()
                if not self.awaited:
                    waits_since_s = None
                elif waits_since_s is None:
                    waits_since_s = clock()
                elif clock() - waits_since_s >= STALL_S:
                    self._log_wait()
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._has_news.wait(), _PAUSE_S if self._recall.servers else None)
        finally:
            for question in self._questions.values():
                question.cancel()

    def _ask_all(self) -> None:
        for server in self._recall.servers.values():
            if server not in self._questions or self._questions[server].done():
                self._questions[server] = asyncio.create_task(self._ask(server))

    async def _ask(self, server: Server) -> None:
        link = self._node.links.to(server)
        # gRPC backs off for up to half a second before it reconnects, which would keep a newly started peer waiting.
        if link.urgent.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
            link.reconnect()
        report = await ask_report(link.urgent, server)
        if report is None:
            self._recall.missed(server.id)
        else:
            self._recall.heard(server.id, report)
        self._conclude()
        names_new_voters = any(each not in self._questions for each in self._recall.servers.values())
        if names_new_voters:
            self._has_news.set()

    def _conclude(self) -> None:
        backend = self._node.backend
        found = self._recall.conclusion()
        if found is not None and found.debt < backend.debt:
            backend.owe(found.debt, found.term)

    def _log_wait(self) -> None:
        if self._logged == self.awaited:
            return
        self._logged = self.awaited
        fields = {"node": self._node.config.id, "others": ", ".join(self.awaited)}
        if self._recall.is_founding:
            logger.info("node %(node)s waits for more of the other founders to start: %(others)s", fields)
        else:
            text = (
                "node %(node)s started without data, so it may have forgotten votes and entries, and cannot help to "
                "elect a leader until more of these voters answer it: %(others)s. Start them, and check that this node "
                "reaches them; if they are lost for good, recover from a survivor (docs/guides/recovery.md)"
            )
            logger.warning(text, fields)
