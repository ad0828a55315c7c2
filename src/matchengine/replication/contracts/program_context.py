"""The context variables with which a user's machine runs, such as decimal's precision and rounding.

Rules of this file.  Every call of the machine begins with the values that the program had when it started the node,
on whatever thread it runs.  Each call gets a copy: a change that outlived the call would be state that no snapshot has.
"""

import decimal
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import Context, copy_context
from typing import cast

from matchengine.replication.contracts.keeper import keeper_of
from matchengine.replication.contracts.state_machine import (
    Execution,
    Expanding,
    Interruptible,
    StateMachine,
    answers_of,
    bytes_to_copy,
)
from matchengine.replication.raft.types import Entry


class ProgramContext:
    """Runs a machine's code, on any thread.  Until :meth:`capture`, each call gets a copy of its caller's context."""

    def __init__(self) -> None:
        self._captured: Context | None = None

    def capture(self) -> None:
        """Keep the caller's present values for all later calls."""
        captured = copy_context()
        captured.run(_unshare_decimal_context)
        self._captured = captured

    def run[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """The result of one call."""
        return self._copy().run(function, *args, **kwargs)

    def begin(self, begin: Callable[[Entry], bytes | Execution], entry: Entry) -> bytes | Execution:
        """``begin(entry)``; the steps of an execution belong to the same call."""
        context = self._copy()
        begun = context.run(begin, entry)
        return begun if isinstance(begun, bytes) else _ExecutionInContext(begun, context)

    def snapshot(self, snapshot: Callable[[], Iterable[bytes]]) -> Iterator[bytes]:
        """``snapshot()``; making the chunks belongs to the same call."""
        context = self._copy()
        chunks = context.run(lambda: iter(snapshot()))
        return _chunks_in(context, chunks)

    def _copy(self) -> Context:
        context = copy_context() if self._captured is None else self._captured.copy()
        context.run(_unshare_decimal_context)
        return context


def _unshare_decimal_context() -> None:
    """Copies of a context share decimal's settings, which are one mutable object."""
    decimal.setcontext(decimal.getcontext().copy())


def _chunks_in(context: Context, chunks: Iterator[bytes]) -> Iterator[bytes]:
    while True:
        try:
            yield context.run(chunks.__next__)
        except StopIteration:
            return


class _ExecutionInContext:
    def __init__(self, execution: Execution, context: Context) -> None:
        self._execution = execution
        self._context = context

    def step(self) -> tuple[bytes, ...] | None:
        """See :class:`Execution`."""
        return self._context.run(self._execution.step)


class ContextFree:
    """The base of a machine whose commands read no context variable, and so need not pay for a context."""


def in_context(machine: StateMachine, context: ProgramContext) -> StateMachine:
    """What a backend calls in the place of a machine without sessions."""
    if isinstance(machine, ContextFree):
        return machine
    wrapper = _InterruptibleInContext if isinstance(machine, Interruptible) else _MachineInContext
    return wrapper(machine, context)


class _MachineInContext:
    """See :mod:`contracts.state_machine` for the methods."""

    def __init__(self, machine: StateMachine, context: ProgramContext) -> None:
        self._machine = machine
        self._context = context
        self.keeper = keeper_of(machine)
        if isinstance(machine, Expanding):
            self.expanded_size = machine.expanded_size

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        # Checked here, so that an error names the user's class.
        return self._context.run(answers_of, self._machine, entries)

    def snapshot(self) -> Iterator[bytes]:
        return self._context.snapshot(self._machine.snapshot)

    def restore(self, chunks: Iterable[bytes]) -> None:
        self._context.run(self._machine.restore, chunks)

    def bytes_to_copy(self) -> int:
        return self._context.run(bytes_to_copy, self._machine)


class _InterruptibleInContext(_MachineInContext):
    def begin(self, entry: Entry) -> Execution:
        machine = cast("Interruptible", self._machine)
        return cast("Execution", self._context.begin(machine.begin, entry))
