"""Explains the balance of a futures wallet: what transfers, trades, fees, funding and liquidations have added to it.

Rules of this file.  The parts always add up to the balance: the reports count exactly up to the wallet's sequence, and
what the journal no longer has is a part of its own.  Each report is read once.
"""

import asyncio
from contextlib import aclosing
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

from matchengine.errors import GapError
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.numbers import EXACT, ZERO, milliseconds, plain, total
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS, next_after
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow

_PARTS: Final = ("transfers", "realizedProfit", "fees", "funding", "liquidations")
_PARTS_OF_EVENTS: Final[dict[int, str]] = {
    pb.FUTURES_EVENT_TRANSFER: "transfers",
    pb.FUTURES_EVENT_FEE: "fees",
    pb.FUTURES_EVENT_FUNDING: "funding",
    pb.FUTURES_EVENT_INSURANCE_CLEAR: "liquidations",
}
_SHOWN_LIQUIDATIONS: Final = 3


@dataclass
class _Place:
    """How far the fills or the events have been read: the page to continue with, and the last report that counts."""

    of_fills: bool
    after: bytes = b""
    sequence: int = 0


@dataclass
class _Liquidation:
    """All that one entry of the log has taken.  ``cleared`` is what the insurance fund has added to the wallet."""

    time_ms: int
    fills: list[dict[str, str]] = field(default_factory=list)
    profit: Decimal = ZERO
    cleared: Decimal = ZERO

    def row(self) -> dict[str, Any]:
        return {
            "time": self.time_ms,
            "fills": self.fills,
            "cost": plain(EXACT.minus(total(self.profit, self.cleared))),
            "toInsuranceFund": plain(EXACT.minus(self.cleared)),
        }


class WalletStatement:
    """The statement of one account in one cluster."""

    def __init__(self) -> None:
        self._parts = dict.fromkeys(_PARTS, ZERO)
        # Fills are first, so that an event finds the liquidation to which it belongs.
        self._places = (_Place(of_fills=True), _Place(of_fills=False))
        #: The latest ones, by the indexes of their entries.
        self._liquidations: dict[int, _Liquidation] = {}
        self._reading = asyncio.Lock()

    async def read(self, reader: ExchangeReader) -> dict[str, Any]:
        """The response of ``GET /wallet``.  A call that is cancelled leaves less to read for the next one."""
        async with self._reading:
            wallet = await reader.wallet(omit_positions=True)
            for place in self._places:
                try:
                    await self._read_on(reader, place, wallet.sequence)
                except GapError:
                    place.after = b""  # the next call continues with what is kept
        balance = Decimal(wallet.wallet or 0)
        parts = self._parts | {"notKept": EXACT.subtract(balance, total(*self._parts.values()))}
        return {
            "asset": wallet.asset,
            "balance": plain(balance),
            "parts": {name: plain(amount) for name, amount in parts.items()},
            "liquidations": [each.row() for each in self._liquidations.values()],
        }

    async def _read_on(self, reader: ExchangeReader, place: _Place, last_sequence: int) -> None:
        pages = reader.pages(
            reader.past_reports,
            executions=place.of_fills,
            events=not place.of_fills,
            after=place.after,
            limit=MAX_PAGE_ROWS,
            packed=True,
        )
        async with aclosing(pages):
            async for page in pages:
                for report in page_rows(page):
                    if report.sequence > last_sequence:
                        return
                    if report.sequence > place.sequence:
                        self._count(report)
                        place.sequence = report.sequence
                place.after = next_after(place.after, page)

    def _count(self, report: ReportRow) -> None:
        terms = report.futures
        if terms is None:
            return
        amount = Decimal(terms.amount or 0)
        if terms.event in _PARTS_OF_EVENTS:
            self._add(_PARTS_OF_EVENTS[terms.event], amount)
            liquidation = self._liquidations.get(report.index)
            if liquidation and terms.event == pb.FUTURES_EVENT_INSURANCE_CLEAR:
                liquidation.cleared = total(liquidation.cleared, amount)
        elif report.trade_id and terms.liquidation:
            self._add("liquidations", amount)
            self._note_liquidation(report, amount)
        elif report.trade_id:
            self._add("realizedProfit", amount)
            self._add("fees", EXACT.minus(Decimal(report.fee or 0)))

    def _add(self, part: str, amount: Decimal) -> None:
        self._parts[part] = total(self._parts[part], amount)

    def _note_liquidation(self, fill: ReportRow, profit: Decimal) -> None:
        liquidation = self._liquidations.setdefault(fill.index, _Liquidation(milliseconds(fill.exchange_time)))
        liquidation.profit = total(liquidation.profit, profit)
        side = "BUY" if fill.side == pb.SIDE_BUY else "SELL"
        row = {"symbol": futures_name(fill.symbol), "side": side, "qty": fill.last_qty, "price": fill.last_px}
        liquidation.fills.append(row)
        if len(self._liquidations) > _SHOWN_LIQUIDATIONS:
            del self._liquidations[next(iter(self._liquidations))]
