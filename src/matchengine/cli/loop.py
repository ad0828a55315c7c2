"""Run a coroutine on uvloop if it is installed."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar

from matchengine.cli.exits import complain
from matchengine.util.grpc_poller import ignore_poller_errors

T = TypeVar("T")

_WAITING: Final = logging.getLogger("matchengine.replication.client.waiting")


def run(main: Coroutine[Any, Any, T]) -> T:
    """Like ``asyncio.run``, on uvloop if it is installed.  SIGTERM has the effect of Ctrl-C.

    Background jobs of a shell script need this: they are started with SIGINT ignored.
    """
    _show_waiting()
    handlers = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)}
    try:
        with asyncio.Runner(loop_factory=_loop_factory()) as runner:
            ignore_poller_errors(runner.get_loop())
            return runner.run(_until_sigterm(main))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None
    finally:
        # A closed uvloop keeps its handlers, which then swallow their signals.
        for number, handler in handlers.items():
            signal.signal(number, handler)


class _FirstLine(logging.Handler):
    """Prints the first record only, because a command may have many clients."""

    def emit(self, record: logging.LogRecord) -> None:
        """See :class:`logging.Handler`."""
        self.setLevel(logging.CRITICAL)
        complain(record.getMessage())


def _show_waiting() -> None:
    """Say on stderr that the command waits for its cluster, unless it has a log of its own."""
    if not logging.getLogger().handlers:
        _WAITING.setLevel(logging.INFO)
        _WAITING.handlers = [_FirstLine()]


def stop_at_eof() -> None:
    """Send SIGTERM to this process when standard input ends, or cannot be read."""

    def watch() -> None:
        try:
            while os.read(sys.stdin.fileno(), 4096):
                pass
        except OSError as error:
            complain(f"standard input: {error.strerror}")
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=watch, name="matchengine-eof", daemon=True).start()


async def _until_sigterm(main: Coroutine[Any, Any, T]) -> T:
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    return await main


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    try:
        import uvloop  # noqa: PLC0415 - optional
    except ImportError:
        return None
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory
