"""Follows the orders of an account, for lists of orders and fills and for the user data stream."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import aclosing, suppress
from decimal import Decimal
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.gateways.web.api_errors import TIMEOUT, ApiError
from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.order_answers import execution_report
from matchengine.gateways.web.order_records import Journal, Order, found_order
from matchengine.gateways.web.shared_feed import SharedFeed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

#: The only stream.
EVENTS = "events"
#: How long the answer to a command waits for what only reports tell.
_SOON_S: Final = 1.0
#: The same for the answer to a question, which clients await for twice as long.
_READ_S: Final = 5.0


class AccountFeed(SharedFeed):
    """An account's orders and fills, as far back as the nodes remember.  ``reader`` is one for this account."""

    def __init__(self, reader: ExchangeReader) -> None:
        super().__init__()
        self.reader = reader
        self.journal = Journal()

    def __str__(self) -> str:
        return f"feed of account {self.reader.account}"

    async def stop(self) -> None:
        """See :class:`SharedFeed`."""
        await super().stop()
        await self.reader.close()

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return await self.reader.last_report()

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        async with aclosing(self.reader.report_batches(after=self.sequence)) as batches:
            async for batch in batches:
                if batch.gap:
                    self.tell_gap(batch.sequence)
                    self.journal.note_gap()
                self._add(report for report in batch.reports if report.order_id)
                self.advance(batch.sequence)

    def _add(self, reports: Iterable[pb.Report]) -> None:
        events, now, is_followed = [], now_ms(), bool(self.streams)
        for report in reports:
            order = self.journal.add(report)
            if is_followed:
                events.append(execution_report(report, order, now))
        self.publish_all(EVENTS, events)

    async def order(self, found: pb.OrderResponse) -> Order:
        """An order as the exchange has it now, with what its reports add.

        ApiError if they do not come in time, and the order has ended: only they tell its quantity.
        """
        is_current = await self._is_current(_READ_S)
        if not (is_current or found.found or found.order_id in self.journal.orders):
            raise ApiError(*TIMEOUT)
        return self.known(found)

    def known(self, found: pb.OrderResponse) -> Order:
        """The same without waiting for reports that are still on their way."""
        return found_order(found, self.journal.orders.get(found.order_id))

    async def open_orders(self, symbol: str, timeout_s: float = _READ_S) -> list[Order]:
        """The open orders in a market, or in all for ``""``, oldest first, with what comes of their reports in time."""
        found = await self.reader.open_orders()
        await self._is_current(timeout_s)
        return [self.known(each) for each in found if symbol in ("", each.symbol)]

    async def complete(self, orders: Iterable[Order]) -> None:
        """Add the amounts that have been paid for orders after a command, if their reports come soon.

        The command has taken effect, and its caller must hear of that although the feed is interrupted.
        """
        unknown = [order for order in orders if order.amount is None]
        if not unknown:
            return
        await self._is_current(_SOON_S)
        for order in unknown:
            known = self.journal.orders.get(order.order_id)
            if known is not None and Decimal(known.executed) == Decimal(order.executed):
                order.amount, order.quantity = known.amount, known.quantity

    async def _is_current(self, timeout_s: float) -> bool:
        """Whether the feed catches up in time."""
        if timeout_s:
            with suppress(ApiError, MatchEngineError, TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self.catch_up()
                return True
        return False
