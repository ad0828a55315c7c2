"""Keeps the status with which a peer has ended a stream, also if a write was under way.

When a write meets the end of its stream, ``grpc.aio`` replaces the call's status with "Internal error from Core",
before or after the real one arrives.  A refusal would then lose its cause, at random.  No public interface avoids that,
so this file alone knows the private one.  Without the replacement, the write raises the real status.
"""

from typing import Any


def keep_status(call: Any) -> None:
    """Let a new call with a stream of requests end with the status of its peer or its connection."""
    if (core := getattr(call, "_cython_call", None)) is not None:
        call._cython_call = _CoreCall(core)  # noqa: SLF001 - see above


class _CoreCall:
    """A proxy for gRPC's compiled call, whose methods cannot be replaced."""

    def __init__(self, core: Any) -> None:
        self._core = core

    def set_internal_error(self, _text: str) -> None:
        """Ignore the failure of a write."""

    def __getattr__(self, name: str) -> Any:
        """Delegate all other methods.  Each is looked up once, because every message needs some."""
        member = getattr(self._core, name)
        if callable(member):
            setattr(self, name, member)
        return member
