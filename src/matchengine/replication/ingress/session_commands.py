"""One command of a session, proposed with a callback: for connections that spend no task and no future on an order."""

from __future__ import annotations

from typing import Protocol

from matchengine.replication.contracts.backend import Done, Outcome
from matchengine.replication.ingress.command_gatherer import CommandGatherer
from matchengine.replication.sessions import SESSION_OK, SessionCommand, SessionMachine, encode_answer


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
    def commands(self) -> CommandGatherer:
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
