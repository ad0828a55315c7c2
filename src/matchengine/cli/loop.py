"""Run a coroutine on uvloop if it is installed."""

import asyncio
import logging
import os
import signal
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Final

from matchengine.cli.exits import complain
from matchengine.util import system
from matchengine.util.grpc_poller import ignore_poller_errors

_WAITING: Final = logging.getLogger("matchengine.replication.client.nodes.waiting")


def run[T](main: Coroutine[Any, Any, T], *, watches_sockets: bool = False) -> T:
    """Like ``asyncio.run``, on uvloop if it is installed.  SIGTERM has the effect of Ctrl-C.

    Background jobs of a shell script need this: they are started with SIGINT ignored.  ``watches_sockets`` is for
    libraries that call ``add_reader``, such as psycopg; the default event loop of Windows lacks that method.
    """
    # Every server among the commands starts here, and a Mac's terminal allows only 256 files and sockets.
    system.allow_files()
    _show_waiting()
    handled = (signal.SIGINT, *system.TERMINATE_SIGNALS, *system.RELOAD_SIGNALS)
    handlers = {number: signal.getsignal(number) for number in handled}
    try:
        with asyncio.Runner(loop_factory=_loop_factory(watches_sockets)) as runner:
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
    # On Windows, loading a library touches standard input, and would wait for the read below.
    watched = os.dup(sys.stdin.fileno())
    with open(os.devnull, "rb") as null:
        os.dup2(null.fileno(), sys.stdin.fileno())

    def watch() -> None:
        try:
            while os.read(watched, 4096):
                pass
        except OSError as error:
            complain(f"standard input: {error.strerror}")
        os.close(watched)
        system.terminate_self()

    threading.Thread(target=watch, name="matchengine-eof", daemon=True).start()


async def _until_sigterm[T](main: Coroutine[Any, Any, T]) -> T:
    task = asyncio.current_task()
    assert task is not None
    system.on_signals(system.TERMINATE_SIGNALS, task.cancel)
    return await main


def _loop_factory(watches_sockets: bool) -> Callable[[], asyncio.AbstractEventLoop] | None:
    try:
        import uvloop  # noqa: PLC0415 - optional
    except ImportError:
        return asyncio.SelectorEventLoop if watches_sockets else None
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory
