"""Executes the commands of several sessions that came in one entry.

Rules of this file: the commands are executed in their order, and each is admitted only when its turn has come, because
an earlier one may have ended its session or be the same command.  How much one step does depends on the commands and
their answers only, not on a clock.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

from matchengine.replication.contracts.state_machine import Execution
from matchengine.replication.sessions.envelopes import SessionCommand
from matchengine.replication.sessions.gathered import encode_answers
from matchengine.util.answers import Answer, from_chunks, size_of

#: Begins the command at this place of the entry, or answers it at once.
Begin: TypeAlias = Callable[[SessionCommand, int], Answer | Execution]

#: The work of one step, in bytes of commands and answers: about 250 single orders, which take 1 to 2 ms.  Each command
#: counts as some bytes more, for the work that does not depend on its size.
_STEP_BYTES: Final = 128 * 1024
_COMMAND_BYTES: Final = 256


class GatheredExecution:
    """See :class:`matchengine.replication.contracts.state_machine.Execution`; ``index`` is that of the entry."""

    __slots__ = ("_answers", "_begin", "_commands", "_index", "_running")

    def __init__(self, index: int, commands: Sequence[SessionCommand], begin: Begin) -> None:
        self._index = index
        self._commands = commands
        self._begin = begin
        self._answers: list[Answer] = []
        #: The command that needs further steps.
        self._running: Execution | None = None

    def step(self) -> tuple[bytes, ...] | None:
        """Execute the next commands, or a part of one."""
        commands, answers, work = self._commands, self._answers, 0
        for place in range(len(answers), len(commands)):
            if work >= _STEP_BYTES:
                return None
            command = commands[place]
            begun = self._begin(command, place) if self._running is None else self._running
            if isinstance(begun, bytes):
                answers.append(begun)
                work += _COMMAND_BYTES + len(command.payload) + len(begun)
            elif (answer := self._go_on_with(begun)) is not None:
                answers.append(answer)
                work += _COMMAND_BYTES + len(command.payload) + size_of(answer)
            else:
                return None
        return encode_answers(self._index, answers)

    def _go_on_with(self, begun: tuple[bytes, ...] | Execution) -> Answer | None:
        """The answer to the command whose turn it is; None if it needs another step."""
        if isinstance(begun, tuple):
            return begun
        chunks = begun.step()
        self._running = begun if chunks is None else None
        return None if chunks is None else from_chunks(chunks)
