"""A FIX client for tests: it counts, remembers what it has sent, and repeats that when it is asked to.

It needs only the standard library, so it runs beside any release, and shares no mistake with the gateway.
"""

import re
import socket
import time
from contextlib import suppress

from fix_rules import Checker

BEGIN = "FIX.4.4"
#: The fields of a usual Logon.
LOGON = ((98, 0), (108, 30))
TIMEOUT_S = 30
_HEAD = re.compile(rb"8=([^\x01]+)\x019=(\d+)\x01")


def format_time(time_ns):
    seconds, milliseconds = divmod(time_ns // 10**6, 1000)
    return time.strftime(f"%Y%m%d-%H:%M:%S.{milliseconds:03}", time.gmtime(seconds))


def frame(kind, fields, begin=BEGIN):
    """The bytes of a message with just these fields."""
    body = "".join(f"{tag}={value}\x01" for tag, value in [(35, kind), *fields])
    content = f"8={begin}\x019={len(body)}\x01{body}".encode("latin-1")
    return content + _checksum(content)


def encode(kind, number, sent_at, *fields, sender="ALICE", target="X"):
    """The bytes of a message with a header, for a test that plays the client itself."""
    return frame(kind, [(49, sender), (56, target), (34, number), (52, sent_at), *fields])


def take_message(unread):
    """Remove the first message from a bytearray and return it; None if it is not complete."""
    head = _HEAD.match(unread)
    if head is None:
        return None
    end = head.end() + int(head[2])
    trailer = _checksum(unread[:end])
    if len(unread) < end + len(trailer):
        return None
    assert unread.startswith(trailer, end), f"the length or the checksum is wrong: {unread}"
    message = Message(head[1].decode("latin-1"), unread[head.end() : end - 1].decode("latin-1"))
    del unread[: end + len(trailer)]
    return message


def _checksum(content):
    return b"10=%03d\x01" % (sum(content) % 256)


class Message:
    """``fields`` has the tags and values after the type, in their order; ``values`` has the last value of each tag."""

    def __init__(self, begin, body):
        self.begin = begin
        pairs = (field.split("=", 1) for field in body.split("\x01"))
        (first, self.type), *self.fields = ((int(tag), value) for tag, value in pairs)
        assert first == 35, body
        self.values = dict(self.fields)

    def get(self, tag):
        return self.values.get(tag, "")

    def all(self, tag):
        return [value for each, value in self.fields if each == tag]


class FixClient:
    """Talks with the gateway at ``address``.  ``messages`` has all that is not of the session layer.

    Each message of FIX 4.4 is checked against its rules.  ``tls`` is an SSLContext with its certificate.
    """

    def __init__(self, address, comp_id, target="MATCHENGINE", tls=None, timeout_s=TIMEOUT_S):
        self.begin = BEGIN
        self.tls = tls
        self.address = address
        self.timeout_s = timeout_s
        self.header = [(49, comp_id), (56, target)]
        self.next_out = self.next_in = 1
        self.sent = {}
        self.messages = []
        self._checker = Checker()
        self._socket = None

    def connect(self):
        self.disconnect()
        host, _, port = self.address.rpartition(":")
        self._socket = socket.create_connection((host, int(port)), self.timeout_s)
        if self.tls is not None:
            self._socket = self.tls.wrap_socket(self._socket, server_hostname=host)
        self._unread = bytearray()
        self._asked = 0

    def log_on(self, *fields):
        """Connect and log on; the numbers go on unless a field resets them."""
        self.connect()
        if (141, "Y") in fields:
            self.next_out = self.next_in = 1
        self.send("A", *dict([*LOGON, *fields]).items())
        logon = self.next()
        assert logon is not None, "the gateway has closed the connection"
        assert logon.type == "A", logon.fields
        return self

    def hang_up(self):
        """End the connection without a word, and wait until the gateway has noticed that."""
        self._socket.shutdown(socket.SHUT_WR)
        while self._socket.recv(4096):
            pass
        self.disconnect()

    def disconnect(self):
        """End the connection without a word."""
        if self._socket is not None:
            self._socket.close()

    def send(self, kind, *fields):
        """Send a message, and remember it; a client notices only by reading that its connection is gone."""
        number, self.next_out = self.next_out, self.next_out + 1
        now = format_time(time.time_ns())
        self.sent[number] = (kind, now, fields)
        self._checker.sent(number, kind, fields)
        self._write(kind, [*self.header, (34, number), (52, now), *fields])

    def _write(self, kind, fields):
        if self._socket is not None:
            with suppress(OSError):
                self._socket.sendall(frame(kind, fields, self.begin))

    def next(self):
        """The next message in the order of the numbers; None if the connection has ended."""
        while True:
            while (message := take_message(self._unread)) is None:
                data = b""
                with suppress(ConnectionError):  # the end of one to which this client has sent after its close
                    data = self._socket.recv(65536)
                if not data:
                    return None
                self._unread += data
            number = int(message.get(34))
            if message.type == "2":
                self._repeat(int(message.get(7)), int(message.get(16)))
            if number > self.next_in and self._asked != self.next_in:
                self._asked = self.next_in
                self.send("2", (7, self.next_in), (16, 0))
            if number == self.next_in:
                assert message.begin == self.begin
                if self.begin == BEGIN:
                    self._checker.check(message)
                self.next_in = int(message.get(36)) if message.type == "4" else number + 1
                if message.type == "1":
                    self.send("0", (112, message.get(112)))
                return message
            if message.type == "A":
                return message
            assert number > self.next_in or message.get(43) == "Y", f"{number} is here again"

    def _repeat(self, first, last):
        """Send again what the other side has missed, with a gap fill for each message of the session layer."""
        now = format_time(time.time_ns())
        for number in range(first, last + 1 if last else self.next_out):
            kind, sent_at, fields = self.sent[number]
            header = [*self.header, (34, number), (43, "Y"), (52, now), (122, sent_at)]
            if kind in set("012345A"):
                self._write("4", [*header, (123, "Y"), (36, number + 1)])
            else:
                self._write(kind, [*header, *fields])

    def expect(self, count):
        """The next ``count`` messages of the application."""
        found = []
        while len(found) < count:
            message = self.next()
            assert message is not None, "the connection has ended"
            if message.type not in set("01245A"):
                self.messages.append(message)
                found.append(message)
        return found

    def reported(self, exec_type):
        """The ClOrdIDs of all ExecutionReports of a type; a report that comes again has the same ExecID."""
        found = {message.get(17): message.get(11) for message in self.messages if message.get(150) == exec_type}
        return [*found.values()]

    # --- orders ------------------------------------------------------------------------------

    def order(self, name, side, quantity, price="", *fields, symbol="ACME"):
        """A limit order, or a market order without a price; it rests until it is cancelled."""
        kind = 40 not in dict(fields)
        fields = [*fields, *([(40, 2 if price else 1)] if kind else []), *([(44, price)] if price else [])]
        fields += [] if 59 in dict(fields) else [(59, 1)]
        self.send("D", (11, name), (55, symbol), (54, side), (38, quantity), (60, format_time(time.time_ns())), *fields)

    def cancel(self, name, order, side):
        """Ask for an order to be cancelled."""
        self.send("F", (11, name), (41, order), (55, "ACME"), (54, side), (60, format_time(time.time_ns())))

    def replace(self, name, order, side, quantity, price, *fields):
        """Ask for another quantity and price."""
        now = format_time(time.time_ns())
        fields = [(40, 2), *fields] if 40 not in dict(fields) else fields
        self.send(
            "G", (11, name), (41, order), (55, "ACME"), (54, side), (38, quantity), (44, price), (60, now), *fields
        )
