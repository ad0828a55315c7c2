"""What a client of the gateway does with its connection."""

from __future__ import annotations

from typing import Protocol


class ClientLink(Protocol):
    """Carries messages to the client, and reports how many it has read."""

    @property
    def is_open(self) -> bool:
        """Whether neither side has ended the connection."""
        ...

    def write(self, data: bytes) -> None:
        """Send bytes; a client that does not read them is disconnected."""
        ...

    @property
    def is_behind(self) -> bool:
        """Whether the client has so much to read that it should get no more reports."""
        ...

    async def until_read(self) -> None:
        """Return when the client has read most of what was sent."""
        ...

    def read_on(self) -> None:
        """Read again, if that was paused."""
        ...

    def close(self) -> None:
        """End the connection when everything is sent, or soon if the client does not read."""
        ...

    def abort(self) -> None:
        """End the connection at once."""
        ...
