"""Calls the callbacks for changes of leadership, and runs the ``async`` ones as tasks."""

import asyncio
import inspect
import logging
import time
from annotationlib import Format
from collections.abc import Callable, Coroutine
from contextvars import Context, copy_context
from typing import Any, Final, NamedTuple

from matchengine.errors import BusyError, NotLeaderError, StoppedError

logger = logging.getLogger(__name__)

#: The delay before a failed job is restarted.  It doubles with each consecutive failure.
_FIRST_PAUSE_S: Final = 0.1
_MAX_PAUSE_S: Final = 10.0
_NOT_LEADING: Final = (NotLeaderError, StoppedError)

type _Work = Coroutine[Any, Any, object]


class _Callback(NamedTuple):
    function: Callable[[bool], object]
    #: The context in which the callback was added.  The current context may belong to some client's call.
    context: Context
    must_restart: bool


class LeadershipCallbacks:
    """The callbacks of the node ``node_id``; see :meth:`matchengine.Node.on_leadership`."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._callbacks: list[_Callback] = []
        #: The running tasks, and whether each is a leader's job, which is cancelled when leadership ends.
        self._tasks: dict[asyncio.Task[None], bool] = {}
        self._is_open = asyncio.Event()
        #: How often leadership has changed.
        self._changes = 0
        #: How many jobs of the current leadership have failed and will not be restarted.
        self.failed_jobs = 0
        self.job_restarts = 0

    def add(self, callback: Callable[[bool], object], *, restart: bool = False) -> None:
        """Call ``callback(leading)`` at every later change; TypeError if it cannot take that argument."""
        _require_one_argument(callback)
        self._callbacks.append(_Callback(callback, copy_context(), restart))

    def open(self) -> None:
        """Let tasks begin, now that the node is usable.  A lone voter may become the leader before that."""
        self._is_open.set()

    def call(self, leading: bool) -> None:
        """Cancel the jobs of the previous leadership, and call every callback with ``leading``."""
        self._changes += 1
        self.failed_jobs = 0
        for task, is_leaders_job in self._tasks.items():
            if is_leaders_job:
                task.cancel()
        for callback in self._callbacks:
            work = callback.function(leading)
            if inspect.iscoroutine(work):
                self._begin(work, callback, is_leaders_job=leading)

    def close(self) -> None:
        """Cancel the tasks that still run."""
        for task in self._tasks:
            task.cancel()

    def _begin(self, work: _Work, callback: _Callback, *, is_leaders_job: bool) -> None:
        running = self._run_job(work, callback) if is_leaders_job else self._run(work)
        task = asyncio.create_task(running, context=callback.context.copy())
        self._tasks[task] = is_leaders_job
        task.add_done_callback(self._tasks.pop)
        # If the task is cancelled before it starts, Python would warn that the coroutine was never awaited.
        task.add_done_callback(lambda _: work.close())

    async def _run(self, work: _Work) -> None:
        await self._is_open.wait()
        if (error := await _error_of(work)) is not None:
            _log_end(self._fields_of(work), error)

    async def _run_job(self, work: _Work, callback: _Callback) -> None:
        """Run a leader's job, and restart it if requested.  An error after leadership ends is no failure of the job."""
        changes = self._changes
        fields = self._fields_of(work)
        await self._is_open.wait()
        pause_s = _FIRST_PAUSE_S
        began_s = time.monotonic()
        while (error := await _error_of(work)) is not None:
            # A job may turn its cancellation into another exception.
            is_leading = changes == self._changes
            if not (is_leading and callback.must_restart):
                _log_end(fields, error)
                if is_leading:
                    self.failed_jobs += 1
                return
            if time.monotonic() - began_s > _MAX_PAUSE_S:
                pause_s = _FIRST_PAUSE_S  # the job had recovered
            _log_restart(fields, error, pause_s)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _MAX_PAUSE_S)
            self.job_restarts += 1
            began_s = time.monotonic()
            work = _call_again(callback)

    def _fields_of(self, work: _Work) -> dict[str, str]:
        return {"node": self._node_id, "callback": getattr(work, "__qualname__", "a callback")}


def _log_end(fields: dict[str, str], error: BaseException) -> None:
    if isinstance(error, _NOT_LEADING):
        logger.info("node %(node)s has ended %(callback)s: %(error)s", {**fields, "error": error})
    else:
        logger.error("node %(node)s continues without %(callback)s, which has failed", fields, exc_info=error)


def _log_restart(fields: dict[str, str], error: BaseException, pause_s: float) -> None:
    text = "node %(node)s starts %(callback)s again in %(pause_s).1f s, if it still leads: %(error)r"
    # Every transfer of leadership causes these errors, so they need no traceback.
    is_routine = isinstance(error, (*_NOT_LEADING, BusyError))
    logger.warning(text, {**fields, "pause_s": pause_s, "error": error}, exc_info=None if is_routine else error)


async def _error_of(work: _Work) -> BaseException | None:
    """The exception that ``work`` raises, or None.  Only a cancellation of the current task propagates."""
    try:
        await work
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        return error  # the job has awaited something that was cancelled
    except Exception as error:  # noqa: BLE001 - the caller logs it
        return error
    return None


async def _call_again(callback: _Callback) -> None:
    work = callback.function(True)
    if inspect.iscoroutine(work):
        await work


def _require_one_argument(callback: Callable[[bool], object]) -> None:
    """Check the signature now.  Otherwise a wrong one would stop each node only when it becomes the leader."""
    try:
        # Evaluating the annotations would fail at a name that only type checkers import.
        inspect.signature(callback, follow_wrapped=False, annotation_format=Format.FORWARDREF).bind(True)
    except TypeError as error:
        name = getattr(callback, "__name__", callback)
        raise TypeError(f"callback: {name} cannot be called with one argument, `leading`: {error}") from None
    except ValueError:
        pass  # a compiled function may have no signature
