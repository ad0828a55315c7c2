"""One connection to the acceptor: its first message, a Logon, decides to which client it belongs."""

from collections.abc import Collection, Iterable
from typing import Final

from matchengine.gateways.fix.codec import Decoder, Message
from matchengine.gateways.fix.fix_session import LOGON, SECOND, FixSession
from matchengine.gateways.fix.shapes import ShapeReader
from matchengine.gateways.fix.tags import Tag

#: How long a new connection may take to send its Logon.
_LOGON: Final = 10 * SECOND


class FixConnection:
    """A connection that began at ``now``, from one of ``clients``, which are CompIDs.

    When the Logon has come, ``comp_id`` has the client, and messages wait until :meth:`begin`.  A connection of an
    unknown client is closed without an answer.
    """

    def __init__(self, clients: Collection[str], now: int) -> None:
        self.session: FixSession | None = None
        self.decoder = Decoder()
        self.comp_id = ""
        #: The Logon and the messages after it, until :meth:`begin`.
        self.waiting: list[Message] = []
        self._clients = clients
        self._began = now
        self._logon_arrived = now
        self._refusal = ""

    @property
    def reason(self) -> str:
        """Why the connection has to be closed, or ``""``."""
        if self.session is None or self.session.is_connected:
            return self._refusal
        return self.session.reason or "logged out"

    def receive(self, data: bytes, now: int) -> list[Message]:
        """Take bytes; returns the messages for the application."""
        garbled = self.decoder.garbled
        messages = self.decoder.feed(data)
        if self.session is not None:
            if self.decoder.garbled > garbled:
                self.session.note_garbled(self.decoder.fault)
            return self._process(self.session, messages, now)
        self.waiting += messages
        if not self.comp_id:
            if self.waiting:
                self._logon_arrived = now
                self._meet(self.waiting[0])
            elif self.decoder.garbled:
                self._refusal = "no Logon"
        return []

    def _meet(self, logon: Message) -> None:
        comp_id = logon.get(Tag.SenderCompID)
        if logon.type != LOGON or self.decoder.garbled:
            self._refusal = "no Logon"
        elif comp_id in self._clients:
            self.comp_id = comp_id
        else:
            self._refusal = f"SenderCompID {comp_id[:40]!r} is not known"

    def begin(self, session: FixSession, now: int) -> list[Message]:
        """Log the client on; returns those of its messages that are for the application."""
        logon, *others = self.waiting
        self.waiting.clear()
        if session.is_connected:
            self._refusal = f"{session.peer_id} is logged on already"
        elif session.log_on(logon, now, waited=now - self._logon_arrived):
            self.session = session
            self.decoder.read = ShapeReader(session.dictionary).read
            return self._process(session, others, now)
        else:
            self._refusal = f"{session.peer_id}: {session.reason}"
        return []

    def _process(self, session: FixSession, messages: Iterable[Message], now: int) -> list[Message]:
        found: list[Message] = []
        for message in messages:
            if self._refusal or not session.is_connected:
                break
            found += session.receive(message, now)
        return found

    def end(self, reason: str, now: int) -> None:
        """Log the client out, or close the connection if it has not logged on."""
        if self.session is None:
            self._refusal = reason
        else:
            self.session.log_out(reason, now)

    def tick(self, now: int, *, is_reading: bool = True) -> None:
        """See :meth:`matchengine.gateways.fix.fix_session.FixSession.tick`."""
        if self.session is not None:
            self.session.tick(now, is_reading=is_reading)
        elif not self.comp_id and now - self._began >= _LOGON:
            self._refusal = "no Logon"
