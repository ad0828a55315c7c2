"""What clients do with sessions: open them, send commands in them, keep them alive, close them.

Most requests become a log entry.  A request is refused without one only for reasons that no entry on its way to this
node can change, because the applied table may be behind the log and this node may have been deposed without knowing
it.  That a session has ended stays true for ever.  That a session is full stays true until its client acknowledges
more than the request does.  That a session was never opened, or that there is no room for another, is confirmed by a
linearizable read.

With certificates, a session belongs to the identity that opened it, with which its name begins.  Others do not see it.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import Final, Protocol

from msgspec.structs import replace

from matchengine.replication.admission.caller import CALLER, caller_identity, client_name
from matchengine.replication.auth.identity import owner_of
from matchengine.replication.contracts.backend import Done, Outcome
from matchengine.replication.contracts.levels import DEADLINES, KEYED_COMMANDS
from matchengine.replication.ingress.contracts import IngressNode, PendingOutcome
from matchengine.replication.ingress.grouped_commands import GroupedCommands
from matchengine.replication.ingress.request_ids import names_for
from matchengine.replication.sessions import (
    SESSION_OK,
    SessionAnswer,
    SessionCommand,
    SessionMachine,
    SessionStatus,
    close_envelope,
    decode_answer,
    encode_answer,
    keep_alive_envelope,
    open_envelope,
)
from matchengine.replication.sessions.deadlines import with_deadline
from matchengine.replication.sessions.keyed import IdempotencyKey, with_key
from matchengine.replication.sessions.request_table import RequestTable, with_table

#: Random ids that are tried for one session.  A second one is needed less than once in the life of a cluster.
_MAX_DRAWS: Final = 4


class NumberedRequest(Protocol):
    """A request that carries one command of a session."""

    session_id: int
    sequence: int
    acknowledged: int


class SessionRequests:
    """The sessions in ``machine``, as clients reach them through ``node``."""

    def __init__(self, node: IngressNode, machine: SessionMachine) -> None:
        self._node = node
        self._machine = machine

    async def propose(
        self,
        request: NumberedRequest,
        command: bytes,
        key: IdempotencyKey | None = None,
        deadline_ns: int = 0,
        *,
        table: RequestTable | None = None,
    ) -> PendingOutcome:
        """Propose one command of a session; the outcome may be a refusal for which there is no entry.

        A ``key`` and a deadline have no effect below their feature levels.  A new leader must have applied its log to
        know those.  A ``table`` takes the place of both, and the caller has checked its level.
        """
        session_id, sequence, acknowledged = request.session_id, request.sequence, request.acknowledged
        status = await self._ownership(session_id)
        if status is not SESSION_OK:
            return _Refused(status)
        status = self._machine.refusal(session_id, sequence, acknowledged)
        if status is not SESSION_OK and self._may_refuse():
            if status is SessionStatus.UNKNOWN_SESSION:
                status = await self._standing(session_id)
            if status is not SessionStatus.OK:
                return _Refused(status)
        numbered = SessionCommand(session_id, sequence, acknowledged, command)
        if table is not None:
            numbered = with_table(numbered, replace(table, keys=names_for(caller_identity(), table.keys)))
        if key is not None and self._machine.levels.library >= KEYED_COMMANDS:
            (name,) = names_for(caller_identity(), [key.name])
            numbered = with_key(numbered, key._replace(name=name))
        if deadline_ns and self._machine.levels.library >= DEADLINES:
            numbered = with_deadline(numbered, deadline_ns)
        return self._node.propose_command(numbered)

    async def propose_batch(self, request: NumberedRequest, commands: Sequence[bytes]) -> list[PendingOutcome]:
        """Propose commands with consecutive sequences.  A refusal of the first without an entry holds for all."""
        first = await self.propose(request, commands[0])
        if isinstance(first, _Refused):
            return [first] * len(commands)
        session_id, acknowledged = request.session_id, request.acknowledged
        further = [
            self._node.propose_command(SessionCommand(session_id, sequence, acknowledged, command))
            for sequence, command in enumerate(commands[1:], request.sequence + 1)
        ]
        return [first, *further]

    async def open(self, name: str, draw_id: Callable[[], int]) -> SessionAnswer:
        """Open a session; ``draw_id`` gives random ids.  The answer's value is the id if the status is OK."""
        name = client_name(name)
        status = await self._room(name)
        if status is not SessionStatus.OK:
            return SessionAnswer(status, 0, b"")
        for _ in range(_MAX_DRAWS):
            opened = await self.ask(open_envelope(name, draw_id()))
            if opened.status is not SessionStatus.ID_TAKEN:
                break
        return opened

    async def resume(self, session_id: int) -> SessionStatus:
        """OK for a client that returns to its session, or how the session has ended."""
        status = await self._ownership(session_id)
        return await self._standing(session_id) if status is SessionStatus.OK else status

    async def keep_alive(self, session_id: int) -> SessionStatus:
        """Show that the session's client is alive."""
        return await self._ask_open(session_id, keep_alive_envelope(session_id))

    async def close(self, session_id: int) -> SessionStatus:
        """End the session and forget its answers."""
        return await self._ask_open(session_id, close_envelope(session_id))

    async def ask(self, envelope: bytes) -> SessionAnswer:
        """The session table's answer to one entry."""
        return decode_answer((await self._node.propose_envelope(envelope)).result)

    async def _ask_open(self, session_id: int, envelope: bytes) -> SessionStatus:
        status = await self._ownership(session_id)
        if status is SessionStatus.OK and self._may_refuse():
            status = await self._standing(session_id)
        return (await self.ask(envelope)).status if status is SessionStatus.OK else status

    async def _ownership(self, session_id: int) -> SessionStatus:
        """OK for a session of the caller; for any other the status with which it is refused."""
        caller = CALLER.get()
        if not caller or owner_of(self._machine.client_of(session_id) or "") == caller:
            return SESSION_OK
        await self._node.read_index()  # the entry that opened it may still be on its way to this node
        name = self._machine.client_of(session_id)
        if name is None:
            return self._machine.standing(session_id)
        return SessionStatus.OK if owner_of(name) == caller else SessionStatus.UNKNOWN_SESSION

    async def _standing(self, session_id: int) -> SessionStatus:
        """OK unless it is certain that the session is not open, else what is known of its end."""
        status = self._machine.standing(session_id)
        if status is SessionStatus.UNKNOWN_SESSION:
            await self._node.read_index()
            status = self._machine.standing(session_id)
        return status

    async def _room(self, name: str) -> SessionStatus:
        """OK unless it is certain that no session of this name can be opened now, else why."""
        if not self._may_refuse():
            return SessionStatus.OK
        status = self._machine.room(name)
        if status is not SessionStatus.OK:
            await self._node.read_index()
            status = self._machine.room(name)
        return status

    def _may_refuse(self) -> bool:
        """Whether this node can judge by its own state; if not, the attempt to propose tells the client why."""
        return self._node.is_leader and self._node.machine_is_readable


