"""Calls the callbacks for changes of leadership, and runs the ``async`` ones as tasks."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable, Coroutine
from contextvars import Context, copy_context
from typing import Any

from matchengine.errors import NotLeaderError, StoppedError

logger = logging.getLogger(__name__)


class LeadershipCallbacks:
    """The callbacks of the node ``node_id``; see :meth:`matchengine.Node.on_leadership`."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        #: Each with the context in which it was added.  A change may be noticed in the context of some client's call.
        self._callbacks: list[tuple[Callable[[bool], object], Context]] = []
        #: The tasks that run, and whether each has begun with a leadership.
        self._tasks: dict[asyncio.Task[None], bool] = {}
        self._is_open = asyncio.Event()

    def add(self, callback: Callable[[bool], object]) -> None:
        """Call ``callback(leading)`` at every later change; TypeError if it cannot take that argument."""
        _require_one_argument(callback)
        self._callbacks.append((callback, copy_context()))

    def open(self) -> None:
        """The node can be used, so tasks may begin.  A lone voter may lead before that."""
        self._is_open.set()

    def call(self, leading: bool) -> None:
        """Leadership has changed."""
        for task, is_leaders_job in self._tasks.items():
            if is_leaders_job:
                task.cancel()
        for callback, context in self._callbacks:
            work = callback(leading)
            if inspect.iscoroutine(work):
                self._begin(work, context, is_leaders_job=leading)

    def close(self) -> None:
        """Cancel the tasks that still run."""
        for task in self._tasks:
            task.cancel()

    def _begin(self, work: Coroutine[Any, Any, object], context: Context, *, is_leaders_job: bool) -> None:
        task = asyncio.create_task(self._run(work), context=context.copy())
        self._tasks[task] = is_leaders_job
        task.add_done_callback(self._tasks.pop)
        # Python warns of a coroutine whose task was cancelled before it began.
        task.add_done_callback(lambda _: work.close())

    async def _run(self, work: Coroutine[Any, Any, object]) -> None:
        await self._is_open.wait()
        fields = {"node": self._node_id, "callback": getattr(work, "__qualname__", "a callback")}
        try:
            await work
        except (NotLeaderError, StoppedError) as error:
            logger.info("node %(node)s has ended %(callback)s: %(error)s", {**fields, "error": error})
        except Exception:
            logger.exception("node %(node)s continues without %(callback)s, which has failed", fields)


def _require_one_argument(callback: Callable[[bool], object]) -> None:
    """Otherwise the mistake would stop each node only when it becomes the leader."""
    try:
        inspect.signature(callback, follow_wrapped=False).bind(True)
    except TypeError as error:
        name = getattr(callback, "__name__", callback)
        raise TypeError(f"callback: {name} cannot be called with one argument, `leading`: {error}") from None
    except ValueError:
        pass  # a compiled function may have no signature
