"""Which connections for order entry are given up: those without a session, and those whose client does not read."""

from __future__ import annotations

from typing import Final

from matchengine.replication.ingress.order_connection import OrderConnection
from matchengine.replication.ingress.request_errors import IdleConnectionError

#: Time without an open session, in seconds.
MAX_IDLE_S: Final = 10.0
#: Time in which a client that has bytes to read must read some, in seconds.
MAX_STUCK_S: Final = 10.0
#: Time in which a client must close a connection that the node has ended, in seconds.
MAX_FAREWELL_S: Final = 2.0


class ConnectionWatch:
    """Looks at one connection again and again; it was made at ``now_s``, by a clock that is never set."""

    def __init__(self, connection: OrderConnection, now_s: float) -> None:
        self._connection = connection
        self._unsent_bytes = 0
        self._read_at_s = now_s
        self._used_at_s = now_s
        self._ended_at_s: float | None = None

    def look(self, now_s: float, unsent_bytes: int, *, has_open_session: bool) -> str:
        """Why the connection must be dropped at once, or ``""``; ``unsent_bytes`` wait for the client to read."""
        if not unsent_bytes or unsent_bytes != self._unsent_bytes:
            self._unsent_bytes, self._read_at_s = unsent_bytes, now_s
        if now_s - self._read_at_s >= MAX_STUCK_S:
            return f"its client has read nothing for {MAX_STUCK_S:g} s, and {unsent_bytes} bytes wait for it"
        if self._connection.is_over:
            if self._ended_at_s is None:
                self._ended_at_s = now_s
            is_late = now_s - self._ended_at_s >= MAX_FAREWELL_S
            return f"its client has not closed it within {MAX_FAREWELL_S:g} s of its end" if is_late else ""
        if has_open_session:
            self._used_at_s = now_s
        elif now_s - self._used_at_s >= MAX_IDLE_S:
            self._connection.fail(IdleConnectionError(f"no session was open for {MAX_IDLE_S:g} s"))
        return ""
