"""The client of the commands that send and change orders: it shows their reports, and why one was rejected."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Sequence

import grpc

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.show import show_reports
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.rejections import explain_rejection, read_facts


class OrderClient(ExchangeClient):
    """Sends one command, and keeps it, because the report of a rejection lacks its values."""

    def __init__(self, addresses: str, tls: str, account: int, name: str) -> None:
        super().__init__(addresses, tls=tls, account=account, name=name)
        self._tls = tls
        self._sent = pb.Command()

    async def send(self, commands: Sequence[pb.Command]) -> list[pb.Report]:
        """See :meth:`ExchangeClient.send`."""
        (self._sent,) = commands
        return await super().send(commands)

    def show(
        self, call: Callable[[ExchangeClient], Awaitable[list[pb.Report]]], *, as_json: bool, sent: str = ""
    ) -> Exit:
        """Run ``call`` in a session, and print its reports as :func:`show_reports` does; returns the exit code."""

        async def in_session() -> Exit:
            async with self:
                reports = await call(self)
                if show_reports(reports, as_json=as_json, sent=sent):
                    return Exit.OK
                if words := await self._explain(reports[0].reason):
                    complain(f"{reports[0].reason}: {words}")
                return Exit.FAILED

        return run(in_session())

    async def _explain(self, reason: str) -> str:
        leader = [self.session.leader]
        async with ExchangeReader(leader, tls=self._tls, account=self.account, timeout_s=ATTEMPT_S) as reader:
            facts = await read_facts(reader, self._sent)
        channels = Channels(self._tls)
        with contextlib.suppress(grpc.aio.AioRpcError):
            status = await ClusterStub(channels.get(self.session.leader)).Status(StatusRequest(), timeout=ATTEMPT_S)
            facts = facts._replace(level=status.active_levels.machine)
        await channels.close()
        return explain_rejection(self._sent, reason, facts)
