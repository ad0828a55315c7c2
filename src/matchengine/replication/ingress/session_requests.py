"""What clients do with sessions: open them, send commands in them, keep them alive, close them.

Most requests become a log entry.  Refusing one without an entry needs care: the applied session table may lag behind
the log, and this node may have been deposed without knowing it.  So the reason must be one that no pending entry can
change.  A session that has ended stays ended.  A full session stays full until its client acknowledges more than this
request does.  If a session is unknown, or there is no room for a new one, a linearizable read confirms that first.

With certificates, a session belongs to the identity that opened it, and its name begins with that identity.  To other
callers, the session does not exist.
"""

from collections.abc import Callable, Generator, Sequence
from math import inf
from typing import Final, Protocol

from msgspec.structs import replace

from matchengine.replication.admission.caller import CALLER, caller_identity, client_name
from matchengine.replication.auth.identity import owner_of
from matchengine.replication.contracts.backend import Done, Outcome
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

#: How many random ids to try for a new session.  Even one collision is unlikely in the life of a cluster.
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
        answer_by_s: float = inf,
    ) -> PendingOutcome:
        """Propose one command of a session; the outcome may be a refusal that never reached the log.

        A ``table`` replaces ``key`` and ``deadline_ns``.  For ``answer_by_s`` see :meth:`GroupedCommands.propose`.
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
        if key is not None:
            (name,) = names_for(caller_identity(), [key.name])
            numbered = with_key(numbered, key._replace(name=name))
        if deadline_ns:
            numbered = with_deadline(numbered, deadline_ns)
        return self._node.propose_command(numbered, answer_by_s)

    async def propose_batch(
        self, request: NumberedRequest, commands: Sequence[bytes], answer_by_s: float = inf
    ) -> list[PendingOutcome]:
        """Propose commands with consecutive sequences.  If the first is refused without an entry, so are all."""
        first = await self.propose(request, commands[0], answer_by_s=answer_by_s)
        if isinstance(first, _Refused):
            return [first] * len(commands)
        session_id, acknowledged = request.session_id, request.acknowledged
        further = [
            self._node.propose_command(SessionCommand(session_id, sequence, acknowledged, command), answer_by_s)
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
        """OK if the caller may continue this session; otherwise the status that says why not."""
        status = await self._ownership(session_id)
        return await self._standing(session_id) if status is SessionStatus.OK else status

    async def keep_alive(self, session_id: int) -> SessionStatus:
        """Show that the session's client is alive."""
        return await self._ask_open(session_id, keep_alive_envelope(session_id))

    async def close(self, session_id: int) -> SessionStatus:
        """End the session and forget its answers."""
        return await self._ask_open(session_id, close_envelope(session_id))

    async def ask(self, envelope: bytes) -> SessionAnswer:
        """Propose ``envelope`` and return the session table's answer."""
        return decode_answer((await self._node.propose_envelope(envelope)).result)

    async def _ask_open(self, session_id: int, envelope: bytes) -> SessionStatus:
        status = await self._ownership(session_id)
        if status is SessionStatus.OK and self._may_refuse():
            status = await self._standing(session_id)
        return (await self.ask(envelope)).status if status is SessionStatus.OK else status

    async def _ownership(self, session_id: int) -> SessionStatus:
        """OK if the session belongs to the caller; otherwise the status with which to refuse the request."""
        caller = CALLER.get()
        if not caller or owner_of(self._machine.client_of(session_id) or "") == caller:
            return SESSION_OK
        await self._node.read_index()  # the entry that opened it may still be on its way to this node
        name = self._machine.client_of(session_id)
        if name is None:
            return self._machine.standing(session_id)
        return SessionStatus.OK if owner_of(name) == caller else SessionStatus.UNKNOWN_SESSION

    async def _standing(self, session_id: int) -> SessionStatus:
        """OK unless the session is certainly not open; otherwise what is known about how it ended."""
        status = self._machine.standing(session_id)
        if status is SessionStatus.UNKNOWN_SESSION:
            await self._node.read_index()
            status = self._machine.standing(session_id)
        return status

    async def _room(self, name: str) -> SessionStatus:
        """OK unless a session with this name certainly cannot be opened now; otherwise the reason."""
        if not self._may_refuse():
            return SessionStatus.OK
        status = self._machine.room(name)
        if status is not SessionStatus.OK:
            await self._node.read_index()
            status = self._machine.room(name)
        return status

    def _may_refuse(self) -> bool:
        """Whether this node may refuse a request based on its own state.  If not, the request is simply proposed."""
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
# Proposes with a callback, for connections that avoid the cost of a task and a future for each order.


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
    """Propose a command of a session that was once open in ``machine``; ``done`` gets the answer or a failure.

    The command may be refused without an entry, by the rules at the top of this file.  An unknown session needs no
    confirming read here: this node has seen it open and ids are never reused, so it must have ended.
    """
    status = machine.refusal(command.session_id, command.sequence, command.acknowledged)
    if status is not SESSION_OK and node.is_leader and node.machine_is_readable:
        done(Outcome(0, encode_answer(status)))
    else:
        node.commands.propose(command, done)
