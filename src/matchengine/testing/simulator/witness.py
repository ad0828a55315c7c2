"""Wrappers around state machines that report all calls to the checkers."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, repeat
from typing import Protocol

from matchengine.replication.contracts.keeper import Keeper
from matchengine.replication.contracts.levels import newest_levels
from matchengine.replication.contracts.state_machine import Execution, Interruptible, StateMachine, finish
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionMachine
from matchengine.util.answers import from_chunks, whole
from matchengine.venue.exchange_machine import RecordedExchange


class MachineListener[P](Protocol):
    """Hears what reaches the state machines of processes."""

    def applied(self, process: P, entry: Entry, answer: bytes) -> None:
        """``process`` has applied a command."""
        ...

    def restored(self, process: P) -> None:
        """The state of ``process`` was replaced by a snapshot's."""
        ...


class Witness[P]:
    """Wraps a node's session machine, and reports every entry with its answer."""

    def __init__(self, listener: MachineListener[P], process: P, machine: SessionMachine) -> None:
        self._listener = listener
        self._process = process
        self._machine = machine
        self.keeper = machine.keeper

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        return _at_once(self, entries)

    def begin(self, entry: Entry) -> Execution:
        """See :class:`matchengine.replication.contracts.state_machine.Interruptible`."""
        return _Witnessed(self._machine.begin(entry), lambda answer: self._applied(entry, answer))

    def expanded_size(self, entry: Entry) -> int:
        """See :class:`matchengine.replication.contracts.state_machine.Expanding`."""
        return self._machine.expanded_size(entry)

    def _applied(self, entry: Entry, answer: bytes) -> None:
        self._listener.applied(self._process, entry, answer)

    def snapshot(self) -> Iterator[bytes]:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        return self._machine.snapshot()

    def restore(self, chunks: Iterable[bytes]) -> None:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        self._machine.restore(chunks)
        self._listener.restored(self._process)


class _Witnessed:
    """An execution that reports the whole answer."""

    def __init__(self, execution: Execution, applied: Callable[[bytes], None]) -> None:
        self._execution = execution
        self._applied = applied

    def step(self) -> tuple[bytes, ...] | None:
        """See :class:`matchengine.replication.contracts.state_machine.Execution`."""
        chunks = self._execution.step()
        if chunks is not None:
            self._applied(whole(from_chunks(chunks)))
        return chunks


class ExecutionWitness:
    """Wraps the machine inside the sessions, and reports every executed command with its answer.

    ``steps(entry)`` is how many steps a command takes here.  The state changes with the first, so that whatever looks
    at the machine before the last sees the wrong one.
    """

    def __init__(
        self,
        machine: StateMachine,
        executed: Callable[[Entry, bytes], None],
        steps: Callable[[Entry], int],
        keeper: Keeper | None = None,
    ) -> None:
        self.machine = machine
        self.keeper = keeper
        self.newest_level = newest_levels(machine).machine
        self._executed = executed
        self._steps = steps

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        return _at_once(self, entries)

    def begin(self, entry: Entry) -> Execution:
        """See :class:`matchengine.replication.contracts.state_machine.Interruptible`."""
        (answer,) = self.machine.apply((entry,))
        self._executed(entry, answer)
        return _Stepwise(answer, self._steps(entry))

    def snapshot(self) -> Iterator[bytes]:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        return self.machine.snapshot()

    def restore(self, chunks: Iterable[bytes]) -> None:
        """See :class:`matchengine.replication.contracts.state_machine.StateMachine`."""
        self.machine.restore(chunks)


class ExchangeWitness(ExecutionWitness):
    """The witness of an exchange, whose commands have owners and parts."""

    machine: RecordedExchange

    def owner_of(self, command: bytes) -> int | None:
        """See :class:`matchengine.replication.contracts.state_machine.Owning`."""
        return self.machine.owner_of(command)

    def only_parts(self, command: bytes, wanted: Sequence[range]) -> bytes:
        """See :class:`matchengine.replication.contracts.state_machine.Divisible`."""
        return self.machine.only_parts(command, wanted)

    def partial_answers(self, answer: Sequence[bytes], wanted: Sequence[range], max_bytes: int) -> list[bytes | None]:
        """See :class:`matchengine.replication.contracts.state_machine.Divisible`."""
        # A witness cuts an answer anywhere, while the exchange knows only its own chunks.
        return self.machine.partial_answers([b"".join(answer)], wanted, max_bytes)


def _at_once(machine: Interruptible, entries: Sequence[Entry]) -> list[bytes]:
    return [whole(from_chunks(finish(machine.begin(entry)))) for entry in entries]


class _Stepwise:
    """Gives an answer with the last of some steps, in two chunks if there are several."""

    def __init__(self, answer: bytes, steps: int) -> None:
        middle = len(answer) // 2
        last = (answer,) if steps == 1 else (answer[:middle], answer[middle:])
        self._chunks: Iterator[tuple[bytes, ...] | None] = chain(repeat(None, steps - 1), (last,))

    def step(self) -> tuple[bytes, ...] | None:
        """See :class:`matchengine.replication.contracts.state_machine.Execution`."""
        return next(self._chunks)
