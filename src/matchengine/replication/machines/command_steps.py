"""Executes the commands of a ``Machine`` one by one, and compares its class attributes only once for each step."""

from typing import Any

from matchengine.errors import MachineError, NewerVersionError
from matchengine.replication.contracts.state_machine import Interruptible, apply_error
from matchengine.replication.machines.machine import Machine, codec_of
from matchengine.replication.raft.types import Entry


class CommandSteps:
    """:meth:`Machine.apply` for a caller that needs each answer before it knows the next command."""

    def __init__(self, machine: Machine[Any, Any]) -> None:
        self._machine = machine
        self._codec = codec_of(type(machine))
        self._is_in_step = False

    def answer(self, entry: Entry) -> bytes:
        """The answer to one command; raises MachineError if the node must stop."""
        if not self._is_in_step:
            self._codec.class_state.before_commands()
            self._is_in_step = True
        try:
            return self._codec.answer_command(self._machine, entry)
        except MachineError, NewerVersionError:
            raise
        except Exception as error:
            raise apply_error(self._machine, (entry,), error) from error

    def end_step(self) -> None:
        """Call this before the program runs again, or its changes to the classes would count as a command's."""
        if self._is_in_step:
            self._is_in_step = False
            self._codec.class_state.after_commands()


def steps_for(machine: object) -> CommandSteps | None:
    """None unless ``machine`` is a ``Machine`` that leaves the execution of entries to the library."""
    if isinstance(machine, Interruptible) or not isinstance(machine, Machine):
        return None
    has_inherited_apply = getattr(machine.apply, "__func__", None) is Machine.apply
    return CommandSteps(machine) if has_inherited_apply else None
