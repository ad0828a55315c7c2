"""Runs a :class:`matchengine.Machine` in a unit test as a node would, beside a twin that is restored from snapshots."""

import math
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import deepcopy
from functools import cache
from itertools import count
from typing import Any, Concatenate, Final, cast, overload

from matchengine.errors import DivergedError, MachineError, RejectedError, UnstorableStateError
from matchengine.replication.contracts.levels import newest_levels
from matchengine.replication.contracts.program_context import ProgramContext
from matchengine.replication.ingress.timers import CLIENT_NAME
from matchengine.replication.machines.machine import Machine, codec_of
from matchengine.replication.machines.migrations import Form
from matchengine.replication.machines.ordering import result_json, state_json
from matchengine.replication.machines.returns import Returns, declared_result
from matchengine.replication.machines.timers import Alarms, timers_of
from matchengine.replication.raft.types import Entry
from matchengine.testing.module_state import ModuleState

_CAUSES: Final = (
    "The usual causes are the order of a set, `is` with an object outside the state, data outside the fields, a clock "
    "and random numbers"
)
#: Timers that send more commands than this without a pause are taken to send them for ever.
_MAX_COMMANDS_AT_ONCE: Final = 10_000


class CheckedMachine[C, R]:
    """Applies commands to ``machine`` and runs its timers, without a cluster.

    Commands and results travel as JSON, and ``machine.entry`` works.  Each command and query also runs on a twin that
    is restored from a snapshot, like a node after a restart; a machine that ``copy.deepcopy`` cannot copy has no twin.

    ``level`` is the machine's feature level, by default its newest.  With ``now_ns``, in nanoseconds since the epoch,
    the clock stands at that time until the test moves it.  Otherwise it shows the real time until :meth:`advance`.
    Raises TypeError for a class that ``Node`` would refuse, and MachineError if a timer fails.
    """

    def __init__(self, machine: Machine[C, R], *, level: int | None = None, now_ns: int | None = None) -> None:
        self._machine = machine
        self._codec = codec_of(type(machine))
        self._codec.require_storable()
        #: As on a node, what a command changes in its context ends with the command.
        self._context = ProgramContext()
        self._indexes = count(1)
        self._level = 0
        self.raise_level(level)
        self._now_ns = time.time_ns() if now_ns is None else now_ns
        self._has_real_time = now_ns is None
        self._start: Machine[C, R] | None = None
        with suppress(TypeError):  # a machine with its own snapshots may hold a connection or a lock
            self._start = deepcopy(machine)
        self._module_state = ModuleState(self._codec.class_state.classes)
        self._timers = timers_of(machine)
        self._alarms = Alarms(self._timers, self._context, _raise_timer_fault)
        self._ask_timers()

    @property
    def now_ns(self) -> int:
        """The time of the last command, or the time that :meth:`advance` has reached since."""
        return self._now_ns

    def raise_level(self, level: int | None = None) -> None:
        """Execute later commands at this feature level of the machine, by default its newest.

        Raises ValueError for a level that is below the present one, or above the machine's ``newest_level``.
        """
        newest = newest_levels(self._machine).machine
        if level is not None and not self._level <= level <= newest:
            raise ValueError(
                f"level: {level} is not from {self._level} to {newest}; "
                f"levels never fall, and end at {self._codec.name}.newest_level"
            )
        self._level = newest if level is None else level

    @overload
    def apply[T](self, command: Returns[T], *, appended_at: int | None = None, client: str = "") -> T: ...

    @overload
    def apply(self, command: C, *, appended_at: int | None = None, client: str = "") -> R: ...

    def apply(self, command: Any, *, appended_at: int | None = None, client: str = "") -> Any:
        """Execute one command and return its result, which a command may declare with ``Returns``.

        ``appended_at`` sets the clock, in nanoseconds since the epoch.  No timer fires meanwhile, as in a cluster that
        has paused.

        Raises RejectedError if the machine rejects the command.  Raises UnstorableStateError, which names the place, if
        no snapshot can hold the state after it, as when it has changed a class attribute or a module's variable.
        Raises DivergedError if the twin gets another result or another state.  Raises MachineError if the result does
        not have the declared type, or if a timer fails afterwards.
        """
        data = self._codec.encode(command)
        if appended_at is not None:
            self._now_ns = appended_at
        elif self._has_real_time:
            self._now_ns = time.time_ns()
        return self._execute(command, data, client)

    def advance(self, seconds: float) -> list[C]:
        """Let time pass from :attr:`now_ns`, apply the commands of timers as they become due, and return them.

        Each command is checked as in :meth:`apply`, but a rejection is ignored, as on a node.  Afterwards the clock
        stands still.  Raises ValueError for a negative time, and MachineError if the timers never let time pass.
        """
        if not 0 <= seconds < math.inf:
            raise ValueError(f"seconds: {seconds} is negative or not finite; to set the clock back, pass appended_at")
        end_ns = self._now_ns + round(seconds * 1_000_000_000)
        self._has_real_time = False
        self._ask_timers()  # the test may have set fields
        commands: list[C] = []
        while (due_ns := self._alarms.next_due_ns()) is not None and due_ns <= end_ns:
            self._now_ns = max(self._now_ns, due_ns)
            commands += self._apply_due_commands()
        self._now_ns = end_ns
        return commands

    def query[**P, T](self, method: Callable[Concatenate[Any, P], T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a ``@query`` method as a client does, and return its result.

        Raises DivergedError if the query changes a field, which the error names, or if the twin gets another result.
        """
        request, decode = self._codec.ask(method, *args, **kwargs)
        action = f"the query {self._codec.name}.{method.__name__}"
        twin = self._restored_twin()
        with self._reading(action):
            # Machine.query would take some of the changes back.
            answer = self._codec.answer_query(self._machine, request)
        if twin is not None:
            of_twin = _outcome_of(lambda: twin.query(request))
            self._require_same_answer(action, answer, of_twin, self._codec.comparable.json)
        return cast("T", decode(answer))

    def _execute(self, command: C, data: bytes, client: str) -> R:
        entry = Entry(
            index=next(self._indexes),
            term=1,
            data=data,
            appended_at=self._now_ns,
            level=self._level,
            client=client,
            library_level=newest_levels(self._machine).library,
            is_checked=True,
        )
        self._codec.class_state.accept_settings()  # a test may change a constant between commands
        action = f"the command {command!r:.80}"
        twin = self._restored_twin()
        of_twin = None if twin is None else self._try_on(twin, entry, action)
        answer = self._answer(self._machine, entry)
        require_snapshot(self._machine)
        if twin is not None and of_twin is not None:
            self._require_same_answer(action, answer, of_twin, self._codec.compared_answer)
            self._require_same_state(action, twin)
        self._ask_timers()
        result = self._codec.result_in(answer, command)
        if isinstance(command, Returns):
            _require_whole_result(type(command), answer, result)
        return result

    def _try_on(self, twin: Machine[C, R], entry: Entry, action: str) -> bytes | Exception:
        """The twin's answer or error; raises UnstorableStateError if the command changes data outside the twin.

        The twin runs first, because a test's variables may refer to the state of the machine itself.
        """
        self._module_state.before_command()
        outcome = _outcome_of(lambda: self._answer(twin, entry))
        if fault := self._codec.class_state.fault():
            raise UnstorableStateError(f"snapshot of {self._codec.name}: {fault}")
        if fault := self._module_state.fault():
            raise UnstorableStateError(f"{action} {fault}")
        return outcome

    def _apply_due_commands(self) -> list[C]:
        commands: list[C] = []
        while (alarm := self._alarms.due_at(self._now_ns)) is not None:
            _, data = alarm
            command = self._codec.whole_command(data)
            if len(commands) == _MAX_COMMANDS_AT_ONCE:
                raise MachineError(
                    f"the timers of {self._codec.name} have sent {len(commands)} commands without a pause, and "
                    f"{command!r:.80} is due next. Let a timer return a later time once its command has run"
                )
            commands.append(command)
            self._alarms.note_sent(alarm, self._now_ns)
            with suppress(RejectedError):
                self._execute(command, data, CLIENT_NAME)
        return commands

    def _ask_timers(self) -> None:
        if self._timers:
            with self._reading(f"the timer {' or '.join(self._timers)}"):
                self._alarms.refresh()

    @contextmanager
    def _reading(self, action: str) -> Iterator[None]:
        """Raises DivergedError if the block changes the state."""
        before = self._state_of(self._machine, result_json)
        try:
            yield
        finally:
            if changed := _differing(before, self._state_of(self._machine, result_json)):
                raise DivergedError(
                    f"{action} has changed {changed}. It runs on one node only, so it must not change the state; "
                    "read a defaultdict with get()"
                )

    def _answer(self, machine: Machine[C, R], entry: Entry) -> bytes:
        return self._context.run(machine.apply, [entry])[0]

    def _restored_twin(self) -> Machine[C, R] | None:
        """Restored just before its use, because a test may set the machine's fields between commands."""
        if self._start is None:
            return None
        try:
            chunks = list(self._machine.snapshot())
        except UnstorableStateError:  # no node can restart from this state either, and a command may mend it
            return None
        twin = deepcopy(self._start)
        twin.restore(iter(chunks))
        return twin

    def _require_same_answer(
        self, action: str, answer: bytes, other: bytes | Exception, compared: Callable[[bytes], bytes]
    ) -> None:
        twin = f"a {self._codec.name} that is restored from a snapshot"
        if isinstance(other, Exception):
            raise DivergedError(f"{action} raises {other!r} only on {twin}. {_CAUSES}") from other
        if compared(answer) != compared(other):
            raise DivergedError(f"{action} answers {answer!r:.200}, but {other!r:.200} on {twin}. {_CAUSES}")

    def _require_same_state(self, action: str, twin: Machine[C, R]) -> None:
        if changed := _differing(self._state_of(self._machine, state_json), self._state_of(twin, state_json)):
            raise DivergedError(f"after {action}, a machine restored from a snapshot differs in {changed}. {_CAUSES}")

    def _state_of(self, machine: Machine[C, R], encode: Callable[[object], bytes]) -> dict[str, bytes]:
        """The parts of the state that replicas compare, by their names."""
        if type(machine).state_hash is not Machine.state_hash:
            return {f"{self._codec.name}.state_hash()": machine.state_hash()}
        parts = {}
        for name in machine.__struct_fields__:
            with suppress(TypeError):  # an unset field, or one that only the machine's own snapshot can hold
                parts[f"{self._codec.name}.{name}"] = self._codec.comparable.json(encode(getattr(machine, name)))
        return parts


def _outcome_of(ask: Callable[[], bytes]) -> bytes | Exception:
    try:
        return ask()
    except Exception as error:  # noqa: BLE001 - it is reported if the machine itself does not raise
        return error


def _require_whole_result(command_type: type, answer: bytes, result: object) -> None:
    """A record of another class can be decoded as the declared one, which drops its other fields."""
    if unknown := _result_form(command_type).unknown_fields(answer[1:], result):
        raise MachineError(
            f"{command_type.__name__} has run, but its result does not have the declared type, which lacks the field "
            f"{unknown[0]}. Correct execute, or the command's Returns"
        )


@cache
def _result_form(command_type: type) -> Form:
    return Form(declared_result(command_type))


def _raise_timer_fault(name: str, error: Exception) -> None:
    raise MachineError(f"the timer {name} fails, so a node would never send its command: {error!r}") from error


def _differing(one: dict[str, bytes], other: dict[str, bytes]) -> str:
    return ", ".join(name for name in one | other if one.get(name) != other.get(name))


def require_snapshot(machine: Machine[Any, Any]) -> None:
    """Take a snapshot and drop it; raises UnstorableStateError."""
    deque(machine.snapshot(), maxlen=0)  # a machine's own method may be a generator
