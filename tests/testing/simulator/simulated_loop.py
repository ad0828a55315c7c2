"""An event loop of asyncio in simulated time, for client code that has tasks, futures and timers."""

import asyncio
import operator

from matchengine.testing.simulator.timeline import SECOND


class SimulatedLoop(asyncio.SelectorEventLoop):
    """Runs only as an event of ``timeline``.  An error that asyncio would log fails the simulation.

    The loop of a node runs through the ``enter`` of its process, so it pauses and ends with that process.
    """

    def __init__(self, timeline, enter=operator.call):
        self._timeline = timeline
        self._enter = enter
        #: asyncio itself would let the garbage collector take a task whose connection is gone.
        self._started = set()
        self._has_callbacks = False
        super().__init__()
        self.set_exception_handler(lambda _loop, context: timeline.after(0, _raise, context))

    def time(self):
        return self._timeline.now / SECOND

    def call_soon(self, *arguments, **options):
        if not self._has_callbacks and not self.is_running():
            self._timeline.after(0, self._enter, self._run_until_idle)
        self._has_callbacks = True
        return super().call_soon(*arguments, **options)

    def call_at(self, when, *arguments, **options):
        # A timer that fires a rounding error early would be set again and again, while simulated time stands still.
        due_us = round(when * SECOND) + 1
        self._timeline.at(due_us, self._enter, self._run_until_idle)
        return super().call_at(due_us / SECOND, *arguments, **options)

    def run_in_executor(self, _executor, function, *arguments):
        """A thread would end at a real time, when no event of the timeline wakes the loop."""

        async def call():
            return function(*arguments)

        return self.create_task(call())

    def start(self, work):
        """A task that nobody awaits."""
        task = self.create_task(work)
        self._started.add(task)
        task.add_done_callback(self._started.remove)
        task.add_done_callback(lambda _task: task.cancelled() or task.result())
        return task

    def end(self):
        while tasks := asyncio.all_tasks(self):
            for task in tasks:
                task.cancel()
            self._run_until_idle()
        self.close()

    def _run_until_idle(self):
        self._has_callbacks = True
        while self._has_callbacks:
            self._has_callbacks = False
            self.stop()  # a loop that is stopped beforehand makes one turn, without waiting
            self.run_forever()


def _raise(context):
    raise context.get("exception") or RuntimeError(context["message"])
