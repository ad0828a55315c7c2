"""The contract between the log and what it replicates (HashiCorp calls it the FSM).

:class:`matchengine.Machine` implements it with one method for one command.
"""

import inspect
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from typing import Final, Protocol, runtime_checkable

from matchengine.errors import MachineError, NewerVersionError
from matchengine.replication.raft.types import Entry, Index

_METHODS: Final = ("apply", "snapshot", "restore")


@runtime_checkable
class StateMachine(Protocol):
    """A deterministic machine: equal entries in equal order give equal results and equal state.

    The node calls one method at a time.  ``apply`` runs on the node's own thread and should
    return within milliseconds; ``snapshot`` and ``restore`` run on a worker thread while no
    ``apply`` runs.  No method may read a clock (use ``entry.appended_at``), a random source, or
    anything else that differs between replicas.

    At each start, the node restores its newest snapshot and applies the log after it.  So that this also holds for a
    state in a file, a new node calls ``snapshot`` before the first command, and returns to that state if need be.
    """

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        """Execute committed commands in order, and return one answer for each.

        Entries have type COMMAND, and their indexes never decrease.  Session commands that
        share a log entry have the same index, but each has its own ``position``.  Answer malformed bytes with a
        deterministic rejection of your own, and raise nothing but :class:`NewerVersionError`.  Any exception or invalid
        return value stops the node.
        """
        ...

    def snapshot(self) -> Iterator[bytes]:
        """Capture the state and return its bytes in chunks of at most about 1 MiB.

        The call itself must take the copy: another thread consumes the iterator later, while ``apply`` continues or
        ``restore`` replaces the state.
        """
        ...

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the whole state with a snapshot, whose chunks may be split at any byte.

        May raise ``ValueError`` if the bytes are not a snapshot, which stops the node.
        """
        ...


class Execution(Protocol):
    """One command that is being executed in bounded steps."""

    def step(self) -> tuple[bytes, ...] | None:
        """Work for at most a few milliseconds; None while there is more to do.

        The last step returns the answer in chunks of at most about 1 MiB; their concatenation is what ``apply``
        would have returned.  Where the steps end must not change the answer or the state.
        """
        ...


@runtime_checkable
class Interruptible(Protocol):
    """A state machine that can execute a command in steps, so that a large command does not block the node's thread.

    Between steps, the node serves its network but calls no other method of the machine, so the state may be
    inconsistent.  If a command is abandoned, the only call that may follow is ``restore``.
    """

    def begin(self, entry: Entry) -> Execution:
        """Start one committed command and return its execution.  The rules for errors are the same as for ``apply``."""
        ...


@runtime_checkable
class Prompt(Protocol):
    """An interruptible machine that can answer a short command of a session at once, which is cheaper than a step."""

    def begin_or_answer(self, entry: Entry) -> bytes | Execution:
        """What ``begin`` returns, or the whole answer if it needs little work.  The effect is the same either way."""
        ...


def finish(execution: Execution) -> tuple[bytes, ...]:
    """Take all steps that are left, one after the other; the chunks of the answer."""
    while (chunks := execution.step()) is None:
        pass
    return chunks


@runtime_checkable
class Expanding(Protocol):
    """An interruptible machine whose entries may be compressed, so that their size does not show their work."""

    def expanded_size(self, entry: Entry) -> int:
        """The bytes of the command in a compressed entry; 0 for any other entry."""
        ...


@runtime_checkable
class Leveled(Protocol):
    """A state machine whose behaviour differs between versions of its program.

    ``entry.level`` is the cluster's machine level.  At each level, ``apply`` must behave exactly like the version that
    introduced that level.
    """

    @property
    def newest_level(self) -> int:
        """The highest level that this version can execute; a machine without the attribute has level 0."""
        ...


@runtime_checkable
class Owning(Protocol):
    """A state machine whose commands have owners, such as accounts.  Two owners may use the same idempotency key."""

    def owner_of(self, command: bytes) -> int | None:
        """The owner that the command names, or None.  It depends only on these bytes, and never raises."""
        ...


@runtime_checkable
class Divisible(Protocol):
    """A state machine whose commands have parts, such as orders, so that one command can carry many requests.

    Parts are named by their positions.  Both methods depend only on their arguments, and never raise.
    """

    def only_parts(self, command: bytes, wanted: Sequence[range]) -> bytes:
        """The command without its other parts."""
        ...

    def partial_answers(self, answer: Sequence[bytes], wanted: Sequence[range], max_bytes: int) -> list[bytes | None]:
        """From the chunks of a command's answer, the answer to each range of its parts; None for a larger one."""
        ...


