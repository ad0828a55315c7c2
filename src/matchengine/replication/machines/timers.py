"""Timers: how a machine, which has no clock, asks for a command at a certain time."""

import inspect
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from matchengine.replication.contracts.program_context import ProgramContext
from matchengine.replication.machines.lookups import without_new_keys
from matchengine.replication.machines.machine import Machine, codec_of

#: A time in nanoseconds since the Unix epoch, and the encoded command that is due then.
type Alarm = tuple[int, bytes]
#: If a timer still returns the same alarm after its command was applied, the command is repeated after this time.
REPEAT_NS: Final = 1_000_000_000


def timer[F: Callable[[Any], tuple[int, Any] | None]](method: F) -> F:
    """Mark a :class:`Machine` method as a timer, which returns a time and the command to apply then, or None.

    The time is in nanoseconds since the Unix epoch, like ``entry.appended_at``.  Only the leader calls the method,
    which must not change the state.  The command may arrive late or twice, so ``execute`` must check the time itself.
    Raises TypeError for an ``async`` method.
    """
    if inspect.iscoroutinefunction(method):
        raise TypeError(f"timer: {method.__qualname__} is a coroutine function; define it without async")
    method.__dict__["is_timer"] = True
    return method


def timers_of(machine: object) -> dict[str, Callable[[], Alarm | None]]:
    """For each timer of ``machine``, by its name, a function that returns its next alarm."""
    if not isinstance(machine, Machine):
        return {}
    methods = inspect.getmembers(type(machine), lambda member: getattr(member, "is_timer", False))
    return {f"{type(machine).__name__}.{name}": partial(_alarm_of, machine, method) for name, method in methods}


def _alarm_of(machine: Machine[Any, Any], method: Callable[[Any], object]) -> Alarm | None:
    match without_new_keys(machine, method, machine):
        case None:
            return None
        case (int(time_ns), command):
            return time_ns, codec_of(type(machine)).encode(command)
        case other:
            raise TypeError(f"result: {other!r:.80} is neither None nor a time in whole nanoseconds with a command")


class Alarms:
    """What ``timers`` ask for, and when each command is due.

    ``on_fault(name, error)`` is called when a timer begins to fail.
    """

    def __init__(
        self,
        timers: Mapping[str, Callable[[], Alarm | None]],
        context: ProgramContext,
        on_fault: Callable[[str, Exception], None],
    ) -> None:
        self._timers = timers
        self._context = context
        self._on_fault = on_fault
        #: The names of the timers whose last call has failed.
        self.failing = set[str]()
        self._due_ns: dict[Alarm, int] = {}

    def refresh(self) -> None:
        """Call the timers, because the state may have changed."""
        alarms = filter(None, map(self._ask, self._timers))
        self._due_ns = {alarm: self._due_ns.get(alarm, alarm[0]) for alarm in alarms}

    def next_due_ns(self) -> int | None:
        """When the next command is due; None if no timer asks for one."""
        return min(self._due_ns.values(), default=None)

    def due_at(self, now_ns: int) -> Alarm | None:
        """The earliest of the alarms that are due."""
        return min((alarm for alarm, due_ns in self._due_ns.items() if due_ns <= now_ns), default=None)

    def note_sent(self, alarm: Alarm, now_ns: int) -> None:
        """Postpone an alarm whose command is sent now, in case the command leaves the alarm as it is."""
        self._due_ns[alarm] = now_ns + REPEAT_NS

    def _ask(self, name: str) -> Alarm | None:
        try:
            alarm = self._context.run(self._timers[name])
        except Exception as error:  # noqa: BLE001 - as in a query, the state is unchanged and the node can continue
            if name not in self.failing:
                self._on_fault(name, error)
                self.failing.add(name)
            return None
        self.failing.discard(name)
        return alarm
