"""Adds fee and liquidity to the fills of a typed answer.  Its reports lack them; the journal's full ones have them."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Final, cast

from matchengine.exchange.codec import REPORT_BYTES, exec_types
from matchengine.exchange.decimals import format_fee, format_units
from matchengine.exchange.full_reports import MIN_FULL_BYTES, FullReport, unpack_full_report
from matchengine.exchange.types import ExecType
from matchengine.venue.journal import cursors

if TYPE_CHECKING:
    from matchengine.v1 import exchange_pb2 as pb
    from matchengine.venue.exchange_machine import RecordedExchange
    from matchengine.venue.journal.records import ExecutedBatch

_FILLS: Final = re.compile(b"%c" % ExecType.TRADE)


class Fills:
    """The fills of the batch at a ``place`` of the log entry ``index``, to be asked for in their order."""

    def __init__(self, exchange: RecordedExchange, index: int, place: int) -> None:
        self._exchange = exchange
        self._index = index
        self._place = place
        self._chunks: Iterator[bytes] | None = None
        self._chunk: bytes | None = b""
        self._at = 0

    async def complete(self, typed: Sequence[pb.Report], records: bytes) -> None:
        """Complete the fills among the last of ``typed``, which are ``records``, if the journal has them."""
        places = [each.start() for each in _FILLS.finditer(exec_types(records))]
        if places and self._chunks is None:
            # The journal lacks the commands of the entry that were not executed, so the batch may be an earlier one.
            batches = (await self._batches())[self._place :: -1]
            self._chunks = (chunk for batch in batches for chunk in batch.reports)
        first = len(typed) - len(records) // REPORT_BYTES
        for place in places:
            if fill := self._find(records[place * REPORT_BYTES : (place + 1) * REPORT_BYTES]):
                self._add(typed[first + place], fill)

    def _add(self, typed: pb.Report, fill: FullReport) -> None:
        engine = self._exchange.engine
        typed.liquidity = cast("pb.Liquidity", fill.liquidity)
        if fill.settlement is not None:
            asset = engine.assets[fill.settlement.fee_asset - 1]
            typed.fee, typed.fee_asset = format_units(fill.settlement.fee, asset.decimals), asset.symbol
        elif fill.fee is not None:
            typed.fee = format_fee(engine.instruments[fill.instrument - 1], fill.exact_fee)

    async def _batches(self) -> Sequence[ExecutedBatch]:
        journal, index = self._exchange.journal, self._index
        for table in reversed(journal.view.tables):
            if table.summary.after < index:
                return [*islice(table.batches(index - 1), self._place + 1)]
        # The request is a late repetition.
        found = await asyncio.to_thread(journal.read, cursors.batches_after, index - 1, index, 0)
        return found.batches if found else ()

    def _find(self, record: bytes) -> FullReport | None:
        """A full report begins with the record of its report."""
        while self._chunks is not None and self._chunk is not None:
            if (at := self._chunk.find(record, self._at)) >= 0:
                self._at = at + MIN_FULL_BYTES
                return unpack_full_report(self._chunk, at)
            self._chunk, self._at = next(self._chunks, None), 0
        return None
