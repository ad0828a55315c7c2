"""The calls and timers of the client's logic, on gRPC and asyncio."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

import grpc

from matchengine.errors import ForbiddenError, RefusedError, WrongClusterError
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.cluster_check import is_usable, status_at
from matchengine.replication.client.contracts import ATTEMPT_S, CallFailure, NodeStatus, Opened
from matchengine.replication.client.server_role import is_leader
from matchengine.replication.contracts.failures import FailureReason, read_leader, read_reason
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import SessionsStub


class Calls:
    """See :class:`matchengine.replication.client.contracts.Nodes`; there are no callbacks after :meth:`cancel`.

    ``on_wrong_cluster`` is called when only nodes of other clusters answer at the ``addresses()`` of the owner.
    """

    def __init__(
        self,
        channels: Channels,
        addresses: Callable[[], Sequence[str]],
        on_wrong_cluster: Callable[[WrongClusterError], object],
    ) -> None:
        self.channels = channels
        self._addresses = addresses
        self._on_wrong_cluster = on_wrong_cluster
        self._tasks: set[asyncio.Task[None]] = set()
        self._timers: set[asyncio.TimerHandle] = set()

    def cancel(self) -> None:
        """Cancel all calls and timers."""
        for task in self._tasks:
            task.cancel()
        for timer in self._timers:
            timer.cancel()
        self._timers.clear()

    # --- Nodes -----------------------------------------------------------------------------

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""

        def strike() -> None:
            self._timers.discard(timer)
            action()

        timer = asyncio.get_running_loop().call_later(delay_s, strike)
        self._timers.add(timer)

    def jitter(self) -> float:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""
        return random.random()

    def ask_status(self, address: str, done: Callable[[NodeStatus | None], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""
        self.spawn(self._ask_status(address, done))

    async def _ask_status(self, address: str, done: Callable[[NodeStatus | None], None]) -> None:
        status, found = await status_at(address, self.channels), None
        try:
            if status is not None and await is_usable(address, status, self._addresses(), self.channels):
                found = NodeStatus(is_leader(status), status.leader_address)
        except WrongClusterError as error:
            self._on_wrong_cluster(error)
        done(found)

    # --- tasks -----------------------------------------------------------------------------

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """A task that :meth:`cancel` ends."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def close(self) -> None:
        """Cancel all calls and timers, and wait for the calls to end."""
        self.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


class SessionCalls(Calls):
    """Also the calls of one session, which is opened under ``name``."""

    def __init__(
        self,
        channels: Channels,
        addresses: Callable[[], Sequence[str]],
        on_wrong_cluster: Callable[[WrongClusterError], object],
        name: str,
    ) -> None:
        super().__init__(channels, addresses, on_wrong_cluster)
        self._name = name

    def open_session(self, address: str, done: Callable[[Opened | CallFailure], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionWorld`."""
        self.spawn(self._open_session(address, done))

    async def _open_session(self, address: str, done: Callable[[Opened | CallFailure], None]) -> None:
        stub = SessionsStub(self.channels.get(address))
        result: Opened | CallFailure
        try:
            response = await stub.Open(pb.OpenSessionRequest(client_name=self._name), timeout=ATTEMPT_S)
            result = Opened(response.session_id, response.status, response.detail)
        except grpc.aio.AioRpcError as error:
            result = failure(error)
        done(result)

    def keep_alive(self, address: str, session_id: int, done: Callable[[int | CallFailure], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.SessionWorld`."""
        self.spawn(self._keep_alive(address, session_id, done))

    async def _keep_alive(self, address: str, session_id: int, done: Callable[[int | CallFailure], None]) -> None:
        stub = SessionsStub(self.channels.get(address))
        result: int | CallFailure
        try:
            result = (await stub.KeepAlive(pb.KeepAliveRequest(session_id=session_id), timeout=ATTEMPT_S)).status
        except grpc.aio.AioRpcError as error:
            result = failure(error)
        done(result)


_RETRY: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.UNKNOWN,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        grpc.StatusCode.CANCELLED,
        # gRPC's status for a write after the end of the stream.
        grpc.StatusCode.INTERNAL,
    }
)


#: Temporary causes for which a node refuses a command before it is in the log.
_REFUSALS: Final = frozenset(
    {
        FailureReason.NOT_LEADER,
        FailureReason.NO_QUORUM,
        FailureReason.BUSY,
        FailureReason.STOPPED,
        FailureReason.WRONG_CLUSTER,
    }
)

#: How gRPC ends the call for a message above the limit of the sender or the receiver; both sizes follow.
_TOO_LARGE: Final = "message larger than max"


def may_retry(error: grpc.RpcError) -> bool:
    """Whether the cause is temporary, not the request."""
    return error.code() in _RETRY and not _is_too_large(error)


def refusal(error: grpc.RpcError) -> RefusedError:
    """The error for a call that no node would serve."""
    kind = ForbiddenError if error.code() is grpc.StatusCode.PERMISSION_DENIED else RefusedError
    return kind(str(error.details()))


def _is_too_large(error: grpc.RpcError) -> bool:
    """Whether gRPC refused a message for its size, with the code that nodes give when they are busy."""
    if error.code() is not grpc.StatusCode.RESOURCE_EXHAUSTED or _TOO_LARGE not in str(error.details()):
        return False
    metadata: Any = error.trailing_metadata()  # a tuple of pairs, which the stubs do not say
    return read_reason(metadata) is None


def is_silence(error: grpc.aio.AioRpcError) -> bool:
    """Whether gRPC has ended the call because the node could not be reached, or did not answer in time."""
    unanswered = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)
    return error.code() in unanswered and read_reason(error.trailing_metadata()) is None


def failure_text(address: str, error: grpc.aio.AioRpcError) -> str:
    """What the node at ``address`` has said, or that it is silent: gRPC's text for that is about its own insides."""
    return f"{address} does not answer" if is_silence(error) else str(error.details())


def failure(error: grpc.aio.AioRpcError) -> CallFailure:
    """The text of the error, with what the node sent about it."""
    metadata: Any = error.trailing_metadata()
    return CallFailure(
        str(error.details()), may_retry(error), read_leader(metadata), is_refusal=read_reason(metadata) in _REFUSALS
    )
