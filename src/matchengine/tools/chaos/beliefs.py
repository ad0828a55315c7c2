"""What the bots have asked of gateways, what gateways have told them, and the books that they keep from it.

Rules of this file.  It does no IO and reads no clock.  Times are milliseconds since 1970, by the machine's clock,
which no fault shifts.
"""

from collections import deque
from collections.abc import Iterable
from decimal import Decimal
from enum import Enum, StrEnum, auto
from random import Random
from typing import Final

import msgspec

#: Books that a bot keeps side by side.
_MAX_BOOKS: Final = 6
#: Events that a bot keeps for the snapshots that are on their way.
_BUFFERED_EVENTS: Final = 50

#: Prices and quantities, as a gateway writes them.
type PriceLevels = list[tuple[Decimal, Decimal]]
#: The same for a whole side of a book.
type BookSide = frozenset[tuple[Decimal, Decimal]]


class OrderUpdate(msgspec.Struct, frozen=True, gc=False):
    """The state of an order.  No bot amends its orders, so no state occurs twice."""

    order_id: int
    filled: Decimal
    is_open: bool


class BalanceUpdate(msgspec.Struct, frozen=True, gc=False):
    """The state of a balance."""

    asset: str
    free: Decimal
    locked: Decimal


type AccountUpdate = OrderUpdate | BalanceUpdate


class StreamKind(StrEnum):
    """What a stream is about."""

    DEPTH = "depth stream"
    USER_DATA = "user data stream"
    FIX = "FIX session"


class HeardStream(msgspec.Struct):
    """One connection, from the confirmation of its subscription until its bot was told that it has ended.

    ``heard_ms`` has the arrival of each event.  The events are the ``updates``, or for a depth stream their last
    ``update_ids``.
    """

    kind: StreamKind
    account: int
    opened_ms: int
    ended_ms: int = 0
    heard_ms: list[int] = []
    updates: list[AccountUpdate] = []
    update_ids: list[int] = []

    def __str__(self) -> str:
        return f"the {self.kind} of account {self.account}"


class SentRequest(msgspec.Struct, frozen=True):
    """A new order or a cancel, for the order with ``client_id``; its window ends at ``deadline_ms``."""

    client_id: str
    is_cancel: bool
    sent_ms: int
    deadline_ms: int


class Confirmation(msgspec.Struct, frozen=True, order=True):
    """What a web gateway's response to a new order says."""

    client_id: str
    order_id: int
    status: str
    filled: str


class Cause(Enum):
    """Why a gateway says that it has refused a request, in any protocol."""

    LATE = auto()
    #: Of the rate of an account's orders, or of the number of its open orders.
    STRICT_LIMIT = auto()
    NOT_OPEN = auto()
    NO_SUCH_ORDER = auto()
    NO_FUNDS = auto()
    WOULD_TRADE = auto()
    OTHER = auto()


class Rejection(msgspec.Struct, frozen=True):
    """The refusal of an order or of its cancel, in the words ``text`` of a gateway that ``is_strict`` or not."""

    client_id: str
    cause: Cause
    text: str
    is_cancel: bool = False
    is_strict: bool = False


class ConnectionDeath(msgspec.Struct, frozen=True):
    """The connections of an account's gateway died at ``died_ms``, and it had no other fault until ``watched_ms``."""

    account: int
    died_ms: int
    watched_ms: int


class BookBelief(msgspec.Struct, frozen=True):
    """The book that the bot of an account had at an update id."""

    account: int
    update_id: int
    bids: BookSide
    asks: BookSide


class Beliefs(msgspec.Struct):
    """The notes of all bots.

    ``accepted`` has the client ids of the orders that were confirmed.  ``denied`` has the answer for each order that
    was refused, or was said not to exist after its window.  ``rebuilt_books`` counts the snapshots to which a bot has
    applied an event; each such book is among the ``books``, after every event.  ``missed_cancels`` are the cancels that
    found no open order, each with the time of that response.  They followed a report of their order, or followed the
    order on one connection to a strict gateway.  All orders are valid and have funds, except those with ``flaws``.

    ``resent`` counts the outcomes that web gateways gave for orders that were sent again.  Some of these orders had
    been confirmed before the gateway's start, or before the listing of another instrument.
    """

    streams: list[HeardStream] = []
    requests: list[SentRequest] = []
    accepted: set[str] = set()
    denied: dict[str, str] = {}
    books: set[BookBelief] = set()
    rebuilt_books: int = 0
    missed_cancels: dict[str, int] = {}
    deaths: list[ConnectionDeath] = []
    confirmations: set[Confirmation] = set()
    rejections: list[Rejection] = []
    flaws: dict[str, Cause] = {}
    resent: int = 0
    resent_after_start: int = 0
    resent_after_listing: int = 0


# --- Binance's procedure -------------------------------------------------------------------


class DepthSnapshot(msgspec.Struct, frozen=True):
    """The response to ``depth``."""

    update_id: int = msgspec.field(name="lastUpdateId")
    bids: PriceLevels
    asks: PriceLevels


class DepthEvent(msgspec.Struct, frozen=True):
    """An event of the depth stream."""

    first_id: int = msgspec.field(name="U")
    last_id: int = msgspec.field(name="u")
    bids: PriceLevels = msgspec.field(name="b")
    asks: PriceLevels = msgspec.field(name="a")


class _KeptBook:
    def __init__(self, snapshot: DepthSnapshot) -> None:
        self.update_id = snapshot.update_id
        self.bids = dict(snapshot.bids)
        self.asks = dict(snapshot.asks)
        self.is_rebuilt = False

    def apply(self, event: DepthEvent) -> None:
        self.update_id = event.last_id
        self.is_rebuilt = True
        _change_levels(self.bids, event.bids)
        _change_levels(self.asks, event.asks)


def _change_levels(side: dict[Decimal, Decimal], changes: PriceLevels) -> None:
    for price, quantity in changes:
        if quantity:
            side[price] = quantity
        else:
            side.pop(price, None)


class BookKeeper:
    """Keeps books from snapshots and the events of one connection, and notes each of their states in ``beliefs``.

    Every snapshot begins another book.  It replaces one that ``chance`` selects, so that some books grow old.
    """

    def __init__(self, account: int, beliefs: Beliefs, chance: Random) -> None:
        self._account = account
        self._beliefs = beliefs
        self._chance = chance
        self._books: list[_KeptBook] = []
        self._events = deque[DepthEvent](maxlen=_BUFFERED_EVENTS)

    def take_snapshot(self, snapshot: DepthSnapshot) -> None:
        """Begin a book, and apply the buffered events to it."""
        if len(self._books) == _MAX_BOOKS:
            self._books.remove(self._chance.choice(self._books))
        book = _KeptBook(snapshot)
        self._books.append(book)
        self._note(book)
        self._follow(book, self._events)

    def take_event(self, event: DepthEvent) -> None:
        """Apply an event to all books."""
        self._events.append(event)
        for book in [*self._books]:
            self._follow(book, [event])

    def _follow(self, book: _KeptBook, events: Iterable[DepthEvent]) -> None:
        for event in events:
            if event.first_id > book.update_id + 1:
                self._books.remove(book)  # the gap tells the bot to begin again
                return
            if event.last_id > book.update_id:
                self._beliefs.rebuilt_books += not book.is_rebuilt
                book.apply(event)
                self._note(book)

    def _note(self, book: _KeptBook) -> None:
        bids = frozenset(book.bids.items())
        asks = frozenset(book.asks.items())
        self._beliefs.books.add(BookBelief(self._account, book.update_id, bids, asks))
