"""Whom a call is for: known to everything that serves it, without being passed on."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.auth.identity import session_name

#: The identity in the caller's certificate, as in ``trader alice``; ``""`` without certificates.
CALLER: Final[ContextVar[str]] = ContextVar("caller", default="")

#: Whose limits a call counts against: the identity in the certificate, or the connection if there is none; ``""`` for
#: what the node does by itself, and for other nodes.
CLIENT: Final[ContextVar[str]] = ContextVar("client", default="")

#: What the requests of the caller take, over all of its calls.  None for calls without limits.
REQUEST_MEMORY: Final[ContextVar[RequestMemory | None]] = ContextVar("request_memory", default=None)


def caller_identity() -> str:
    """Return the role and name in the certificate of a handler's caller, as in ``"guest shop"``; ``""`` without TLS."""
    return CALLER.get()


def client_name(given: str) -> str:
    """The name of the caller's session, for which it gives a name."""
    return session_name(CALLER.get(), given)
