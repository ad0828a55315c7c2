"""The bot's connection to the backtest, over which it moves the market.

A request has a kind, the id of its process and a time.  The backtest ends by closing the connection.
"""

from __future__ import annotations

import json
import os
import socket
import struct
import sys
from _thread import RLock
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from .real_waits import really_readable

#: The guard passes each variable that begins with MATCHENGINE_BOT on to all children.
LINK_VARIABLE: Final = "MATCHENGINE_BOT_CLOCK"
_FIRST_PROCESS_VARIABLE: Final = "MATCHENGINE_BOT_FIRST_PROCESS"
REQUEST: Final = struct.Struct("!bqq")
RESPONSE: Final = struct.Struct("!qq")
#: The content of the ``time_file``, from which workers and the backtest learn the bot's time.
SHARED_TIME: Final = struct.Struct("q")
#: A record of the ``starts_file``.
START: Final = struct.Struct("!qq")
#: The kinds of requests: to move the market, to look at the descendants, and to bring the venue to an ancestor's time.
ADVANCE, CHILDREN, FOLLOW = range(3)
#: What the descendants of a process do.  TRADING means that one of them moves the market, and the others are idle.
ABSENT, IDLE, WORKING, TRADING = range(4)


class Advanced(NamedTuple):
    """The response to :data:`ADVANCE`.  ``next_event_ms`` is 0 if the bot follows no stream."""

    now_ms: int
    next_event_ms: int


class ClockSettings(NamedTuple):
    """The content of :data:`LINK_VARIABLE`, as a JSON list."""

    link_port: int
    venue_port: int
    message_port: int
    start_ms: int
    end_ms: int
    seed: int
    timeout_s: int
    refusal_file: str
    deaths_file: str
    starts_file: str
    time_file: str
    uses_file: str

    def note_start(self) -> None:
        """Record that a run of the bot begins, with the date that the computer gives a file now."""
        path = Path(self.starts_file)
        path.touch()
        with path.open("ab") as file:
            file.write(START.pack(path.stat().st_mtime_ns, self.start_ms))
        # A worker of the last run may still have the file mapped, so it is not truncated.
        Path(self.time_file).touch()
        with open(self.time_file, "r+b") as shared:
            shared.write(SHARED_TIME.pack(self.start_ms))

    def bots_ms(self) -> int:
        """The time of the process that moves the market, also after its end."""
        return int(SHARED_TIME.unpack(Path(self.time_file).read_bytes())[0])


class Death(NamedTuple):
    """An exception of the class ``error`` has ended a thread.  Its text is left out, because it may contain a key."""

    thread: str
    time_ms: int
    error: str
    place: str
    #: The calls, outermost first.
    traceback: Sequence[str] = ()


class Link:
    """Connects at its first use."""

    def __init__(self, settings: ClockSettings) -> None:
        self._settings = settings
        self._first_process = int(os.environ.setdefault(_FIRST_PROCESS_VARIABLE, str(os.getpid())))
        self.reset()

    def reset(self) -> None:
        """Begin without a connection, as the child of a fork must."""
        self._lock = RLock()
        self._socket: socket.SocketType | None = None
        self.children = ABSENT
        #: How far another process had moved the market at the last look at the children; 0 if none had.
        self.others_ms = 0
        #: Whether this process has moved the market, which a launcher or a helper process does not.
        self.has_advanced = False
        self.is_advancing = False

    def is_worker(self) -> bool:
        """Whether the bot has started this process, and it has left the market's time to another one so far."""
        return not self.has_advanced and os.getpid() != self._first_process

    def advance(self, time_ms: int) -> Advanced | None:
        """The response of the backtest; None if the backtest has ended."""
        self.has_advanced = True
        self.is_advancing = True
        try:
            numbers = self._ask(ADVANCE, time_ms)
            return Advanced(*numbers) if numbers else None
        finally:
            self.is_advancing = False

    def follow(self, time_ms: int) -> int:
        """Bring the venue towards the bot's time; returns the venue's, or 0 unless an ancestor moves the market."""
        self.is_advancing = True
        try:
            # A worker that slept here would look idle, and its ancestor would move the time.
            venue_ms, _ = self._ask(FOLLOW, time_ms, must_spin=True) or (0, 0)
            return venue_ms
        finally:
            self.is_advancing = False

    def note_child(self) -> None:
        """This process has started another one."""
        self.children = WORKING

    def can_child_run(self) -> bool:
        """Whether this process has to wait for a child's work.  It does not wait for a child that trades."""
        if self.children in (IDLE, WORKING):
            self.look_at_children()
        return self.children == WORKING

    def look_at_children(self) -> None:
        """If a child works or trades, this takes a moment."""
        self.children, self.others_ms = self._ask(CHILDREN, 0) or (ABSENT, 0)

    def has_other_reached_end(self) -> bool:
        """Whether another process had moved the market to its end at the last look at the children."""
        return self.others_ms >= self._settings.end_ms

    def may_have_news(self) -> bool:
        """False from when another process has moved the market to its end, until the backtest closes the connection."""
        if not self.has_other_reached_end() or self._socket is None:
            return True
        return bool(really_readable([self._socket.fileno()], 0))

    def _ask(self, kind: int, time_ms: int, *, must_spin: bool = False) -> tuple[int, int] | None:
        with self._lock:
            try:
                if self._socket is None:
                    # The base class has none of the changes to the bot's sockets.
                    self._socket = socket.SocketType()
                    self._socket.settimeout(None)
                    self._socket.connect(("127.0.0.1", self._settings.link_port))
                _send(self._socket, REQUEST.pack(kind, os.getpid(), time_ms))
                while must_spin and not really_readable([self._socket.fileno()], 0):
                    pass
                return RESPONSE.unpack(self._socket.recv(RESPONSE.size, socket.MSG_WAITALL))
            except (OSError, struct.error):
                return None
            except BaseException:
                # After an exception from a signal's handler, the next request would get this one's response.
                self._socket = None
                raise

    def tell(self, death: Death) -> None:
        """Note it for the report."""
        with open(self._settings.deaths_file, "a", encoding="utf-8") as file:
            file.write(json.dumps(death) + "\n")

    def refuse(self, cause: str) -> NoReturn:
        """Tell why the bot cannot run, and end its process.  An exception would be caught by the bot's retry loop."""
        with suppress(OSError, ValueError):
            Path(self._settings.refusal_file).write_text(cause, encoding="utf-8")
        os._exit(1)


def _send(link: socket.SocketType, request: bytes) -> None:
    if sys.platform == "linux":
        # The fence has passed this connection.  It would still inspect each `send`, which slows every step down.
        os.write(link.fileno(), request)
    else:
        link.sendall(request)
