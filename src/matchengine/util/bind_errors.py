"""Tries addresses before a server binds them, explains why one cannot be bound, and how to fix it."""

import errno
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final

from matchengine.util import system
from matchengine.util.addresses import parse_address

#: As :func:`socket.getaddrinfo` returns it.
type _Place = tuple[socket.AddressFamily, socket.SocketKind, int, str, Any]

_REASONS: Final = {
    errno.EADDRINUSE: "the port is in use",
    errno.EADDRNOTAVAIL: "this machine does not have this address",
    errno.EACCES: "the port is reserved for privileged processes",
}
_FIRST_UNPRIVILEGED_PORT: Final = 1024
_EXCLUDED: Final = "the system has reserved the port, as Windows does for Hyper-V, WSL and Docker"


def bind_failure(field: str, address: str) -> str:
    """The error text for ``address`` (host:port), the value of ``field``; blocks while a name is resolved."""
    reason, number = _reason(address)
    is_elsewhere = number == errno.EADDRNOTAVAIL
    port = parse_address(address).port
    if is_elsewhere and field in ("order_entry", "metrics", "--listen"):
        option = "--" + field.removeprefix("--").replace("_", "-")
        remedy = f"give an address of this machine, such as 127.0.0.1:{port} (option {option})"
    elif is_elsewhere:
        remedy = (
            f"listen on an address of this machine, such as 0.0.0.0:{port} (option --listen), "
            "and leave the address at which others reach the node"
        )
    elif number == errno.EACCES:
        remedy = "choose another port"
    else:
        remedy = "end the process that uses it, or choose another port"
    return f"{field}: cannot bind {address}: {reason}; {remedy}"


def why_unusable(address: str) -> str:
    """The reason why ``address`` cannot be bound, or "" if it can; blocks as above."""
    with suppress(OSError), reserve({"": address}):
        return ""
    return _reason(address)[0]


def reserve(addresses: Mapping[str, str]) -> ExitStack:
    """Bind the address of each field, without listening, until the result is closed; blocks as above.

    Raises OSError with the text of :func:`bind_failure`.  Of the addresses of a name, one is enough.
    """
    with ExitStack() as reserved:
        for field, address in addresses.items():
            bound = [reserved.enter_context(each) for each in _reserved(address)]
            if not bound:
                raise OSError(bind_failure(field, address))
        return reserved.pop_all()


def _reserved(address: str) -> Iterator[socket.socket]:
    with suppress(OSError):
        for place in _places(address):
            # Only a socket without SO_REUSEADDR keeps others out while it does not listen.  But it cannot be bound
            # while connections of the node's last run are closing.
            for may_reuse in (False, True):
                with suppress(OSError):
                    yield _bound(place, may_reuse=may_reuse)
                    break


def _reason(address: str) -> tuple[str, int | None]:
    """The reason, and its error number, which is EADDRNOTAVAIL whenever the host is the cause, not the port."""
    host, port = parse_address(address)
    try:
        places = _places(address)
    except OSError as error:
        return f"the name {host!r} cannot be resolved ({error.strerror or error})", errno.EADDRNOTAVAIL
    for place in places:
        failure = _error(place)
        if failure is None:
            continue
        if failure.errno == errno.EACCES and port >= _FIRST_UNPRIVILEGED_PORT:
            return _EXCLUDED, failure.errno
        return _REASONS.get(failure.errno or 0, failure.strerror or str(failure)), failure.errno
    return "the port was in use a moment ago", errno.EADDRINUSE


def _places(address: str) -> Sequence[_Place]:
    host, port = parse_address(address)
    try:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except UnicodeError as error:
        raise OSError("no host can have this name") from error


def _error(place: _Place) -> OSError | None:
    try:
        _bound(place, may_reuse=True).close()
    except OSError as error:
        return error
    return None


def _bound(place: _Place, *, may_reuse: bool) -> socket.socket:
    family, kind, protocol, _, address = place
    with ExitStack() as unless_bound:
        made = unless_bound.enter_context(socket.socket(family, kind, protocol))
        if may_reuse:
            system.allow_rebind(made)
        made.bind(address)
        unless_bound.pop_all()
    return made
