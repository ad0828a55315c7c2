"""What connections for binary order entry ask of a node; ``docs/specifications/protocol.md`` describes the protocol."""

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from matchengine.errors import MatchEngineError, NotLeaderError, StoppedError
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.contracts.backend import Done, Failure, Settle
from matchengine.replication.contracts.failures import FailureReason
from matchengine.replication.host.peer_calls import ask_order_entry
from matchengine.replication.ingress.order_frames import (
    Close,
    ErrorCode,
    ErrorFrame,
    KeepAlive,
    Open,
    Orders,
    Resume,
    SessionReply,
)
from matchengine.replication.ingress.request_errors import IdleConnectionError
from matchengine.replication.ingress.session_requests import SessionRequests, propose_checked
from matchengine.replication.server.checks import check_numbering
from matchengine.replication.server.errors import failure_of
from matchengine.replication.server.sessions import draw_session_id, open_session, sessions_of
from matchengine.replication.sessions import SessionCommand, SessionStatus
from matchengine.venue.server.batches import OrderRate, check_orders

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.raft.types import Server

logger = logging.getLogger(__name__)

_CODES: Final = {
    FailureReason.INVALID: ErrorCode.INVALID,
    FailureReason.BUSY: ErrorCode.BUSY,
    FailureReason.REFUSED: ErrorCode.REFUSED,
    FailureReason.STOPPED: ErrorCode.STOPPED,
}
_ADVICE: Final = {
    ErrorCode.STOPPED: "; go on at another node",
    ErrorCode.UNKNOWN_OUTCOME: "; resume the session at the leader, and repeat the orders that have no answer",
}


class BinaryOrderEntry:
    """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`; serves the sessions of ``node``."""

    def __init__(self, node: RaftNode, rate: OrderRate) -> None:
        self._node = node
        self._rate = rate
        self._machine = sessions_of(node)
        self._requests = SessionRequests(node, self._machine)
        self._leader = LeaderPort(node)

    def check(self, session_id: int, orders: Orders) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`."""
        check_numbering(session_id, orders.sequence, orders.acknowledged)
        # A client that is a little ahead of its rate does not wait here, because nothing would be gained by it.
        self._rate.take(session_id, check_orders(orders.batch))

    def propose(self, session_id: int, orders: Orders, done: Done) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`."""
        command = SessionCommand(session_id, orders.sequence, orders.acknowledged, orders.batch)
        propose_checked(self._node.group, self._machine, command, done)

    def ask(
        self, request: Open | Resume | KeepAlive | Close, session_id: int, caller: str, done: Settle[SessionReply]
    ) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`."""
        self._node.run_until_stopped(self._answer(request, session_id, caller, done))

    async def _answer(
        self, request: Open | Resume | KeepAlive | Close, session_id: int, caller: str, done: Settle[SessionReply]
    ) -> None:
        CALLER.set(caller)  # for this task, which serves one request
        try:
            result: SessionReply | Failure = await self._reply(request, session_id)
        except MatchEngineError as error:
            result = Failure(error)
        except asyncio.CancelledError:
            done(Failure(self.departure()))
            raise
        except Exception as error:
            logger.exception("order entry: %(request)s failed", {"request": type(request).__name__})
            result = Failure(error)  # or the client would wait for ever
        done(result)

    async def _reply(self, request: Open | Resume | KeepAlive | Close, session_id: int) -> SessionReply:
        if not self._node.is_leader:
            await self._leader.find()
            raise self.departure()
        if isinstance(request, Open):
            answer, detail = await open_session(self._node, request.client_name, draw_session_id)
            return SessionReply(answer.value, answer.status, detail)
        if isinstance(request, Resume):
            return SessionReply(request.session_id, await self._requests.resume(request.session_id))
        change = self._requests.keep_alive if isinstance(request, KeepAlive) else self._requests.close
        return SessionReply(session_id, await change(session_id))

    def departure(self) -> MatchEngineError:
        """Why clients have to go to another node."""
        if self._node.is_stopping:
            return StoppedError("the node is stopping")
        return NotLeaderError(self._node.leader_id, self._node.leader_address)

    def describe(self, error: Exception) -> ErrorFrame:
        """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`."""
        if isinstance(error, NotLeaderError):
            return self._name_leader(error)
        code = ErrorCode.UNKNOWN_OUTCOME
        if isinstance(error, IdleConnectionError):
            code = ErrorCode.IDLE
        elif isinstance(error, MatchEngineError):
            code = _CODES.get(failure_of(error).reason, code)
        return ErrorFrame(code, "", f"{error}{_ADVICE.get(code, '')}")

    def _name_leader(self, error: NotLeaderError) -> ErrorFrame:
        """The error's own text has the leader's address for gRPC, which does not help here."""
        leader = self._leader.address_of(error.leader_address)
        if leader:
            text = f"this node does not lead; go on at {error.leader_id}, {leader}"
        elif error.leader_id:
            text = (
                f"this node does not lead; the leader is {error.leader_id}, whose order-entry address is not known here"
            )
        else:
            text = "this node does not lead, and knows no leader; try the other nodes"
        return ErrorFrame(ErrorCode.NOT_LEADER, leader, text)

    def has_open(self, session_id: int) -> bool:
        """Whether the session is open, as far as this node has applied the log."""
        return bool(session_id) and self._machine.standing(session_id) is SessionStatus.OK

    def name_of(self, session_id: int) -> str:
        """The client name of an open session, for the log; "" for any other."""
        return self._machine.client_of(session_id) or ""


# --- leader port ---------------------------------------------------------------------------
# Where the leader takes binary order entry, as a follower tells its clients.

#: Time limit for the leader's answer, in addition to its round trip.
_ASK_S: Final = 0.5
#: Time until a leader that gave no address is asked again, in seconds.
_REST_S: Final = 1.0


class LeaderPort:
    """The order-entry address of the leader that ``node`` knows.  The leader itself is asked, once in each term."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        #: After an election all clients come at once; one of them asks for all.
        self._lock = asyncio.Lock()
        self._leader = ""
        self._term = 0
        self._address = ""
        self._ask_again_s = 0.0

    async def find(self) -> None:
        """Ask the leader, unless its address is known."""
        async with self._lock:
            status = await self._node.status()
            now_s = asyncio.get_running_loop().time()
            is_same = (status.leader_address, status.term) == (self._leader, self._term)
            if not status.leader_address or (is_same and (self._address or now_s < self._ask_again_s)):
                return
            leader = Server(status.leader_id, status.leader_address)
            group = self._node.group
            timeout_s = _ASK_S + group.round_trips_s.get(leader.id, 0)
            self._address = await ask_order_entry(group.links, leader, timeout_s)
            self._leader, self._term, self._ask_again_s = status.leader_address, status.term, now_s + _REST_S

    def address_of(self, leader: str) -> str:
        """The order-entry address of the leader with this address for gRPC; "" if it is not known."""
        return self._address if leader == self._leader else ""
