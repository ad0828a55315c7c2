"""Counts the requests of the trading page apart from those of programs, so that watching a bot costs the bot nothing.

Rules of this file.  A page is a client of its own: that of its key, or else that of all pages at its address.  An API
key is no secret, so a request counts for a key only with a signature.  A page uses none of Binance's weight, and no ban
meets it.  Any program can pass for a page, so a page has a fixed limit.
"""

from collections.abc import Callable
from typing import Final

from matchengine.gateways.web.server.limits import MINUTE_S, IntervalCounts, too_many
from matchengine.gateways.web.server.signatures import ApiKey, has_signed

#: Marks a request of the page.  A browser sets no header on a WebSocket, so those are below ``PAGE_PATH`` instead.
PAGE_HEADER: Final = "X-Matchengine-Page"
PAGE_PATH: Final = "/page"
#: After a login, that header has the signature of this text.  It lacks a timestamp, so it cannot pass for a request.
_SIGNED_TEXT: Final = "page"
#: Requests in a minute.  A page sends about 180 with a key, and 40 to 60 without one.
_OF_KEY: Final = 600
_OF_ADDRESS: Final = 6000
_PAGE_OF: Final = "the page of "
_PAGES_AT: Final = "the pages without a key at "


def page_client(address: str, key: ApiKey | None = None, header: str = "") -> str:
    """The name under which a page counts for the limits, by the key that it names and the value of its header."""
    if key and has_signed(key, _SIGNED_TEXT, header):
        return _PAGE_OF + key.owner
    return _PAGES_AT + address


def is_page(client: str) -> bool:
    """Whether this is such a name."""
    return client.startswith((_PAGE_OF, _PAGES_AT))


def signed_client(client: str, key: ApiKey) -> str:
    """The name under which ``client`` counts once it has signed with a key: the key's page, or the key's bot."""
    return _PAGE_OF + key.owner if is_page(client) else key.owner


class PageRequests:
    """Holds each page to its number of requests in a minute of the ``clock``."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._counts = IntervalCounts(MINUTE_S, clock)

    def count(self, client: str) -> None:
        """Count a request; raises ApiError -1003 instead if it is beyond the limit."""
        limit = _OF_KEY if client.startswith(_PAGE_OF) else _OF_ADDRESS
        counts = self._counts.present()
        if counts[client] >= limit:
            text = f"Too many requests; current limit is {limit} a minute for {client}."
            raise too_many(-1003, text, self._counts.left_ms())
        counts[client] += 1
