"""Passes the mail that a bot sends through ``smtplib`` to the server for messages.

Rules of this file.  Neither a password nor the envelope leaves the bot's process.  A mail server on this computer is
replaced too, because it would pass the mail on.
"""

from __future__ import annotations

import re
from collections import deque
from contextlib import closing
from importlib import import_module
from typing import Any, Final

from .allowed_hosts import AllowedHosts
from .hooks import Original, after_import, wrap

#: The content type by which the server for messages recognizes a mail.
MAIL_TYPE: Final = "message/rfc822"

_READY: Final = (220, b"ready")
_OK: Final = [b"250 ok"]
#: By the command (RFC 5321).  Any other command succeeds.
_REPLIES: Final = {
    b"EHLO": [b"250-matchengine", b"250-STARTTLS", b"250-8BITMIME", b"250-SMTPUTF8", b"250 AUTH PLAIN LOGIN"],
    b"AUTH": [b"235 accepted"],
    b"DATA": [b"354 continue"],
    b"QUIT": [b"221 closing"],
}
_END_OF_LINE: Final = b"\r\n"
_END_OF_MAIL: Final = b"\r\n.\r\n"
#: SMTP doubles the dot at the start of a line.
_ADDED_DOT: Final = re.compile(rb"(?m)^\.")


def redirect_mail(message_port: int, allowed: AllowedHosts) -> None:
    """Replace every mail server that is not ``allowed``."""

    def connect(
        original: Original, client: Any, host: str = "localhost", port: int = 0, *rest: Any, **options: Any
    ) -> Any:
        name, _, port_in_host = host.partition(":")
        if allowed.opens(name, port or port_in_host or client.default_port):
            return original(client, host, port, *rest, **options)
        client.sock = _MailServer(message_port)
        client.file = client.sock
        return _READY

    def start_tls(original: Original, client: Any, *arguments: Any, **options: Any) -> Any:
        return _READY if isinstance(client.sock, _MailServer) else original(client, *arguments, **options)

    def redirect(smtplib: Any) -> None:
        wrap(smtplib.SMTP, "connect", connect)
        wrap(smtplib.SMTP, "starttls", start_tls)

    after_import("smtplib", redirect)


class _MailServer:
    """Takes the place of a client's socket, and of the file from which the client reads replies."""

    def __init__(self, message_port: int) -> None:
        self._message_port = message_port
        self._received = b""
        self._awaited_end = _END_OF_LINE
        self._replies: deque[bytes] = deque()

    def sendall(self, data: bytes) -> None:
        """Take commands, or a mail."""
        self._received += data
        while self._awaited_end in self._received:
            part, _, self._received = self._received.partition(self._awaited_end)
            self._replies += self._reply_to(part)

    def readline(self, _size: int = -1) -> bytes:
        """The next line of the replies."""
        return self._replies.popleft() + _END_OF_LINE if self._replies else b""

    def settimeout(self, _timeout_s: float | None) -> None:
        """Do nothing, because every reply is there at once."""

    def close(self) -> None:
        """Do nothing."""

    def _reply_to(self, part: bytes) -> list[bytes]:
        if self._awaited_end == _END_OF_MAIL:
            self._awaited_end = _END_OF_LINE
            self._pass_on(_ADDED_DOT.sub(b"", part))
            return _OK
        command = part.partition(b" ")[0].upper()
        if command == b"DATA":
            self._awaited_end = _END_OF_MAIL
        return _REPLIES.get(command, _OK)

    def _pass_on(self, mail: bytes) -> None:
        # Imported late, so that a bot without mail does not pay for it.
        with closing(import_module("http.client").HTTPConnection("127.0.0.1", self._message_port)) as connection:
            connection.request("POST", "/", mail, {"Content-Type": MAIL_TYPE})
            connection.getresponse().read()
