"""Runs the coroutines of the ingress in a simulated process, as asyncio does in a real one.

A coroutine that waits is woken when its result is there, and continues once the event that woke it is over.
"""

from collections import deque
from collections.abc import Callable, Coroutine, Generator
from typing import Any, cast

from matchengine.replication.admission.caller import CALLER
from matchengine.replication.contracts.backend import Failure


class Coroutines:
    """The coroutines of one process."""

    def __init__(self) -> None:
        self._ready: deque[SimulatedTask] = deque()
        # Python complains about a suspended coroutine that is freed by what it awaits.  This set keeps them alive.
        self._running: set[SimulatedTask] = set()

    def start(self, work: Coroutine[Any, Any, None], caller: str = "") -> SimulatedTask:
        """Run ``work`` up to its first wait; it serves the client or node with the identity ``caller``."""
        task = SimulatedTask(work, caller, self._ready.append)
        self._running.add(task)
        self._continue(task)
        return task

    def cancel(self, task: SimulatedTask) -> None:
        """End a coroutine where it waits."""
        if task in self._running:
            self._running.remove(task)
            task.work.close()

    def run(self) -> None:
        """Continue everything that has been woken."""
        while self._ready:
            task = self._ready.popleft()
            if task in self._running:
                self._continue(task)

    def _continue(self, task: SimulatedTask) -> None:
        # In asyncio each task has variables of its own; here all share those of the simulation's user.
        before = CALLER.set(task.caller)
        try:
            task.work.send(None).waiting.append(task)
        except StopIteration:
            self._running.remove(task)
        finally:
            CALLER.reset(before)


class SimulatedTask:
    """One coroutine in progress for ``caller``; ``wake`` says that what it waits for is there."""

    __slots__ = ("_wake", "caller", "work")

    def __init__(self, work: Coroutine[Any, Any, None], caller: str, wake: Callable[[SimulatedTask], None]) -> None:
        self.work = work
        self.caller = caller
        self._wake = wake

    def wake(self) -> None:
        """Mark the coroutine as ready to continue."""
        self._wake(self)


def _wake(waiting: list[SimulatedTask]) -> None:
    while waiting:
        waiting.pop(0).wake()


class SimulatedResult[T]:
    """A result that one coroutine waits for; see :class:`matchengine.replication.ingress.contracts.PendingOutcome`."""

    __slots__ = ("_result", "waiting")

    def __init__(self) -> None:
        self.waiting: list[SimulatedTask] = []
        self._result: T | Failure | None = None

    def settle(self, result: T | Failure) -> None:
        """Set the result or the error."""
        self._result = result
        _wake(self.waiting)

    def __await__(self) -> Generator[Any, None, T]:
        if self._result is None:
            yield self
        if isinstance(self._result, Failure):
            raise self._result.error
        return cast("T", self._result)

    def cancel(self) -> bool:
        """See :class:`matchengine.replication.ingress.contracts.PendingOutcome`."""
        return False


class SimulatedSignal:
    """See :class:`matchengine.replication.ingress.contracts.Signal`."""

    __slots__ = ("_is_set", "waiting")

    def __init__(self) -> None:
        self.waiting: list[SimulatedTask] = []
        self._is_set = False

    def set(self) -> None:
        """See :class:`matchengine.replication.ingress.contracts.Signal`."""
        self._is_set = True
        _wake(self.waiting)

    def clear(self) -> None:
        """See :class:`matchengine.replication.ingress.contracts.Signal`."""
        self._is_set = False

    def wait(self) -> SimulatedSignal:
        """See :class:`matchengine.replication.ingress.contracts.Signal`."""
        return self

    def __await__(self) -> Generator[Any]:
        if not self._is_set:
            yield self
