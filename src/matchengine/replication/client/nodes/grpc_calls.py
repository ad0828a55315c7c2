"""The calls and timers of the client's logic, on gRPC and asyncio."""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final

import grpc

from matchengine.errors import MatchEngineError, NodeTooOldError, WrongClusterError
from matchengine.replication.client.contracts import ATTEMPT_S, CallFailure, NodeStatus
from matchengine.replication.client.nodes.cluster_check import is_usable
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.nodes.patience import Patience
from matchengine.replication.client.nodes.server_role import is_leader
from matchengine.replication.client.nodes.status_polls import MAX_PAUSE_S, first_status
from matchengine.replication.contracts.failures import (
    LEADER_KEY,
    FailureReason,
    read_leader,
    read_reason,
)
from matchengine.util.work_in_flight import drop_frames
from matchengine.v1.cluster_pb2 import StatusResponse

logger = logging.getLogger(__name__)


#: A follower is asked again after this multiple of the time that its leader has left unanswered, up to MAX_PAUSE_S.
_BACKOFF: Final = 4
#: A timer may fire this much early.
_SOON_S: Final = 0.01


class Calls:
    """See :class:`matchengine.replication.client.contracts.Nodes`; there are no callbacks after :meth:`cancel`.

    ``on_unusable`` is called when only nodes of other clusters answer at the ``addresses()`` of the owner, or when a
    task has failed unexpectedly.  A call may take the owner's ``timeout_s``: with a shorter limit, a busy node would
    only answer calls that were given up.
    """

    def __init__(
        self,
        nodes: KnownNodes,
        timeout_s: float,
        addresses: Callable[[], Sequence[str]],
        on_unusable: Callable[[MatchEngineError], object],
    ) -> None:
        self.nodes = nodes
        self.channels = nodes.channels
        self.timeout_s = timeout_s
        self.patience = Patience()
        #: When each node last answered a call as the leader.
        self._heard_s: dict[str, float] = {}
        #: Who waits for the status of each node.  A new search takes over the call of the one before.
        self._asking: dict[str, Callable[[NodeStatus | None], None]] = {}
        self._asked_s: dict[str, float] = {}
        #: The term in which each node was last found to lead.  A deposed leader may answer beside its successor.
        self._terms: dict[str, int] = {}
        #: The identities of the clusters that have answered at the given addresses.
        self._given_clusters = set[str]()
        self._addresses = addresses
        self._on_unusable = on_unusable
        self._tasks: set[asyncio.Task[None]] = set()
        self._timers: set[asyncio.TimerHandle] = set()

    def cancel(self) -> None:
        """Cancel all calls and timers."""
        for task in self._tasks:
            task.cancel()
        for timer in self._timers:
            timer.cancel()
        self._timers.clear()
        self._asking.clear()

    # --- Nodes -----------------------------------------------------------------------------

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""

        def strike() -> None:
            self._timers.discard(timer)
            timer.cancel()  # the timer and this function refer to each other until then
            action()

        timer = asyncio.get_running_loop().call_later(delay_s, strike)
        self._timers.add(timer)

    def jitter(self) -> float:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""
        return random.random()

    def ask_status(self, address: str, done: Callable[[NodeStatus | None], None]) -> None:
        """See :class:`matchengine.replication.client.contracts.Nodes`."""
        if address not in self._asking:
            self._asked_s[address] = asyncio.get_running_loop().time()
            self.spawn(self._ask_status(address))
        self._asking[address] = done

    async def _ask_status(self, address: str) -> None:
        status, found = await self.channels.try_status(address, max(self.timeout_s, ATTEMPT_S)), None
        try:
            if status is not None and await self._is_usable(address, status):
                found = NodeStatus(is_leader(status), status.leader_address)
                if found.leads:
                    self._terms[address] = status.term
                elif not found.leader_address:
                    self.nodes.note_leaderless(address, status)
                elif found.leader_address in self._asking:
                    # The leader is being asked already.  The slower it is, the less often this node is.
                    unanswered_s = asyncio.get_running_loop().time() - self._asked_s[found.leader_address]
                    await asyncio.sleep(min(_BACKOFF * unanswered_s, MAX_PAUSE_S))
        except (WrongClusterError, NodeTooOldError) as error:
            self._on_unusable(error)
        if done := self._asking.pop(address, None):
            done(found)

    async def _is_usable(self, address: str, status: StatusResponse) -> bool:
        if address in self.nodes.given:
            self._given_clusters |= {status.cluster_id} - {""}
            return await is_usable(address, status, self._addresses(), self.channels)
        # Behind NAT, a stranger may answer at a member's address.  That says nothing about the client's cluster.
        if self.channels.cluster.id:
            return await self.nodes.accept(address, status)
        return not self._given_clusters or status.cluster_id in self._given_clusters

    # --- calls to the leader ---------------------------------------------------------------

    async def while_leading[T](self, leader: str, call: Awaitable[T]) -> T:
        """The result of a call to ``leader``, however slow.

        It fails as UNAVAILABLE once another node leads, or its dead connection has been replaced.
        """
        limit = asyncio.timeout(None)

        async def give_up() -> str:
            successor = await self._successor_of(leader)
            limit.reschedule(0)
            return successor

        began_s = asyncio.get_running_loop().time()
        search = asyncio.create_task(give_up())
        try:
            async with limit, self.channels.on_live_connection(leader):
                result = await call
        except TimeoutError:
            if limit.expired():
                raise _unavailable(f"{leader} no longer leads", search.result()) from None
            raise _unavailable(f"the connection to {leader} does not answer", leader) from None
        except (grpc.aio.AioRpcError, asyncio.CancelledError) as error:
            if (
                isinstance(error, grpc.aio.AioRpcError)
                and read_reason(error.trailing_metadata()) is FailureReason.OVERLOAD
            ):
                self._note_answer(leader, began_s)
            drop_frames(error)
            raise
        finally:
            search.cancel()
        self._note_answer(leader, began_s)
        return result

    def _note_answer(self, leader: str, began_s: float) -> None:
        self._heard_s[leader] = asyncio.get_running_loop().time()
        self.patience.heard_after(self._heard_s[leader] - began_s)

    async def _until_silent(self, leader: str) -> None:
        """A leader that answers other calls is only busy."""
        clock = asyncio.get_running_loop().time
        began_s = clock()
        left_s = ATTEMPT_S
        while left_s > _SOON_S:
            await asyncio.sleep(left_s)
            silent_since_s = max(began_s, self._heard_s.get(leader, began_s))
            left_s = silent_since_s + self.patience.wait_s - clock()

    async def _successor_of(self, leader: str) -> str:
        """Wait until a later term has a leader.  ``leader`` is not asked: it hangs, or it is busy enough."""
        term = self._terms.get(leader, 0)

        def others() -> list[str]:
            return [each for each in self._addresses() if each != leader]

        def names_successor(status: StatusResponse) -> bool:
            return self._is_own(status) and status.term > term and bool(status.leader_address)

        await self._until_silent(leader)
        _, status = await first_status(others, self.channels, names_successor, max(self.timeout_s, ATTEMPT_S))
        self._terms[status.leader_address] = status.term
        return status.leader_address

    async def _statuses(self, addresses: Sequence[str]) -> dict[str, StatusResponse]:
        """The status of each node of the client's cluster that answers."""
        found = zip(addresses, await asyncio.gather(*map(self.channels.try_status, addresses)), strict=True)
        return {address: status for address, status in found if status and self._is_own(status)}

    def _is_own(self, status: StatusResponse) -> bool:
        """Whether a node belongs to the client's cluster or its successor, as far as that is known."""
        own = {self.channels.cluster.id} - {""} or self._given_clusters
        return not own or not own.isdisjoint((status.cluster_id, *status.predecessors))

    # --- tasks -----------------------------------------------------------------------------

    def spawn(self, work: Coroutine[Any, Any, None], expected: tuple[type[Exception], ...] = ()) -> asyncio.Task[None]:
        """A task that :meth:`cancel` ends.  The owner is told of any exception but the ``expected`` ones."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(partial(self._task_ended, expected))
        return task

    def _task_ended(self, expected: tuple[type[Exception], ...], task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        cause = None if task.cancelled() else task.exception()
        if cause is not None and not isinstance(cause, expected):
            logger.error("a task of the client has failed", exc_info=cause)
            self._on_unusable(self.error_for(cause))

    def error_for(self, cause: BaseException) -> MatchEngineError:
        """What the owner's callers get after an unexpected exception."""
        error = MatchEngineError(f"the client has failed with an unexpected {cause!r}")
        error.__cause__ = cause
        return error

    async def close(self) -> None:
        """Cancel all calls and timers, and wait for the calls to end."""
        self.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


def _unavailable(text: str, leader: str) -> grpc.aio.AioRpcError:
    hint = grpc.aio.Metadata((LEADER_KEY, leader))
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), hint, text)


_RETRY: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.UNKNOWN,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        grpc.StatusCode.CANCELLED,
        # gRPC's status for a stream that was reset, as by a proxy.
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
    """Return whether a gRPC error has a temporary cause, so that the same request may succeed later."""
    return error.code() in _RETRY and not _is_too_large(error)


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