@runtime_checkable
class Queryable(Protocol):
    """A state machine that also answers reads.  A query must not change the state."""

    def query(self, request: bytes) -> bytes:
        """Answer ``request`` from the current state; raise ``ValueError`` for a malformed one."""
        ...


@runtime_checkable
class Hashable(Protocol):
    """A state machine whose replicas can be compared by a digest."""

    def state_hash(self) -> bytes:
        """Return a digest of the state, which must be equal on all replicas at the same log index."""
        ...


@runtime_checkable
class HashableLater(Protocol):
    """A machine that can copy its state much faster than it can hash it."""

    def begin_state_hash(self) -> Callable[[], bytes]:
        """What returns the hash of the present state, once; it runs on another thread while entries are applied."""
        ...


def begin_state_hash(machine: object) -> Callable[[], bytes]:
    """As :class:`HashableLater`, for any machine; the hash is empty if it has none."""
    if isinstance(machine, HashableLater):
        return machine.begin_state_hash()
    digest = machine.state_hash() if isinstance(machine, Hashable) else b""
    return lambda: digest


@runtime_checkable
class Copying(Protocol):
    """A machine whose ``snapshot`` copies a large state.  A node gets the memory ready before it stops for that."""

    def bytes_to_copy(self) -> int:
        """About how many bytes ``snapshot`` would allocate now."""
        ...


def bytes_to_copy(machine: object) -> int:
    """As :class:`Copying`, for any machine; 0 if it does not say."""
    return machine.bytes_to_copy() if isinstance(machine, Copying) else 0


# --- checks --------------------------------------------------------------------------------


def require_machine(machine: object) -> None:
    """Raise TypeError unless ``machine`` has the three methods of a :class:`StateMachine`, as plain functions."""
    if isinstance(machine, type):
        raise TypeError(f"machine: {machine.__name__} is a class; pass an instance, {machine.__name__}()")
    name = type(machine).__name__
    missing = [method for method in _METHODS if not callable(getattr(machine, method, None))]
    if missing:
        raise TypeError(f"machine: {name} has no method {', '.join(missing)}; see matchengine.StateMachine")
    for method in _METHODS:
        require_plain_function(type(machine), method, getattr(machine, method))


def require_plain_function(owner: type, name: str, method: object) -> None:
    """Raise TypeError for a coroutine function: a node does not await the methods of its machine."""
    if inspect.iscoroutinefunction(method):
        raise TypeError(f"machine: {owner.__name__}.{name} is a coroutine function; define it without async")


def answers_of(machine: StateMachine, entries: Sequence[Entry]) -> Sequence[bytes]:
    """The answers of ``machine.apply(entries)``, one for each entry.

    Raises MachineError, which names the machine, the entries and the rule, when the machine raises or answers with
    something else; a NewerVersionError passes.
    """
    try:
        answers = machine.apply(entries)
    except MachineError, NewerVersionError:
        raise
    except Exception as error:
        raise apply_error(machine, entries, error) from error
    fault = _fault_in(answers, len(entries))
    if fault:
        raise _failure(machine, entries, f"returned {fault}, and must return one bytes object for each entry")
    return answers


def apply_error(machine: StateMachine, entries: Sequence[Entry], cause: Exception) -> MachineError:
    """The error with which a node stops after its machine has raised ``cause`` for one of the entries."""
    return _failure(machine, entries, f"raised {type(cause).__name__}: {cause}")


def _fault_in(answers: object, count: int) -> str:
    """What ``apply`` returned, in words, if it is not ``count`` bytes objects; else an empty text."""
    if isinstance(answers, Coroutine):
        answers.close()  # it will not be awaited, and Python would warn of that
        return "a coroutine"
    if not isinstance(answers, Sequence) or isinstance(answers, str | bytes):
        return "None" if answers is None else f"{type(answers).__name__}"
    if len(answers) != count:
        return f"{len(answers)} answers for {count} entries"
    wrong = next((answer for answer in answers if not isinstance(answer, bytes)), b"")
    return "" if isinstance(wrong, bytes) else f"{type(answers).__name__} with {type(wrong).__name__}"


def _failure(machine: StateMachine, entries: Sequence[Entry], what: str) -> MachineError:
    first, last = entries[0].index, entries[-1].index
    return MachineError(
        f"{type(machine).__name__}.apply {what} ({_place(first, last)}). The entry is committed, so every node stops "
        "there, and again at each start. Correct the program and start the nodes again; nothing is lost. "
        "To refuse a command, the `execute` of a Machine raises RejectedError"
    )


def _place(first: Index, last: Index) -> str:
    return f"entry {first}" if first == last else f"one of the entries {first} to {last}"
