"""What all clients with a session have in common: their connections, their opening and closing, and their calls."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from math import inf
from types import TracebackType
from typing import Any, Self

from matchengine.errors import (
    NotSentError,
    UnknownOutcomeError,
)
from matchengine.replication.client.commands.grpc_stream import GrpcStream
from matchengine.replication.client.commands.session import NOT_YET_OPEN, TIMEOUT_S, WINDOW, ClientSession, NewStream
from matchengine.replication.client.commands.tickets import Wire
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity, TlsPath
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.pace import timeout_text


class SessionClient[C, A]:
    """The base class of clients that have a session.

    It connects at its first call, or at once with ``async with`` or :meth:`open`, and again after a failure.
    ``addresses`` is ``"host:port,…"`` or a sequence; one reachable node is enough.  ``window`` limits the commands in
    flight.  ``timeout_s`` limits how long a call waits for a response, or for its next slice.  ``tls`` is the directory
    of a certificate (``docs/guides/security.md``), and ``cluster`` pins the client to one cluster.  For the last
    three arguments see :class:`ClientSession`.
    """

    def __init__(
        self,
        wire: Wire[C, A],
        addresses: str | Sequence[str],
        *,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        window: int = WINDOW,
        tls: TlsPath = "",
        new_stream: NewStream = GrpcStream,
        cluster: ClusterIdentity | None = None,
        is_self_renewing: bool = False,
        reports_gaps: bool = False,
        before_commands: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self.addresses = parse_addresses(addresses)
        self.timeout_s = timeout_s
        self.channels = Channels(tls, cluster=cluster)
        self.nodes = KnownNodes(self.addresses, self.channels)
        self.session = ClientSession(
            wire,
            self.nodes,
            name=name,
            window=window,
            new_stream=new_stream,
            timeout_s=timeout_s,
            is_self_renewing=is_self_renewing,
            reports_gaps=reports_gaps,
            before_commands=before_commands,
        )

    async def open(self) -> None:
        """Find the leader and open the session now, instead of at the first call.  You may repeat it after a failure.

        Raises NoLeaderError, SessionRefusedError, WrongClusterError or NodeTooOldError.
        """
        await self.session.open(self.timeout_s)

    async def close(self) -> None:
        """Close the session and the connections.

        Commands in flight or later raise StoppedError, and so does :meth:`open` if the client has been open.
        """
        try:
            await self.session.close()
        finally:
            await self.nodes.close()

    async def __aenter__(self) -> Self:
        try:
            await self.open()
        except BaseException:
            await self.session.release()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    def check(self, command: C) -> None:
        """Raise an error if the command cannot be sent.  Called before the command gets a sequence number."""

    async def submit(self, command: C) -> asyncio.Future[A]:
        """Wait for room in the window, queue one command, and return a future for its response."""
        self.check(command)
        # Room in the window comes with the responses, but the first session may never come.
        timeout_s = self.timeout_s if self.session.state in NOT_YET_OPEN else inf
        try:
            return await self._submit(command, None, keeps=True, timeout_s=timeout_s)
        except TimeoutError as error:
            raise self._no_answer(error, is_sent=False) from None

    async def _submit(
        self, command: C, heard: Callable[[Any], None] | None, *, keeps: bool, timeout_s: float
    ) -> asyncio.Future[A]:
        """Raises TimeoutError only if the command has not been queued."""
        if timeout_s == inf:
            return await self.session.submit(command, heard, keeps=keeps)
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        async with asyncio.timeout_at(deadline_s):
            return await self.session.submit(command, heard, keeps=keeps, deadline_s=deadline_s)

    async def apply(self, command: C) -> A:
        """Send one command and return its response.

        Raises UnknownOutcomeError if no part of the response arrives for ``timeout_s``.  The session keeps retrying, so
        the command may still take effect once.
        """
        self.check(command)
        clock = asyncio.get_running_loop().time
        deadline_s = clock() + self.timeout_s
        future: asyncio.Future[A] | None = None
        try:
            async with asyncio.timeout_at(deadline_s) as limit:

                def heard(_response: object) -> None:
                    limit.reschedule(clock() + self.timeout_s)

                future = await self.session.submit(command, heard, deadline_s=deadline_s)
                return await future
        except TimeoutError as error:
            raise self._no_answer(error, is_sent=future is not None) from None

    async def slices(self, command: C) -> AsyncIterator[A]:
        """Send one command and yield its response in slices as they arrive; a small response is a single slice.

        Raises UnknownOutcomeError like :meth:`apply`.
        """
        self.check(command)
        queue: asyncio.Queue[Any] = asyncio.Queue()
        future: asyncio.Future[A] | None = None
        deadline_s = asyncio.get_running_loop().time() + self.timeout_s
        try:
            future = await self._submit(command, queue.put_nowait, keeps=False, timeout_s=self.timeout_s)
            future.add_done_callback(lambda _: queue.put_nowait(None))
            async with asyncio.timeout_at(deadline_s):
                response = await queue.get()
            while response is not None:
                yield self.session.wire.answer(response)
                async with asyncio.timeout(self.timeout_s):
                    response = await queue.get()
            future.result()
        except TimeoutError as error:
            raise self._no_answer(error, is_sent=future is not None) from None
        finally:
            if future is not None:
                future.cancel()

    def _no_answer(
        self, timeout: TimeoutError, is_sent: bool, hint: str = "the command may still take effect"
    ) -> UnknownOutcomeError:
        """The error for a timeout; ``hint`` says what may become of a command that was sent."""
        outcome = hint if is_sent else "the command was not sent, and has no effect"
        text = f"{timeout_text(timeout, self.timeout_s)}; {outcome}"
        if self.session.state in NOT_YET_OPEN:
            text += f"; no session was opened through {', '.join(self.addresses)}"
        if expired := self.channels.expired():
            text += f"; {expired}"
        return UnknownOutcomeError(text) if is_sent else NotSentError(text)
