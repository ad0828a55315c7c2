"""Deposits and the other administrative calls on the stream of a session, between its batches of orders.

Rules of this file.  A carried call passes the guard and its method as if it had come by itself.  The stream reads on as
soon as the method has proposed, unless the next request is translated by state that the call may change.  Later
sequences are on their way already, so a refused call leaves no gap: its sequence goes to an entry without effect, whose
answer tells every later leader the same.
"""

import asyncio
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import grpc
from google.protobuf.message import DecodeError

from matchengine.errors import BusyError, NotLeaderError, UnknownOutcomeError
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, answer_header, pack_batch
from matchengine.exchange.layout import KIND_ORDERS, KIND_SESSIONS
from matchengine.exchange.types import Reason
from matchengine.replication.admission.carried_call import CarriedCall, Carrier
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.contracts.failures import FailureReason, read_reason
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.server.checks import check_numbering, unparsable
from matchengine.replication.server.sessions import wire_status
from matchengine.replication.sessions import SESSION_OK, SessionAnswer, decode_answer
from matchengine.util.answers import head, size_of, whole
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.translation import refusal

if TYPE_CHECKING:
    from matchengine.replication.admission.guard import Guard
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.replication.ingress.contracts import Commands, PendingOutcome

#: Uses up a sequence.  It changes no session of a gateway, and so does nothing.
WITHOUT_EFFECT: Final = pack_batch(b"", KIND_SESSIONS)


def _methods(**names: str) -> frozenset[str]:
    return frozenset(f"/matchengine.v1.{service}/{name}" for service in names for name in names[service].split())


#: These change the instruments, by which the leader packs orders.
_LISTINGS: Final = _methods(
    OrderEntry="AddInstrument AddSpotInstrument AddInstrumentWithRules ChangeInstrument DelistInstrument",
    Futures="ListContract",
)
#: These change something by which the leader checks or packs other calls.
_DEFINITIONS: Final = _LISTINGS | _methods(
    OrderEntry="AddAsset SetAssets SetRules SetRulesWithClose",
    TradingTime="SetCalendar AssignCalendar RemoveCalendar RepairTime",
)
#: These read what any earlier command may change: the orders of a trade, and the exchange's time.
_AFTER_ALL: Final = _methods(OrderEntry="Bust", TradingTime="RepairTime")
_CARRIED: Final = (
    _DEFINITIONS
    | _AFTER_ALL
    | _methods(
        OrderEntry="Fund FundWithOptions FundConsumingInvalid SetFrozen SetLimits SetManyLimits SetFees "
        "SetGrants ChangeGatewaySessions Redeem",
        Futures="SetRates SetExempt",
    )
)

#: The statuses that are about the request.  After any other, the client sends the call again.
_FINAL: Final = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.PERMISSION_DENIED,
        grpc.StatusCode.UNAUTHENTICATED,
        grpc.StatusCode.FAILED_PRECONDITION,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.UNIMPLEMENTED,
    }
)

#: In the task of a carried call: gets the outcome that is to come, when the method has proposed.
_PROPOSED: Final = ContextVar[asyncio.Future[asyncio.Future[Outcome]] | None]("proposed", default=None)


class CallRequests(SessionRequests):
    """The sessions, for methods that a stream may carry."""

    async def propose(self, *arguments: Any, **options: Any) -> PendingOutcome:
        """See :meth:`SessionRequests.propose`; also lets the stream that carries the call read on."""
        pending = await super().propose(*arguments, **options)
        proposed = _PROPOSED.get()
        if proposed is None:
            return pending
        outcome = asyncio.ensure_future(pending)
        proposed.set_result(outcome)
        return outcome


class _Definition(NamedTuple):
    """A call of ``_DEFINITIONS``, the ``number``-th request of its stream."""

    number: int
    method: str
    symbol: str

    def is_unrelated_to(self, method: str, symbol: str) -> bool:
        """Whether the other call does the same to another instrument or asset."""
        return method == self.method and symbol != self.symbol


