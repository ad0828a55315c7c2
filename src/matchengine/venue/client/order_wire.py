"""The forms of a batch, and its messages on the stream of a session."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Final, TypeAlias

import grpc

from matchengine.exchange.full_reports import count_full_reports
from matchengine.exchange.levels import ATTRIBUTE_FLAGS, CONDITIONS
from matchengine.replication.sessions.request_table import NO_DEADLINE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.venue.client.leader_clock import LeaderClock
from matchengine.venue.journal.loops import loops
from matchengine.venue.order_attributes import ATTRIBUTES
from matchengine.venue.typed_commands import level_of_conditions

#: Nodes from before their level would ignore these.
_newer_attributes_of: Final = attrgetter(*(name for name, each in ATTRIBUTES.items() if each.level >= ATTRIBUTE_FLAGS))


@dataclass(frozen=True, slots=True)
class KeyedBatch:
    """Commands with an idempotency key; see ``SubmitRequest`` in the protocol.  The answer may be ``FORGOTTEN``."""

    commands: Sequence[pb.Command]
    key: pb.IdempotencyKey


@dataclass(frozen=True, slots=True)
class GatewayBatch:
    """A batch as :class:`matchengine.venue.client.gateway_client.GatewayClient` sends it, packed by ``listing``."""

    orders: bytes | Sequence[pb.Command]
    key: pb.IdempotencyKey | None
    listing: pb.KnownListing


@dataclass(frozen=True, slots=True)
class RequestBatch:
    """A gateway's packed batch with the ``table`` of its requests.  Their deadlines are monotonic times, or 0."""

    batch: GatewayBatch
    table: pb.RequestTable
    deadlines_ns: Sequence[int]


@dataclass(frozen=True, slots=True)
class TimedBatch:
    """A batch that is executed by ``deadline_ns`` of the monotonic clock, or else gets the status ``LATE``."""

    batch: Batch
    deadline_ns: int


#: A packed batch (see docs/specifications/layout.md), or commands with decimal strings.
Batch: TypeAlias = bytes | Sequence[pb.Command] | KeyedBatch | GatewayBatch | RequestBatch | TimedBatch


def timed(batch: Batch, deadline_ns: int) -> Batch:
    """The batch with a deadline, unless that is 0."""
    return TimedBatch(batch, deadline_ns) if deadline_ns else batch


class OrderWire:
    """Batches over ``OrderEntry.Stream``; the answer has the batch's form, and may be ``brief`` and ``full``."""

    def __init__(self, *, brief: bool = False, full: bool = False) -> None:
        self.leader_clock = LeaderClock()
        self._brief = brief
        self._full = full

    def open(self, channel: grpc.aio.Channel) -> Any:
        """See :class:`matchengine.replication.client.session.Wire`."""
        return OrderEntryStub(channel).Stream()

    def request(
        self, session_id: int, sequence: int, acknowledged: int, command: Batch, position: int
    ) -> pb.SubmitRequest:
        """See :class:`matchengine.replication.client.session.Wire`."""
        if isinstance(command, TimedBatch):
            request = self.request(session_id, sequence, acknowledged, command.batch, position)
            request.deadline = self.leader_clock.translate(command.deadline_ns)
            request.sent_time = time.monotonic_ns()
            return request
        if isinstance(command, RequestBatch):
            request = self.request(session_id, sequence, acknowledged, command.batch, position)
            translate = self.leader_clock.translate
            request.requests.CopyFrom(command.table)
            request.requests.deadlines[:] = [translate(each) if each else NO_DEADLINE for each in command.deadlines_ns]
            request.sent_time = time.monotonic_ns()
            return request
        key = listing = None
        if isinstance(command, GatewayBatch):
            key, listing, command = command.key, command.listing, command.orders
        elif isinstance(command, KeyedBatch):
            key, command = command.key, command.commands
        packed, commands = (command, ()) if isinstance(command, bytes) else (b"", map(_safe_for_older_nodes, command))
        return pb.SubmitRequest(
            session_id=session_id,
            sequence=sequence,
            acknowledged=acknowledged,
            packed=packed,
            commands=commands,
            slices=True,
            position=position,
            brief=self._brief,
            full=self._full,
            key=key,
            listing=listing,
        )

    def size(self, response: pb.SubmitResponse) -> int:
        """Bytes, or reports."""
        return len(response.packed) or len(response.reports) or count_full_reports(response.full_reports.full)

    def rest(self, response: pb.SubmitResponse, known: int) -> pb.SubmitResponse:
        """See :class:`matchengine.replication.client.session.Wire`."""
        response.packed = response.packed[known:]
        del response.reports[:known]
        if full := response.full_reports.full:
            response.full_reports.full = b"".join(loops.split(full)[known:])
        return response

    def answer(self, response: pb.SubmitResponse) -> pb.SubmitResponse:
        """The response itself, which is decoded only when it is read."""
        if response.leader_time:
            self.leader_clock.observe(response.sent_time, response.leader_time, time.monotonic_ns())
        return response

    def assembly(self) -> _Responses:
        """See :class:`matchengine.replication.client.session.Wire`."""
        return _Responses()


def _safe_for_older_nodes(command: pb.Command) -> pb.Command:
    """A form that such a node rejects, of a command that it would execute without one of its terms."""
    has_conditions = command.HasField("conditions")
    if not (has_conditions or any(_newer_attributes_of(command.new_order)) or command.replace.stop_price):
        return command
    outer = pb.Command()
    outer.CopyFrom(command)
    if not has_conditions:
        outer.newer.CopyFrom(command)
    elif level_of_conditions(command.conditions) == CONDITIONS:
        outer.conditional.CopyFrom(command)
    else:
        outer.limited.CopyFrom(command)
    return outer


class _Responses:
    """See :class:`matchengine.replication.client.session.Assembly`."""

    def __init__(self) -> None:
        self._whole = pb.SubmitResponse()
        self._packed: list[bytes] = []

    def add(self, response: pb.SubmitResponse) -> None:
        """The next slice."""
        if response.packed:
            self._packed.append(response.packed)
            response.packed = b""
        self._whole.MergeFrom(response)

    def whole(self) -> pb.SubmitResponse:
        """The one response with all bytes or reports."""
        self._whole.packed = b"".join(self._packed)
        self._whole.position = 0
        self._whole.more = False
        return self._whole
