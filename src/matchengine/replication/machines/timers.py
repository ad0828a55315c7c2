"""Timers: how a machine, which has no clock, asks for a command at a certain time."""

import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from matchengine.replication.machines.lookups import without_new_keys
from matchengine.replication.machines.machine import Machine, codec_of

#: A time in nanoseconds since the Unix epoch, and the encoded command that is due then.
type Alarm = tuple[int, bytes]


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
