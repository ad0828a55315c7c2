"""Finds out for many ClOrdIDs at once that an account has not used them since some time.

A node needs milliseconds to search its journal for one ClOrdID, and microseconds to list one report.

Rules of this file.  A ClOrdID is unused only if every report from before that time until now has been read.  When in
doubt, none is, and the caller asks a node about each.
"""

import time
from collections.abc import Iterable
from typing import Final

from matchengine.exchange.client_ids import number_of
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.order_checks import read_status

#: The search goes back by so many reports at a time.
_STEP: Final = 10_000
#: This bounds its time and memory.
_MAX_REPORTS: Final = 300_000
#: If the exchange's clock differs more from this one, as that of a test venue may, the reports' times prove nothing.
_MAX_SKEW_NS: Final = 5 * SECOND


class UsedNames:
    """The ClOrdIDs in the reports of the reader's account, around report number ``position``."""

    def __init__(self, reader: ExchangeReader, position: int) -> None:
        self._reader = reader
        self._numbers: set[int] = set()
        #: The reports from the first of these up to the second one have been read.
        self._first = position + 1
        self._last = position
        #: The time of the oldest of them.
        self._oldest_ns = float("inf")
        self._has_gap = False
        self._is_clock_real = False

    async def unused(self, names: Iterable[str], since_ns: int, symbol: str) -> set[str]:
        """The ``names`` that are certainly in no report since a time.  ``symbol`` is any market, to read its clock."""
        last = await self._reader.last_report()
        if last - self._first > _MAX_REPORTS or not await self._has_real_clock(symbol):
            return set()
        await self._read(self._last + 1, last)
        self._last = last
        while not self._reaches_back_to(since_ns):
            if self._has_gap or last - self._first > _MAX_REPORTS:
                return set()
            first = max(1, self._first - _STEP)
            await self._read(first, self._first - 1)
            self._first = first
        return set() if self._has_gap else {name for name in names if number_of(name) not in self._numbers}

    def _reaches_back_to(self, since_ns: int) -> bool:
        # At least one step, as a margin for a client whose clock was set back.
        is_long = self._last - self._first + 1 >= _STEP
        return self._first == 1 or (is_long and self._oldest_ns < since_ns)

    async def _has_real_clock(self, symbol: str) -> bool:
        # One agreement counts for good: the exchange's time is that of its last command, and none may follow for long.
        if not self._is_clock_real and (status := await read_status(self._reader, symbol)) is not None:
            self._is_clock_real = abs(status.exchange_time - time.time_ns()) <= _MAX_SKEW_NS
        return self._is_clock_real

    async def _read(self, first: int, last: int) -> None:
        while first <= last and not self._has_gap:
            page = await self._reader.executions(first=first, all_reports=True)
            self._has_gap = bool(page.known_from or page.complete_since)
            self._numbers.update(report.cl_ord_id for report in page.reports)
            if page.reports:
                self._oldest_ns = min(self._oldest_ns, page.reports[0].exchange_time)
            first = page.next if page.more else last + 1
