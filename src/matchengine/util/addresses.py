"""The host and the port of an address such as ``node1:7001`` or ``[::1]:7001``."""

from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit


class Address(NamedTuple):
    """An address as sockets take it.  ``str`` gives host:port, with an IPv6 address in brackets."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """The host, in lower case, and the port, which may be 0; raises ValueError for other forms, as ``unix:/a``."""
    with suppress(ValueError):
        parts = urlsplit(f"//{text}")
        has_other_parts = parts.netloc != text or parts.username is not None
        if parts.hostname and parts.port is not None and not has_other_parts:
            return Address(parts.hostname, parts.port)
    raise ValueError(f"{text!r} is not of the form host:port, with a port from 1 to 65535")
