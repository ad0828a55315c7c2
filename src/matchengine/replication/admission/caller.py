"""Context variables that identify the current caller, so that the code serving a call need not pass it along."""

from contextvars import ContextVar
from typing import Final

from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.auth.identity import session_name

#: The identity in the caller's certificate, as in ``trader alice``; ``""`` without certificates.
CALLER: Final[ContextVar[str]] = ContextVar("caller", default="")

#: The key for the call's quotas: the identity in the certificate, or the connection if there is no certificate.  It is
#: ``""`` where no quota applies, as for the node's own work.  A forwarded command has the key of its original client.
CLIENT: Final[ContextVar[str]] = ContextVar("client", default="")

#: The memory account for the caller's requests, shared by all of its calls.  None for calls without limits.
REQUEST_MEMORY: Final[ContextVar[RequestMemory | None]] = ContextVar("request_memory", default=None)


def caller_identity() -> str:
    """Return the role and name in the certificate of a handler's caller, as in ``"guest shop"``; ``""`` without TLS."""
    return CALLER.get()


def share_holder() -> str:
    """Whose share of the memory for request ids the call uses: its identity, or its connection without TLS."""
    return CALLER.get() or CLIENT.get()


def client_name(given: str) -> str:
    """The full session name, built from the caller's identity and the name that the caller supplied."""
    return session_name(CALLER.get(), given)
