"""Waits for sockets and pipes: reads, ``select``, ``poll``, and so the selectors of all event loops."""

from __future__ import annotations

import errno
import os
import select
import selectors
import socket
import stat
import sys
import threading
from collections.abc import Callable, Iterable
from importlib import import_module
from typing import Any, Final

from .real_waits import POLL_IN, really_readable
from .traffic import Inbox, Traffic
from .turns import ThreadTurns
from .wrapping import Original, wrap

#: Waits this many real seconds, or None for no limit, and returns the events of each descriptor that has some.
Poll = Callable[[Any], "dict[int, int]"]

_SELECTORS: Final = ("SelectSelector", "PollSelector", "EpollSelector", "DevpollSelector", "KqueueSelector")
#: The events of the three lists of ``select.select``.
_LIST_EVENTS: Final = (1, 2, 4)


class DescriptorWaits:
    """A wait for the venue or for another thread passes the turn on.  A wait for another program keeps it."""

    def __init__(self, traffic: Traffic, turns: ThreadTurns) -> None:
        self._traffic = traffic
        self._turns = turns

    def install(self) -> None:
        """Follow these waits from now on."""
        for name in _SELECTORS:
            if hasattr(selectors, name):
                wrap(getattr(selectors, name), "select", self._select_of_selector)
        wrap(select, "select", self._select)
        if hasattr(select, "poll"):
            wrap(select, "poll", lambda make: _PollObject(make(), self))
        wrap(socket.socket, "recv", self._recv)
        wrap(socket.socket, "recv_into", self._recv_into)
        for name in ("accept", "recvfrom", "recvfrom_into"):
            wrap(socket.socket, name, self._receive)
        if sys.platform == "win32":
            import asyncio  # noqa: PLC0415 - other systems need not load it

            # The usual loop of Windows has no selector, and bypasses the methods of sockets.
            asyncio.ProactorEventLoop.__new__ = lambda *_: asyncio.SelectorEventLoop()  # type: ignore[method-assign, assignment]
            connection = import_module("multiprocessing.connection")
            wrap(connection, "wait", self._wait_for_handles)
            wrap(connection.PipeConnection, "recv", self._recv_from_handle)
        else:
            # First, because the next module keeps the function that it finds at its import.
            wrap(os, "read", self._read)
            if hasattr(os, "readinto"):  # from Python 3.14 on
                wrap(os, "readinto", self._read)
            wrap(import_module("multiprocessing.connection"), "wait", self._wait_for_connections)

    # --- several descriptors ---------------------------------------------------------------

    def wait_for(self, readers: list[int], read_event: int, poll: Poll, timeout_s: float | None) -> dict[int, int]:
        """The result of ``poll(timeout_s)`` in the market's time; ``readers`` are watched for ``read_event``."""

        def ready() -> dict[int, int]:
            events = poll(0)
            for descriptor in readers:
                connection = self._traffic.socket_at(descriptor)
                inbox = self._traffic.inbox_of(connection)
                if connection is not None and inbox is not None:
                    others = events.get(descriptor, 0) & ~read_event
                    is_readable = inbox.is_readable(connection)
                    events[descriptor] = others | read_event if is_readable else others
            return {descriptor: found for descriptor, found in events.items() if found}

        events = ready()
        may_wait = timeout_s is None or timeout_s > 0
        if may_wait and not events:
            if self._is_for_child(readers):
                return poll(timeout_s)
            if timeout_s is None and self._is_for_other_process(readers):
                events = poll(None)
            else:
                self._traffic.wait_for_other_programs(readers)
                self._turns.wait(ready, timeout_s)
                events = ready()
        for descriptor, found in events.items():
            if found & read_event:
                self._traffic.note_readable(descriptor)
        return events

    def _is_for_child(self, readers: list[int]) -> bool:
        """Whether the main thread waits only for pipes, as a launcher and the workers of a pool do."""
        are_files = all(self._traffic.socket_at(each) is None for each in readers)
        return bool(readers) and are_files and _is_main_thread() and all(map(_is_pipe, readers))

    def _is_for_other_process(self, readers: list[int]) -> bool:
        """Whether only another process can end the wait, as in a fork server.

        Such a worker has to wake at once.  Between two looks it would seem idle, and time would move without its work.
        """
        inboxes = [self._traffic.inbox_of(self._traffic.socket_at(each)) for each in readers]
        return self._turns.has_nothing_ahead() and not any(inboxes)

    def _select_of_selector(self, select: Original, selector: selectors.BaseSelector, timeout: Any = None) -> Any:
        def poll(timeout_s: float | None) -> dict[int, int]:
            return {key.fd: events for key, events in select(selector, timeout_s)}

        keys = list((selector.get_map() or {}).values())
        readers = [key.fd for key in keys if key.events & selectors.EVENT_READ]
        events = self.wait_for(readers, selectors.EVENT_READ, poll, timeout)
        # In the order of their registration.  The system would list them as the venue happened to write to them.
        return [(key, events[key.fd]) for key in keys if key.fd in events]

    def _select(self, select: Original, *arguments: Any) -> Any:
        files = [list(each) for each in arguments[:3]]

        def poll(timeout_s: float | None) -> dict[int, int]:
            events: dict[int, int] = {}
            for event, found in zip(_LIST_EVENTS, select(*files, timeout_s)):
                for descriptor in _descriptors_of(found):
                    events[descriptor] = events.get(descriptor, 0) | event
            return events

        timeout_s = arguments[3] if len(arguments) > 3 else None
        events = self.wait_for(_descriptors_of(files[0]), _LIST_EVENTS[0], poll, timeout_s)
        return tuple(
            [file for file in listed if events.get(_descriptor_of(file), 0) & event]
            for event, listed in zip(_LIST_EVENTS, files)
        )

    # --- one descriptor --------------------------------------------------------------------

    def _recv(self, recv: Original, connection: socket.socket, size: int, flags: int = 0) -> Any:
        inbox = self._readable_inbox(connection)
        return self._receive(recv, connection, size, flags) if inbox is None else inbox.take(size, flags)

    def _recv_into(
        self, recv: Original, connection: socket.socket, buffer: Any, nbytes: int = 0, flags: int = 0
    ) -> Any:
        inbox = self._readable_inbox(connection)
        if inbox is None:
            return self._receive(recv, connection, buffer, nbytes, flags)
        view = memoryview(buffer).cast("B")
        data = inbox.take(nbytes or len(view), flags)
        view[: len(data)] = data
        return len(data)

    def _readable_inbox(self, connection: socket.socket) -> Inbox | None:
        """Wait until the connection's inbox can be read; None if it has none, or is closed."""
        inbox = self._traffic.inbox_of(connection)
        if inbox is None:
            return None
        self._wait_on(connection, lambda: inbox.is_readable(connection))
        return inbox if connection.fileno() >= 0 else None

    def _receive(self, receive: Original, connection: socket.socket, *arguments: Any, **options: Any) -> Any:
        is_blocking = connection.gettimeout() != 0
        if is_blocking and not self._traffic.leads_to_other_program(connection):
            self._wait_on(connection, lambda: really_readable([connection.fileno()], 0))
        return receive(connection, *arguments, **options)

    def _wait_on(self, connection: socket.socket, is_readable: Callable[[], object]) -> None:
        timeout_s = connection.gettimeout()
        if self._turns.wait(lambda: connection.fileno() < 0 or is_readable(), timeout_s):
            return
        if timeout_s == 0:
            raise BlockingIOError(errno.EWOULDBLOCK, os.strerror(errno.EWOULDBLOCK))
        raise socket.timeout("timed out")

    # --- the threads of a pool, which wait for its pipes for as long as it lives -------------

    def _wait_for_connections(self, wait: Original, object_list: Any, timeout: float | None = None) -> Any:
        if timeout is None:
            self._let_pool_read()
            return wait(object_list)
        # The original repeats its wait until the clock has passed the deadline, which a standing clock never does.
        with selectors.DefaultSelector() as selector:
            for each in object_list:
                selector.register(each, selectors.EVENT_READ)
            return [key.fileobj for key, _ in selector.select(timeout)]

    def _let_pool_read(self) -> None:
        """One thread of ``multiprocessing.Pool`` spins while there is a result, until another one has read it."""
        if not _is_main_thread():
            self._turns.yield_turn()

    def _wait_for_handles(self, wait: Original, object_list: Any, timeout: float | None = None) -> Any:
        if _is_main_thread():
            return wait(object_list, timeout)
        if timeout is None:
            self._let_pool_read()
        self._turns.wait(lambda: wait(object_list, 0), timeout)
        return wait(object_list, 0)

    def _recv_from_handle(self, recv: Original, pipe: Any) -> Any:
        if not _is_main_thread():
            self._turns.wait(pipe.poll)
        return recv(pipe)

    def _read(self, read: Original, descriptor: int, size_or_buffer: Any) -> Any:
        if not _is_main_thread() and _is_blocking_pipe(descriptor):
            self._turns.wait(lambda: really_readable([descriptor], 0))
        return read(descriptor, size_or_buffer)


