"""Sessions between gateways and their clients, as gateways send them and as operators see them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import accumulate
from typing import Final

from matchengine.errors import ForbiddenError
from matchengine.exchange.codec import COMMAND_BYTES
from matchengine.exchange.gateway_sessions import (
    MAX_NAME_BYTES,
    GatewaySession,
    OrderedChange,
    SessionAction,
    SessionChange,
    is_session_name,
    pack_changes,
    read_answer,
)
from matchengine.exchange.grants import TRADER
from matchengine.exchange.levels import SCHEDULED_SESSIONS
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.batches import check_size

_ACTIONS: Final = frozenset(SessionAction)


def require_gateway() -> None:
    """Raise ForbiddenError for a trader, who could otherwise speak for others' clients."""
    caller = CALLER.get()
    if caller.startswith(TRADER):
        raise ForbiddenError(
            f"session: {caller} is a trader; gateways need the certificate of an administrator or a node"
        )


def needed_level(sessions: Iterable[pb.GatewaySession]) -> tuple[str, int]:
    """What errors call these sessions, and the machine level that they need."""
    if any(session.began or session.cluster for session in sessions):
        return "sessions of gateways with a schedule", SCHEDULED_SESSIONS
    return "sessions of gateways", 4


def pack_request(request: pb.ChangeGatewaySessionsRequest) -> bytes:
    """The batch that does what is asked for; raises InvalidArgumentError for what is not valid."""
    if not request.changes:
        raise InvalidArgumentError("changes: empty")
    changes = [_change(each.action, each.session) for each in request.changes]
    batch = pack_changes(changes)
    check_size("changes", len(batch))
    return batch


def ordered_changes(commands: Sequence[pb.Command], records: Sequence[bytes]) -> list[OrderedChange]:
    """The changes that stand at commands, each of which has its ``records``; raises InvalidArgumentError."""
    found: list[OrderedChange] = []
    starts, free = [0, *accumulate(map(len, records))], 0
    for position in [place for place, command in enumerate(commands) if command.HasField("session")]:
        command = commands[position]
        if position < free:
            raise InvalidArgumentError(f"session: command {position} belongs to that of an earlier command")
        free = position + command.session_commands
        if free > len(commands):
            # The others would be executed even if another gateway has the session.
            raise InvalidArgumentError(
                f"session_commands: {command.session_commands} are more than the {len(commands) - position} left"
            )
        first, end = starts[position] // COMMAND_BYTES, starts[free] // COMMAND_BYTES
        found.append((first, end - first, _change(SessionAction.STORE, command.session)))
    return found


def _change(action: int, session: pb.GatewaySession) -> SessionChange:
    if action not in _ACTIONS:
        raise InvalidArgumentError(f"action: {action} is not one of 1, 2 and 3")
    if not is_session_name(session.name):
        raise InvalidArgumentError(
            f"name: {session.name[:MAX_NAME_BYTES]!r} is not 1 to {MAX_NAME_BYTES} printable ASCII characters"
        )
    numbers = (session.epoch, session.next_in, session.next_out, session.answered, session.reported)
    return SessionChange(SessionAction(action), session.name, GatewaySession(*numbers, session.began, session.cluster))


def wire_sessions(sessions: Iterable[tuple[str, GatewaySession]]) -> list[pb.GatewaySession]:
    """Sessions with their names as messages."""
    return [pb.GatewaySession(name=name, **session._asdict()) for name, session in sessions]


def answered_sessions(request: pb.ChangeGatewaySessionsRequest, answer: bytes) -> list[pb.GatewaySession]:
    """The sessions in the answer to the batch of a request."""
    names = (change.session.name for change in request.changes)
    return wire_sessions(zip(names, read_answer(answer), strict=True))
