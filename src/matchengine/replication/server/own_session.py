"""A session in which a leader executes commands that come without one, such as those of its own program.

Rules of this file.  No sequence is sent twice, so each command acknowledges all before it, and a command that the
session refuses was not executed.  A session serves one term, and no longer than until a command fails, because the
failure may have left a gap.  So while it is usable, all entries of earlier sessions are applied or lost.
"""

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from matchengine.errors import BusyError, NotLeaderError
from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.host.peer_calls import settler
from matchengine.replication.server.sessions import draw_session_id, sessions_of
from matchengine.replication.sessions import (
    SESSION_OK,
    SessionAnswer,
    SessionCommand,
    close_envelope,
    decode_answer,
    open_envelope,
)
from matchengine.replication.sessions.costs import CommandCost
from matchengine.replication.sessions.keyed import IdempotencyKey, with_key
from matchengine.util.shielding import shield

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: The name of the session of the node's own program, which a machine finds in ``entry.client``.
CLIENT_NAME: Final = "node"


class OwnSession:
    """One session at a time, which ``node`` opens under ``name``."""

    def __init__(self, node: RaftNode, name: str = CLIENT_NAME) -> None:
        self._node = node
        self._name = name
        self._machine = sessions_of(node)
        self._opening = asyncio.Lock()
        self._id = 0
        self._term = 0
        self._sequence = 0
        self._has_failed = False

    @property
    def cost(self) -> CommandCost:
        """See :meth:`SessionMachine.cost_of`."""
        return self._machine.cost_of(self._id)

    async def open(self) -> None:
        """Make the session usable, unless it is; raises NotLeaderError on a follower."""
        if self._is_usable():
            return
        if not self._node.is_leader:
            raise NotLeaderError(self._node.leader_id, self._node.leader_address)
        async with self._opening:
            if not self._is_usable():
                await shield(self._replace())  # otherwise nobody would know the new session's id

    def _is_usable(self) -> bool:
        is_of_this_leadership = self._node.is_leader and self._term == self._node.term
        is_open = self._machine.standing(self._id) is SESSION_OK
        return is_of_this_leadership and is_open and not self._has_failed

    async def _replace(self) -> None:
        term = self._node.term
        if self._id:
            await self._node.propose_envelope(close_envelope(self._id))
            self._id = 0
        outcome = await self._node.propose_envelope(open_envelope(self._name, draw_session_id()))
        opened = decode_answer(outcome.result)
        if opened.status is not SESSION_OK:
            raise BusyError("too many sessions are open (`matchengine session list`); nothing was executed")
        self._id = opened.value
        self._term = term
        self._sequence = 0
        self._has_failed = False

    async def execute(self, payload: bytes, key: IdempotencyKey | None = None) -> SessionAnswer:
        """The machine's answer to one command.  Call it after :meth:`open`, without an ``await`` between."""
        self._sequence += 1
        command = SessionCommand(self._id, self._sequence, self._sequence - 1, payload)
        outcome: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        done = partial(self._settle, self._id, settler(outcome))
        self._node.group.commands.propose_now(command if key is None else with_key(command, key), done)
        answer = decode_answer((await outcome).result)
        if answer.status is not SESSION_OK:
            raise BusyError(f"the node's session has refused the command ({answer.status.name}); try again")
        return answer

    def _settle(self, session_id: int, done: Done, outcome: Outcome | Failure) -> None:
        """Note a failure, also if the command's caller has given up."""
        if isinstance(outcome, Failure) and session_id == self._id:
            self._has_failed = True
        done(outcome)
