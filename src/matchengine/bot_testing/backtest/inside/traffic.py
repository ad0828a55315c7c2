"""The bot's connections.

Rules of this file.  Nothing else happens while our servers handle a request: its sender continues when the whole
response, and the events that it has caused, are in this process.  So the venue gets requests in the order in which the
bot sends them, and its speed decides nothing.  A buffer shows the bot the response a little later, and then the events.
"""

from __future__ import annotations

import os
import re
import socket
import stat
from collections.abc import Callable, Iterable
from importlib import import_module
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary

from .clock import RESPONSE_MS, MarketClock
from .conversations import Conversation
from .link import ClockSettings, Link
from .polling import Polling
from .real_waits import really_readable
from .wrapping import Original, wrap

_CHUNK_BYTES: Final = 256 * 1024
#: Of a stream that the bot does not read, no more is taken.  The venue then treats it as any slow client.
_MAX_UNREAD_BYTES: Final = 16 * 1024 * 1024
#: The real time for which an event loop waits for another program's response, and then for each further part of it.
_RESPONSE_S: Final = 10.0
_REST_OF_RESPONSE_S: Final = 0.01
#: A request for the server's time is no such read, because the bot compares the response with its own clock.
_READ_THAT_MAY_LAG: Final = re.compile(rb"GET (?![^ ?]*/time[ ?])")
_TLS_HANDSHAKE: Final = b"\x16\x03"
_OTHER_TLS: Final = (
    "it speaks TLS to Binance or a chat service without Python's module ssl, as Twisted does. "
    "Use a newer version of its client."
)


class Inbox:
    """What one of our servers has sent on a connection, and the bot has not read yet."""

    def __init__(self, clock: MarketClock) -> None:
        self._clock = clock
        self.conversation = Conversation()
        #: The market's time before which the bot sees nothing of it.
        self.due_ms = 0
        self._unread = bytearray()
        self._has_ended = False

    def is_readable(self, connection: socket.socket) -> bool:
        """Whether :meth:`take` has something, if only the end of the connection."""
        while not self._has_ended and len(self._unread) < _MAX_UNREAD_BYTES:
            if not really_readable([connection.fileno()], 0):
                break
            self._fetch(connection)
        is_due = self._clock.now_ms >= self.due_ms or self._clock.has_ended
        return is_due and (self._has_ended or bool(self._unread))

    def wait_for_responses(self, connection: socket.socket, *, must_spin: bool) -> None:
        """Return when no request is in flight."""
        while self.conversation.in_flight and not self._has_ended:
            if really_readable([connection.fileno()], 0 if must_spin else None):
                self._fetch(connection)

    def _fetch(self, connection: socket.socket) -> None:
        try:
            data = socket.SocketType.recv(connection, _CHUNK_BYTES)
        except ConnectionError:
            data = b""
        self._has_ended = not data
        self._unread += data
        self.conversation.received(data)

    def take(self, size: int, flags: int) -> bytes:
        """As ``recv``."""
        data = bytes(self._unread[:size])
        if not flags & socket.MSG_PEEK:
            del self._unread[:size]
        return data