class _PollObject:
    """Takes the place of the result of ``select.poll``."""

    def __init__(self, real: Any, waits: DescriptorWaits) -> None:
        self._real = real
        self._waits = waits
        self._events: dict[int, int] = {}

    def register(self, file: Any, *events: int) -> None:
        self._real.register(file, *events)
        self._events[_descriptor_of(file)] = events[0] if events else POLL_IN

    def modify(self, file: Any, events: int) -> None:
        self._real.modify(file, events)
        self._events[_descriptor_of(file)] = events

    def unregister(self, file: Any) -> None:
        self._real.unregister(file)
        del self._events[_descriptor_of(file)]

    def poll(self, timeout: float | None = None) -> list[tuple[int, int]]:
        def poll(timeout_s: float | None) -> dict[int, int]:
            return dict(self._real.poll(None if timeout_s is None else timeout_s * 1000))

        readers = [descriptor for descriptor, events in self._events.items() if events & POLL_IN]
        timeout_s = None if timeout is None or timeout < 0 else timeout / 1000
        return list(self._waits.wait_for(readers, POLL_IN, poll, timeout_s).items())


def _descriptor_of(file: Any) -> int:
    return file if isinstance(file, int) else int(file.fileno())


def _descriptors_of(files: Iterable[Any]) -> list[int]:
    return [_descriptor_of(each) for each in files]


def _is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


def _is_blocking_pipe(descriptor: int) -> bool:
    return sys.platform != "win32" and _is_pipe(descriptor) and os.get_blocking(descriptor)


def _is_pipe(descriptor: int) -> bool:
    try:
        return stat.S_ISFIFO(os.fstat(descriptor).st_mode)
    except OSError:
        return False
