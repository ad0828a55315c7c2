"""The index of a contract: the value that the venue knows, at which it keeps the mark pinned.

Rules of this file.  Only a flow or a control moves the index, whatever users have traded.  The exchange has one
pin, which the venue shares with its operators.  A mark that the venue has not sent is an operator's, and stays until it
is released; the index moves on meanwhile.  Each of the venue's marks names the one that it replaces, because an
operator's pin can arrive between the venue's read and its command.
"""

import re
from collections.abc import Callable, Sequence
from enum import Enum, auto
from itertools import pairwise
from pathlib import Path
from typing import Final

from matchengine.errors import RefusedError
from matchengine.exchange.decimals import marks_per_tick
from matchengine.exchange.instruments import Instrument
from matchengine.up.flows.bookmarks import read_bookmark, write_bookmark
from matchengine.up.flows.mark_path import MarkPath
from matchengine.up.flows.market_access import ContractRisks, MarketAccess, MarkMove

#: The two texts of a bookmark.  While the mark follows the index, the exchange stores the price, so a bookmark that a
#: power failure has left behind cannot freeze the mark.
_FOLLOWED: Final = "followed"
_OVERRIDDEN: Final = re.compile(r"overridden ([0-9]+)")


type OnMarks = Callable[[Instrument, Sequence[int]], None]


class Pin(Enum):
    """Who has pinned the mark."""

    #: The contract has no mark, or a released one.
    NOBODY = auto()
    #: The mark follows the index.
    VENUE = auto()
    #: The mark stays until it is released.
    OPERATOR = auto()


class ContractIndex:
    """Prices are ticks.  The file ``bookmark`` tells the next start whose pin it finds.

    A move with a ``mark_path`` takes its marks from there; without one, the mark is the price.  ``on_marks`` gets what
    the mark's candles show of each move.
    """

    def __init__(self, bookmark: Path, on_marks: OnMarks | None = None) -> None:
        #: 0 while the venue knows no value.
        self.price = 0
        #: The mark that goes with the price, counted in its last decimal.
        self.mark = 0
        self.pin = Pin.NOBODY
        self._on_marks = on_marks
        self._bookmark = bookmark
        #: None until the bookmark is read.
        self._saved: str | None = None
        #: Those that the exchange may show: the last one seen there, and all that were sent since.
        self._own_marks: set[int] = set()
        #: The mark that was last seen at the exchange or sent there.
        self._pinned_mark = 0

    async def read(self, access: MarketAccess, contract: Instrument) -> int:
        """Find out whether an operator has pinned the mark; returns the index."""
        self.observe(contract, await access.pinned_mark(contract))
        return self.price

    def resume_at(self, price: int) -> None:
        """Take a price without moving the mark, which an earlier run has taken from a file."""
        self.price = price

    async def move(
        self, access: MarketAccess, contract: Instrument, path: Sequence[int], mark_path: MarkPath | None = None
    ) -> None:
        """Take each price of ``path`` in turn, and let the mark follow.  RefusedError above the highest mark."""
        await self.read(access, contract)
        before = self.price, self.mark
        if moves := self.moves_for(contract, path, mark_path):
            try:
                await access.set_marks(contract, moves)
            except RefusedError:
                self.price, self.mark = before
                raise
            await self.read(access, contract)

    def override(self) -> None:
        """Note that an operator has pinned the mark, perhaps at the index itself."""
        self._own_marks.clear()
        self.pin = Pin.OPERATOR
        self._save()

    async def release(self, access: MarketAccess, contract: Instrument) -> None:
        """End an operator's pin.  The mark goes straight to the index, or without one stays where it is."""
        self.observe(contract, 0)
        self._own_marks.add(self.mark)
        await access.set_marks(contract, [MarkMove(replaced=0, mark=self.mark)])

    def observe(self, contract: Instrument, pinned_mark: int) -> None:
        """Note the mark that is pinned at the exchange, or 0."""
        if self._saved is None:
            self._resume(contract, pinned_mark)
        self._pinned_mark = pinned_mark
        if not pinned_mark:
            self.pin = Pin.NOBODY
        else:
            self.pin = Pin.VENUE if pinned_mark in self._own_marks else Pin.OPERATOR
        if self.pin is not Pin.VENUE:
            self._own_marks.clear()
        elif pinned_mark == self.mark:
            self._own_marks = {pinned_mark}
        self._save()

    def moves_for(self, contract: Instrument, path: Sequence[int], mark_path: MarkPath | None) -> list[MarkMove]:
        """Move along ``path``; returns the moves of the mark that the caller has to send."""
        self.price = path[-1]
        self._save()
        if mark_path:
            marks = [mark for price in path for mark in mark_path.marks_for(price)]
        else:
            marks = [price * marks_per_tick(contract) for price in path]
        self.mark = marks[-1]
        if self._on_marks:
            self._on_marks(contract, mark_path.shown(marks) if mark_path else marks)
        return self._claim(marks)

    def risks_on_path(self, contract: Instrument, risks: ContractRisks, path: MarkPath) -> ContractRisks:
        """The risks that depend on the mark, at the prices of the index that take the mark there."""

        def prices_for(mark_ticks: Sequence[int]) -> list[int]:
            marks = (ticks * marks_per_tick(contract) for ticks in mark_ticks)
            return [price for mark in marks if (price := path.price_for(mark, is_falling=mark < self.mark))]

        triggers = prices_for(risks.mark_triggers)
        # A move has to pause at these triggers as it does at a liquidation.
        pauses = prices_for(risks.liquidation_prices) + triggers
        return risks._replace(liquidation_prices=pauses, mark_triggers=[*risks.mark_triggers, *triggers])

    def _claim(self, marks: list[int]) -> list[MarkMove]:
        """Note marks as the venue's own; returns the moves that have to be sent."""
        is_there = len(marks) == 1 and self._own_marks == set(marks)
        if self.pin is Pin.OPERATOR or is_there:
            return []
        self.pin = Pin.VENUE
        self._own_marks.update(marks)
        # While nothing is pinned, the first mark names itself, because 0 would replace any pin.
        chain = [self._pinned_mark or marks[0], *marks]
        self._pinned_mark = marks[-1]
        return [MarkMove(replaced, mark) for replaced, mark in pairwise(chain)]

    def _resume(self, contract: Instrument, pinned_mark: int) -> None:
        self._saved = read_bookmark(self._bookmark).strip()
        if self._saved == _FOLLOWED:
            self.price = pinned_mark // marks_per_tick(contract)
            self.mark = pinned_mark
            self._own_marks = {pinned_mark}
        elif overridden := _OVERRIDDEN.fullmatch(self._saved):
            self.price = int(overridden[1])
            self.mark = self.price * marks_per_tick(contract)

    def _save(self) -> None:
        text = ""
        if self.price:
            text = f"overridden {self.price}" if self.pin is Pin.OPERATOR else _FOLLOWED
        if text != self._saved:
            write_bookmark(self._bookmark, text)
            self._saved = text