class _Refused:
    """The outcome of a command that was refused without an entry."""

    __slots__ = ("_status",)

    def __init__(self, status: SessionStatus) -> None:
        self._status = status

    def __await__(self) -> Generator[None, None, Outcome]:
        yield from ()
        return Outcome(0, encode_answer(self._status))

    def cancel(self) -> bool:
        """See :class:`matchengine.replication.ingress.contracts.PendingOutcome`."""
        return False


# --- session commands ----------------------------------------------------------------------
# One command of a session, proposed with a callback: for connections that spend no task and no future on an order.


class CommandNode(Protocol):
    """The node that commands are proposed to."""

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows."""
        ...

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or a snapshot replaces the state."""
        ...

    @property
    def commands(self) -> GroupedCommands:
        """Proposes commands of sessions."""
        ...


def propose_checked(node: CommandNode, machine: SessionMachine, command: SessionCommand, done: Done) -> None:
    """Propose one command of a session that ``machine`` has held; ``done`` gets the session's answer or a failure.

    It is refused without an entry as in :mod:`ingress.session_requests`.  No read has to confirm that the
    session is unknown: this node has held it, ids are not used again, so it has ended.
    """
    status = machine.refusal(command.session_id, command.sequence, command.acknowledged)
    if status is not SESSION_OK and node.is_leader and node.machine_is_readable:
        done(Outcome(0, encode_answer(status)))
    else:
        node.commands.propose(command, done)
