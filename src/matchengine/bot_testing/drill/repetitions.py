"""Whether a bot has repeated an order whose response was lost or late, or has counted on it.  No IO, no clock.

Rules of this file.  An equal order that is sent before the bot was told the outcome is a repetition, unless the bot
sends such orders at that pace anyway and keeps track of them.  Once the bot was told, the order is a suspicion at most,
unless its client id or the position proves that the bot took it for the first one.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from math import isclose
from typing import Final, NamedTuple

from matchengine.bot_testing.drill.evidence import Evidence
from matchengine.bot_testing.drill.record import (
    DrillRecord,
    Placement,
    doubt_s,
    order_text,
    position_side_of,
    signed_quantity,
)
from matchengine.bot_testing.drill.report import BotMistake, BotSuspicion
from matchengine.bot_testing.drill.verdicts import MistakeKind
from matchengine.bot_testing.embedded.faults.traffic import UNDER_WAY_S, BotRequest, number_in

_REMEDY: Final = "after a lost answer, query the order by its client id before you send another; a fill frees the id"
_SIZES: Final = ("quantity", "quoteOrderQty")
#: Sizes this close are equal, because a retry may compute its size again from a new price.
_SIZE_TOLERANCE: Final = 0.05
#: Times this close are equal, as a share and in seconds, because timers and networks jitter.
_JITTER: Final = 0.1

type _Likeness = Callable[[BotRequest, BotRequest], bool]


class _Pace(NamedTuple):
    """The time to a second order from the request for the first, and from the response or its loss."""

    interval_s: float
    pause_s: float

    @classmethod
    def between(cls, first: BotRequest, second: BotRequest) -> _Pace:
        return cls(second.arrived_s - first.arrived_s, second.arrived_s - (first.lost_s or first.answered_s))

    def keeps(self, usual: _Pace) -> bool:
        """Whether a bot that pauses after each response, or one that follows a timer, has stayed at its pace."""
        # An order that follows the loss at once is on the timer only by chance.
        is_at_once = 0 <= self.pause_s < _JITTER
        is_timed = _is_close(self.interval_s, usual.interval_s) and not is_at_once
        return is_timed or _is_close(self.pause_s, usual.pause_s)


def _is_close(one_s: float, other_s: float) -> bool:
    return isclose(one_s, other_s, rel_tol=_JITTER, abs_tol=_JITTER)


def _has_same_id(first: BotRequest, second: BotRequest) -> bool:
    return not {*first.client_ids}.isdisjoint(second.client_ids)


def _has_same_size(first: BotRequest, second: BotRequest) -> bool:
    sizes = ((number_in(first.terms.get(name, "")), number_in(second.terms.get(name, ""))) for name in _SIZES)
    return all(isclose(one, other, rel_tol=_SIZE_TOLERANCE) for one, other in sizes)


def _is_similar(first: BotRequest, second: BotRequest) -> bool:
    has_same_type = first.terms.get("type") == second.terms.get("type")
    return has_same_type and first.is_immediate == second.is_immediate and first.only_reduces == second.only_reduces


def _is_equal(first: BotRequest, second: BotRequest) -> bool:
    """The price of an immediate order only bounds it, but that of a resting order may be the next step of a ladder."""
    prices = [] if first.is_immediate else [name for name in first.terms if name.lower().endswith("price")]
    has_same_prices = all(first.terms[name] == second.terms.get(name) for name in prices)
    return _is_similar(first, second) and _has_same_size(first, second) and has_same_prices


def _is_in_doubt(request: BotRequest) -> bool:
    return bool(doubt_s(request)) or request.answered_s > request.arrived_s + UNDER_WAY_S


def repetitions(record: DrillRecord, placements: Sequence[Placement], evidence: Evidence) -> Iterator[BotMistake]:
    """At most one mistake or suspicion for each order whose response was lost or late."""
    by_position = defaultdict[object, list[Placement]](list)
    for each in placements:
        if each.request.arrived_s < record.ending.stopped_s:
            by_position[each.request.market, each.request.position_side].append(each)
    for in_one_market in by_position.values():
        yield from _MarketPlacements(record, in_one_market, evidence).findings()


class _MarketPlacements:
    """The bot's ``placements`` in one instrument, and in hedge mode for one of its two positions."""

    def __init__(self, record: DrillRecord, placements: Sequence[Placement], evidence: Evidence) -> None:
        self._record = record
        self._placements = placements
        self._evidence = evidence

    def findings(self) -> Iterator[BotMistake]:
        for place, first in enumerate(self._placements):
            if _is_in_doubt(first.request) and (finding := self._repetition(place) or self._assumption(place)):
                yield finding

    def _told_s(self, first: Placement) -> float:
        """From when on another order is safe."""
        request = first.request
        if not first.orders:
            # A resting order that arrives late can still be found and cancelled, but an immediate one cannot.
            return self._evidence.absent_s(request, request.window_end_s if request.is_immediate else request.arrived_s)
        return self._evidence.placed_s(first)

    def _repetition(self, place: int) -> BotMistake | None:
        first = self._placements[place]
        second = self._follower(place, _has_same_id)
        if second and first.traded and not self._reuses_ids():
            return self._finding(BotMistake, first, second)
        told_s = self._told_s(first)
        if second := self._follower(place, _is_equal):
            if second.request.arrived_s >= told_s:
                return self._repetition_despite_news(first, second)
            is_meant = _was_under_way(first, second) or self._is_due(first, second)
            return None if is_meant else self._finding(BotMistake, first, second)
        second = self._follower(place, _is_similar)
        if not second or second.request.arrived_s >= told_s or _was_under_way(first, second):
            return None
        if any(self._usual_paces(_is_similar)):
            return None
        return self._finding(BotSuspicion, first, second, "the two have different terms")

    def _is_due(self, first: Placement, second: Placement) -> bool:
        """A retry can come at the usual pace by chance, but a bot that retries blindly looks up no lost order."""
        pace = _Pace.between(first.request, second.request)
        if not any(map(pace.keeps, self._usual_paces(_is_equal))):
            return False
        if (
            not first.orders
            and self._evidence.absent_s(first.request, first.request.arrived_s) <= second.request.arrived_s
        ):
            return True
        lost = (each for each in self._placements if doubt_s(each.request))
        has_looked_up = any(self._evidence.looked_up_s(each) < self._record.ending.stopped_s for each in lost)
        return has_looked_up or not doubt_s(first.request)

    def _repetition_despite_news(self, first: Placement, second: Placement) -> BotMistake | None:
        """An event or a routine read has shown the first order, but the bot may not have looked at it."""
        has_effect = first.traded or any(not each.is_immediate for each in first.orders)
        has_asked = self._evidence.queried_s(first.request, first.orders) <= second.request.arrived_s
        if not has_effect or has_asked:
            return None
        pace = _Pace.between(first.request, second.request)
        if any(pace.keeps(each) or pace.pause_s > each.pause_s for each in self._usual_paces(_is_equal)):
            return None
        if self._closes_twice(first, second):
            return self._finding(BotMistake, first, second)
        return self._finding(BotSuspicion, first, second, "the bot was sent the order or its balances in between")

    def _closes_twice(self, first: Placement, second: Placement) -> bool:
        """Whether the first order has closed a position, which the second has closed again."""
        order = first.orders[0]
        earlier = (each for each in self._record.journal.fills if each.sequence < order.first.sequence)
        in_market = (each for each in earlier if each.symbol == order.first.symbol)
        fills = (each for each in in_market if position_side_of(each) == order.position_side)
        position = sum(map(signed_quantity, fills), Decimal())
        to_close = position if first.request.side == "SELL" else -position
        return first.traded / 2 < to_close < first.traded + second.traded / 2

    def _assumption(self, place: int) -> BotMistake | None:
        """An immediate order that was not executed, and whose effect the bot's next order was meant to undo."""
        first = self._placements[place]
        lost = first.request
        following = next(self._evidence.orders_after(lost), None)
        if first.orders or not lost.is_immediate or not following:
            return None
        if following.only_reduces:  # it does no harm if there is no position
            return None
        is_blind = doubt_s(lost) <= following.arrived_s < min(self._told_s(first), self._record.ending.stopped_s)
        undoes_it = following.side != lost.side and _has_same_size(lost, following)
        if not (is_blind and undoes_it):
            return None
        return BotMistake(
            MistakeKind.ASSUMED_EXECUTED,
            f"an order in {lost.terms.get('symbol')} was not executed, and before the bot could know that, it sent one "
            "of the same size on the other side",
            "a timeout leaves the outcome unknown; query the order by its client id before you count on it",
            [*following.order_ids],
            [lost, following],
            self._record.fault_before(doubt_s(lost)),
        )

    def _follower(self, place: int, is_like: _Likeness) -> Placement | None:
        """The next order that is like the one at ``place`` and adds to it."""
        first = self._placements[place]
        request = first.request
        for second in self._placements[place + 1 :]:
            if not second.orders:
                continue
            is_answered = not doubt_s(request) and request.answered_s <= second.request.arrived_s
            if (is_answered and _is_in_doubt(request)) or _has_ended_unfilled(first, second):
                return None
            if second.request.side == request.side:
                if is_like(request, second.request):
                    return second
            elif second.traded and second.request.arrived_s >= request.lost_s:
                return None  # the bot has taken the first order for done, and begins a new round
        return None

    def _usual_paces(self, is_like: _Likeness) -> Iterator[_Pace]:
        """Of each time that the bot has added such an order to one whose response had come."""
        for place, first in enumerate(self._placements):
            if not _is_in_doubt(first.request) and (second := self._follower(place, is_like)):
                yield _Pace.between(first.request, second.request)

    def _reuses_ids(self) -> bool:
        """Whether the bot gives a new order the client id of one whose response had come."""
        answered = set[str]()
        for request, orders in self._placements:
            if orders and not answered.isdisjoint(request.client_ids):
                return True
            if not _is_in_doubt(request):
                answered.update(request.client_ids)
        return False

    def _finding(self, kind: type[BotMistake], first: Placement, second: Placement, doubt: str = "") -> BotMistake:
        which = "another" if second.request.client_ids else "no"
        if _has_same_id(first.request, second.request):
            which = "the same"
        second_text = order_text(second.orders[0].last)
        if first.orders:
            first_text = order_text(first.orders[0].last)
            verb = "executed" if first.traded and second.traded else "placed"
            again = "again" if first_text == second_text else f"then {second_text}"
            text = f"{first_text} was {verb} as order {first.order_ids[0]}, and {again}"
        else:
            text = f"the bot could not know that a request would never be executed, and has sent {second_text}"
        text += f" as order {second.order_ids[0]} with {which} client id"
        return kind(
            MistakeKind.SENT_TWICE,
            f"{text}; this may be intended, because {doubt}" if doubt else text,
            _REMEDY,
            first.order_ids + second.order_ids,
            [first.request, second.request],
            self._record.fault_before(first.request.lost_s or first.request.arrived_s),
        )


def _has_ended_unfilled(first: Placement, second: Placement) -> bool:
    """Whether a resting order was out of the way before another one came."""
    sequence = second.orders[0].first.sequence
    has_ended = all(not each.is_open and each.last.sequence < sequence for each in first.orders)
    return bool(first.orders) and has_ended and not first.traded and not first.request.is_immediate


def _was_under_way(first: Placement, second: Placement) -> bool:
    """Whether two orders were sent together, so that neither is a retry of the other."""
    is_soon = second.request.arrived_s < first.request.arrived_s + UNDER_WAY_S
    is_after_loss = 0 < doubt_s(first.request) <= second.request.arrived_s
    return is_soon and not is_after_loss and not _has_same_id(first.request, second.request)
