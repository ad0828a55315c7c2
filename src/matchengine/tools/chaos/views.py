"""The model for the linearizability checker that judges what the subscribers of feeds have seen as well.

A subscriber sees each trade of an instrument and each report of an account once and in order.  So a command fits only
where its trades and reports are the next ones in every feed.  This also tells what became of calls without an answer,
and what an auction did.
"""

import msgspec

from matchengine.exchange.types import ExecType, Side
from matchengine.tools.chaos.call_history import (
    CallArguments,
    CallResult,
    Follow,
    MissingEvent,
    PriceQueue,
    SeenReport,
)
from matchengine.tools.chaos.model import Act, Book, BookModel

#: Price and quantity.
type Trade = tuple[int, int]
#: Price, quantity and number of orders of each price level of a side, best price first.
type PriceLadder = tuple[tuple[int, int, int], ...]

_REJECTIONS = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)


class FeedView(msgspec.Struct, frozen=True):
    """What subscribers have seen of an instrument.

    ``reports`` are those of each account, and ``trades`` and ``queues`` are None if the instrument had no subscriber.
    ``queues`` are the last orders to buy and to sell in the book by order.  If the feeds ``may_go_on``, only what has
    arrived is compared.  ``levels`` are both sides of the last book by price.
    """

    reports: dict[int, tuple[SeenReport, ...]] = {}
    trades: tuple[Trade, ...] | None = None
    queues: tuple[PriceQueue, PriceQueue] | None = None
    may_go_on: bool = False
    levels: tuple[PriceLadder, PriceLadder] | None = None

    def misfit_of_levels(self) -> str:
        """How the book by price differs from the book by order; ``""`` if it does not, or one was not followed."""
        if self.queues is None or self.levels is None:
            return ""
        right = tuple(map(_ladder_of, self.queues))
        return "" if self.levels == right else f"the book by price is {self.levels}, it should be {right}"


def _ladder_of(queue: PriceQueue) -> PriceLadder:
    quantities: dict[int, list[int]] = {}
    for price, quantity in queue:
        quantities.setdefault(price, []).append(quantity)
    return tuple((price, sum(shown), len(shown)) for price, shown in quantities.items())


class FollowedBook(msgspec.Struct, frozen=True, gc=False):
    """The state of an instrument, and how much of each feed has come about."""

    book: Book
    seen: tuple[int, ...]


class FollowedModel:
    """See :class:`matchengine.testing.linearizability.Model`; a call that does not fit a view changes nothing."""

    def __init__(self, view: FeedView) -> None:
        self._books = BookModel()
        self._accounts = tuple(view.reports)
        self._feeds: tuple[tuple[SeenReport, ...] | tuple[Trade, ...], ...] = tuple(view.reports.values())
        self._has_trades = view.trades is not None
        if view.trades is not None:
            self._feeds += (view.trades,)
        self._has_queues = view.queues is not None
        self._may_go_on = view.may_go_on

    def initial(self) -> FollowedBook:
        """An empty book, of which nothing was seen."""
        return FollowedBook(self._books.initial(), (0,) * len(self._feeds))

    def step(self, state: FollowedBook, call: CallArguments) -> tuple[FollowedBook, CallResult]:
        """As that of the book; the result is a MissingEvent if the feeds do not have what the call makes."""
        if isinstance(call, Follow):
            return state, self._end(state)
        if not isinstance(call, Act):
            return state, self._books.step(state.book, call)[1]
        change = self._books.change(state.book, call)
        seen = list(state.seen)
        for number, events in enumerate(self._events(change.reports)):
            for event in events:
                following = self._feeds[number][seen[number] : seen[number] + 1]
                if following != (event,) and (following or not self._may_go_on):
                    return state, MissingEvent(self._name(number), event)
                seen[number] += 1
        return FollowedBook(change.after, tuple(seen)), change.result

    def agrees(self, right: CallResult, seen: CallResult) -> bool:
        """Whether both are equal."""
        return right == seen

    def _events(self, reports: tuple[SeenReport, ...]) -> list[list[SeenReport] | list[Trade]]:
        """What each feed gets of the reports."""
        reported = [report for report in reports if report.exec_type not in _REJECTIONS]
        events: list[list[SeenReport] | list[Trade]] = [
            [report for report in reported if report.account == account] for account in self._accounts
        ]
        if self._has_trades:
            fills = [report for report in reported if report.exec_type == ExecType.TRADE]
            # Both sides have a report.
            events.append([(fill.last_px, fill.last_qty) for fill in fills[::2]])
        return events

    def _end(self, state: FollowedBook) -> CallResult:
        """The book by order, if nothing is left in the feeds."""
        for number, (feed, seen) in enumerate(zip(self._feeds, state.seen, strict=True)):
            if seen < len(feed):
                return MissingEvent(self._name(number), feed[seen], is_end=True)
        return self._queues(state.book) if self._has_queues else None

    def _queues(self, book: Book) -> tuple[PriceQueue, PriceQueue]:
        buy, sell = (
            tuple((order.price, order.shown) for order in book.orders if order.side == side and order.is_displayed)
            for side in Side
        )
        return buy, sell

    def _name(self, feed: int) -> str:
        return f"reports of {self._accounts[feed]}" if feed < len(self._accounts) else "trades"