class CarryingStream:
    """See :class:`matchengine.replication.ingress.contracts.Commands`: the ``batches`` and the calls of one stream."""

    def __init__(
        self,
        node: RaftNode,
        requests: SessionRequests,
        batches: Commands[pb.SubmitRequest, pb.SubmitResponse],
        guard: Guard,
        carrier: Carrier,
    ) -> None:
        self._node = node
        self._requests = requests
        self._batches = batches
        self._guard = guard
        self._carrier = carrier
        #: How many requests have been read, and how many of them have their outcome.
        self._read = 0
        self._applied = 0
        self._has_advanced = asyncio.Event()
        self._definitions: list[_Definition] = []
        self._last_listing = 0

    async def propose(self, request: pb.SubmitRequest) -> PendingOutcome:
        """Propose a batch, or run a call until it has proposed."""
        self._read += 1
        if request.HasField("call"):
            return await self._propose_call(request)
        if self._applied < self._last_listing:
            await self._until_applied(self._last_listing)
        return await self._batches.propose(request)

    def slices(self, request: pb.SubmitRequest, outcome: Outcome) -> AsyncIterator[pb.SubmitResponse]:
        """The slices of a batch's answer, or the one response to a call."""
        self._advance()
        return _only_slice(outcome) if request.HasField("call") else self._batches.slices(request, outcome)

    async def whole(self, request: pb.SubmitRequest, outcome: Outcome, limit: int) -> pb.SubmitResponse:
        """The one response to a batch or a call."""
        self._advance()
        return _response_in(outcome) if request.HasField("call") else await self._batches.whole(request, outcome, limit)

    # --- waiting for earlier requests ------------------------------------------------------

    def _advance(self) -> None:
        self._applied += 1
        self._has_advanced.set()

    async def _until_applied(self, number: int) -> None:
        while self._applied < number:
            self._has_advanced.clear()
            await self._has_advanced.wait()

    async def _take_turn(self, method: str, symbol: str) -> None:
        """Wait for the earlier requests on which a call may depend, and note it for the later ones."""
        self._definitions = [each for each in self._definitions if each.number > self._applied]
        related = [each.number for each in self._definitions if not each.is_unrelated_to(method, symbol)]
        await self._until_applied(self._read - 1 if method in _AFTER_ALL else max(related, default=0))
        if method in _DEFINITIONS:
            self._definitions.append(_Definition(self._read, method, symbol))
        if method in _LISTINGS:
            self._last_listing = self._read

    # --- one call --------------------------------------------------------------------------

    async def _propose_call(self, request: pb.SubmitRequest) -> PendingOutcome:
        check_numbering(request.session_id, request.sequence, request.acknowledged)
        loop = asyncio.get_running_loop()
        proposed: asyncio.Future[asyncio.Future[Outcome]] = loop.create_future()
        serving = loop.create_task(self._serve(request, proposed))
        either: list[asyncio.Future[Any]] = [proposed, serving]
        try:
            await wait_until_done(either, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            serving.cancel()
            raise
        if not proposed.done():
            refused = serving.result()
            pending = await self._requests.propose(request, WITHOUT_EFFECT)
            return loop.create_task(_refusal(request, refused, pending))
        answering = loop.create_task(_answer(request, serving, proposed.result()))
        answering.add_done_callback(lambda _: _abandon(serving))
        return answering

    async def _serve(
        self, request: pb.SubmitRequest, proposed: asyncio.Future[asyncio.Future[Outcome]]
    ) -> pb.CallResult:
        """The method's response or its refusal.  A failure that a retry may mend is raised, and ends the stream."""
        _PROPOSED.set(proposed)
        method = request.call.method
        handler = self._guard.handler(method) if method in _CARRIED else None
        if handler is None:
            return _failed(grpc.StatusCode.UNIMPLEMENTED, f"method: {method[:80]!r} is not a call that streams carry")
        try:
            inner = handler.request_deserializer(request.call.request)
        except DecodeError:
            inner = None
        if not hasattr(inner, "session_id"):
            return _failed(grpc.StatusCode.INVALID_ARGUMENT, str(unparsable()))
        inner.session_id = request.session_id
        inner.sequence = request.sequence
        inner.acknowledged = request.acknowledged
        await self._take_turn(method, getattr(inner, "symbol", ""))
        call = CarriedCall(self._carrier, inner, is_in_session=True)
        try:
            response = await handler.stream_unary(None, call)
        except grpc.aio.AbortError:
            return self._judge(call)
        return pb.CallResult(response=handler.response_serializer(response))

    def _judge(self, aborted: CarriedCall) -> pb.CallResult:
        code = aborted.code()
        if code is not None and code in _FINAL:
            return _failed(code, aborted.details)
        reason = read_reason(aborted.trailing_metadata)
        if reason is FailureReason.BUSY:
            raise BusyError(aborted.details)
        if reason in (FailureReason.NOT_LEADER, FailureReason.NO_QUORUM):
            raise NotLeaderError(self._node.leader_id, self._node.leader_address)
        raise UnknownOutcomeError(aborted.details)


async def _refusal(request: pb.SubmitRequest, refused: pb.CallResult, pending: PendingOutcome) -> Outcome:
    """The response to a call that this leader has refused.  An earlier leader may have accepted it."""
    outcome = await pending
    reply = decode_answer(outcome.result)
    refused.was_executed = reply.status is SESSION_OK and not _is_without_effect(reply)
    return _with_response(request, outcome, refused)


async def _answer(
    request: pb.SubmitRequest, serving: asyncio.Task[pb.CallResult], pending: asyncio.Future[Outcome]
) -> Outcome:
    """The response to a call that this leader has proposed.  An earlier leader may have refused it."""
    await wait_until_done([serving])
    outcome = await pending
    reply = decode_answer(outcome.result)
    if _is_without_effect(reply):
        result = _failed(grpc.StatusCode.FAILED_PRECONDITION, "the call was refused; repeat it to learn why")
    else:
        result = serving.result()
        result.was_executed = reply.status is SESSION_OK and bool(result.code)
    return _with_response(request, outcome, result)


def _is_without_effect(reply: SessionAnswer) -> bool:
    """Whether this is the answer to WITHOUT_EFFECT, which is malformed for a caller that may not change sessions."""
    if reply.status is not SESSION_OK:
        return False
    kind = answer_header(head(reply.payload, ANSWER_HEADER_BYTES)).kind
    if kind == KIND_SESSIONS:
        return size_of(reply.payload) == ANSWER_HEADER_BYTES
    return kind == KIND_ORDERS and refusal(reply.payload) == Reason.MALFORMED_BATCH.name


def _abandon(serving: asyncio.Task[pb.CallResult]) -> None:
    """End the task of a call whose response is made or no longer wanted, and keep asyncio from logging its error."""
    if not serving.cancel() and not serving.cancelled():
        serving.exception()


def _failed(code: grpc.StatusCode, details: str) -> pb.CallResult:
    return pb.CallResult(code=code.value[0], details=details)


def _with_response(request: pb.SubmitRequest, outcome: Outcome, result: pb.CallResult) -> Outcome:
    """The outcome with the finished response in the place of the machine's answer."""
    status = wire_status(decode_answer(outcome.result).status)
    response = pb.SubmitResponse(sequence=request.sequence, status=status, call=result)
    return Outcome(outcome.index, response.SerializeToString())


def _response_in(outcome: Outcome) -> pb.SubmitResponse:
    return pb.SubmitResponse.FromString(whole(outcome.result))


async def _only_slice(outcome: Outcome) -> AsyncIterator[pb.SubmitResponse]:
    yield _response_in(outcome)