class Traffic:
    """A connection leads to one of our servers, to the bot itself, or to another program, such as a database."""

    def __init__(self, settings: ClockSettings, clock: MarketClock, link: Link, polling: Polling) -> None:
        self._our_ports = (settings.venue_port, settings.message_port)
        self._clock = clock
        self._link = link
        self._polling = polling
        self._sockets: WeakValueDictionary[int, socket.socket] = WeakValueDictionary()
        self._inboxes: WeakKeyDictionary[socket.socket, Inbox] = WeakKeyDictionary()
        #: The ports and paths at which the bot listens.
        self._own_places: set[object] = set()
        #: The connections to other programs, each with the real time for which more is expected on it.
        self._expected_s: WeakKeyDictionary[socket.socket, float] = WeakKeyDictionary()
        #: Those of them that lead to an allowed host.
        self._remote: WeakSet[socket.socket] = WeakSet()
        #: A language model pauses for long, even within a response.  The watchdog must not end such a wait.
        self._remote_response_s = settings.timeout_s / 2
        #: The sockets of compiled code that have stayed silent.  On any other, a response is expected.
        self._silent: set[int] = set()
        self.is_waiting_for_venue = False

    def install(self, takes_turns: Callable[[], bool]) -> None:
        """Watch all sockets from now on.  ``takes_turns`` tells whether the calling thread can move the time."""
        self._takes_turns = takes_turns
        wrap(socket.socket, "__init__", self._create)
        wrap(socket.socket, "listen", self._listen)
        wrap(socket.socket, "connect", self._connect)
        wrap(socket.socket, "connect_ex", self._connect)
        wrap(socket.socket, "send", self._send)
        wrap(socket.socket, "sendall", self._send)
        if hasattr(socket.socket, "sendmsg"):
            wrap(socket.socket, "sendmsg", self._sendmsg)

    # --- connecting and sending ------------------------------------------------------------

    def _create(self, create: Original, connection: socket.socket, *arguments: Any, **options: Any) -> None:
        create(connection, *arguments, **options)
        self._sockets[connection.fileno()] = connection

    def _listen(self, listen: Original, server: socket.socket, *arguments: Any) -> None:
        listen(server, *arguments)
        self._own_places.add(_place_of(server.getsockname()))

    def _connect(self, connect: Original, connection: socket.socket, address: Any) -> Any:
        if connection.type == socket.SOCK_STREAM and _is_remote(address):
            return self._connect_to_remote(connect, connection, address)
        place = _place_of(address)
        if place not in self._our_ports:
            if connection.type == socket.SOCK_STREAM and place not in self._own_places:
                self._expect(connection, _REST_OF_RESPONSE_S)
            return connect(connection, address)
        self._inboxes[connection] = Inbox(self._clock)
        return connect(connection, address)

    def _connect_to_remote(self, connect: Original, connection: socket.socket, address: Any) -> Any:
        self._remote.add(connection)
        self._expect(connection, _RESPONSE_S)
        # An event loop would wait for the connection in the market's time, and so reach its timeout at once.
        timeout_s = connection.gettimeout()
        connection.settimeout(timeout_s or self._remote_response_s)
        try:
            return connect(connection, address)
        finally:
            connection.settimeout(timeout_s)

    def _expect(self, connection: socket.socket, local_s: float) -> None:
        self._expected_s[connection] = self._remote_response_s if connection in self._remote else local_s

    def _sendmsg(self, sendmsg: Original, connection: socket.socket, buffers: Any, *options: Any) -> Any:
        return self._send(lambda _, data: sendmsg(connection, [data], *options), connection, b"".join(buffers))

    def _send(self, send: Original, connection: socket.socket, data: Any, *flags: Any) -> Any:
        inbox = self._inboxes.get(connection)
        if inbox is None:
            if connection in self._expected_s:
                self._expect(connection, _RESPONSE_S)
            return send(connection, data, *flags)
        data = bytes(data)
        if data.startswith(_TLS_HANDSHAKE):
            self._link.refuse(_OTHER_TLS)
        if _READ_THAT_MAY_LAG.match(data):
            self._clock.catch_up_for_read()
        else:
            self._clock.catch_up()
        count = send(connection, data, *flags)
        requests = inbox.conversation.sent(data[:count])
        self._wait_for_responses(connection, inbox)
        for request in requests:
            self._conclude(request, inbox)
        return count

    def _wait_for_responses(self, connection: socket.socket, inbox: Inbox) -> None:
        self.is_waiting_for_venue = True
        try:
            # A worker that slept here would look idle, and its parent would move the time.
            inbox.wait_for_responses(connection, must_spin=self._link.is_worker())
        finally:
            self.is_waiting_for_venue = False

    def _conclude(self, request: bytes, inbox: Inbox) -> None:
        inbox.due_ms = self._clock.now_ms + inbox.conversation.delay_ms
        # A worker must not move the time, and a signal's handler in the middle of a wait cannot.
        takes_time = self._takes_turns() and not self._link.is_worker()
        if takes_time:
            inbox.due_ms = max(inbox.due_ms, self._polling.after_request(request))
        may_cause_events = inbox.conversation.is_websocket or not request.startswith(b"GET ")
        if may_cause_events and self._has_streams():
            self._clock.settle()
            if takes_time:
                self._delay_new_events(inbox)

    def _delay_new_events(self, answered: Inbox) -> None:
        """Many bots know the events of an order only by the id in its response, so that response comes first."""
        for connection, inbox in list(self._inboxes.items()):
            is_other_stream = inbox is not answered and inbox.conversation.is_websocket and connection.fileno() >= 0
            if is_other_stream and really_readable([connection.fileno()], 0):
                inbox.due_ms = max(inbox.due_ms, self._clock.now_ms + 2 * RESPONSE_MS)

    # --- for the turns ---------------------------------------------------------------------

    def _open_inboxes(self) -> list[Inbox]:
        return [inbox for connection, inbox in list(self._inboxes.items()) if connection.fileno() >= 0]

    def _has_streams(self) -> bool:
        return any(inbox.conversation.is_websocket for inbox in self._open_inboxes())

    def due_times(self) -> list[int]:
        """When the bot gets more from our servers without asking."""
        times = [inbox.due_ms for inbox in self._open_inboxes() if inbox.due_ms > self._clock.now_ms]
        if self._clock.next_event_ms and self._has_streams():
            times.append(self._clock.next_event_ms)
        return times

    def deliver_events(self) -> None:
        """Have the venue send the events of streams, if they are due."""
        if 0 < self._clock.next_event_ms <= self._clock.now_ms and self._has_streams():
            self._clock.settle()

    # --- for the waits ---------------------------------------------------------------------

    def socket_at(self, descriptor: int) -> socket.socket | None:
        """The socket with this descriptor, unless it is none, or compiled code has made it."""
        connection = self._sockets.get(descriptor)
        return connection if connection is not None and connection.fileno() == descriptor else None

    def inbox_of(self, connection: socket.socket | None) -> Inbox | None:
        """None unless the connection leads to one of our servers."""
        return None if connection is None else self._inboxes.get(connection)

    def leads_to_other_program(self, connection: socket.socket) -> bool:
        """Whether what the bot reads from it takes real time."""
        return connection in self._expected_s

    def wait_for_other_programs(self, descriptors: Iterable[int]) -> None:
        """Wait in real time until another program answers on one of these, if one is expected to."""
        expected_s = {each: seconds for each in descriptors if (seconds := self._expected_s_at(each))}
        if not expected_s or really_readable(list(expected_s), max(expected_s.values())):
            return
        for descriptor in expected_s:
            connection = self.socket_at(descriptor)
            if connection is None:
                self._silent.add(descriptor)
            else:
                self._expected_s[connection] = 0

    def note_readable(self, descriptor: int) -> None:
        """The bot learns that there is something to read, so the rest of it takes no long time."""
        connection = self.socket_at(descriptor)
        if connection is None:
            self._silent.discard(descriptor)
        elif connection in self._expected_s:
            self._expect(connection, _REST_OF_RESPONSE_S)

    def _expected_s_at(self, descriptor: int) -> float:
        connection = self.socket_at(descriptor)
        if connection is not None:
            return self._expected_s.get(connection, 0)
        return _RESPONSE_S if descriptor not in self._silent and _is_socket(descriptor) else 0


def _is_remote(address: Any) -> bool:
    is_local = import_module("matchengine_inside.destinations").is_local
    return isinstance(address, tuple) and not is_local(os.fsdecode(address[0]))


def _place_of(address: Any) -> object:
    """The port, or the path of a Unix socket."""
    return address[1] if isinstance(address, tuple) else address


def _is_socket(descriptor: int) -> bool:
    try:
        return stat.S_ISSOCK(os.fstat(descriptor).st_mode)
    except OSError:
        return True  # Windows waits only for sockets, and they are no files
