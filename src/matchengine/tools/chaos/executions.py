"""Compares the executions of each account on every route with those that the traders were told and the model has made.

Rules of this file.  The judge has compared the feeds with the model report by report, but without ids, which all
instruments share.  The ids are compared here with the answers, and with the number of trades.  Only then are the feeds
the measure for the other routes.  A route that answers a question has to be right at once; one that follows the
exchange may be late, but never different.
"""

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing
from decimal import Decimal
from itertools import zip_longest
from typing import Final

import msgspec

from matchengine.exchange.types import ExecType, Side
from matchengine.tools.chaos.call_history import PRICE_DECIMALS, Record
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

NS_IN_MS: Final = 1_000_000
_POLL_S: Final = 0.25


class SeenFill(msgspec.Struct, frozen=True, gc=False):
    """What all routes tell of a fill."""

    trade_id: int
    order_id: int
    symbol: str
    side: int
    price: Decimal
    quantity: Decimal
    time_ms: int

    @staticmethod
    def of(fill: pb.Report) -> SeenFill:
        """Translate a report."""
        amounts = Decimal(fill.last_px), Decimal(fill.last_qty)
        return SeenFill(fill.trade_id, fill.order_id, fill.symbol, fill.side, *amounts, fill.exchange_time // NS_IN_MS)


#: By account, the oldest first.
type FillsByAccount = Mapping[int, Sequence[SeenFill]]


class NoAnswerError(Exception):
    """A route does not answer, or says itself that its answer is not whole."""


class Route(msgspec.Struct, frozen=True):
    """A way to learn executions; ``read`` may raise NoAnswerError."""

    name: str
    read: Callable[[], Awaitable[FillsByAccount]]
    may_be_late: bool = False


def told(records: Iterable[Record]) -> Iterator[tuple[int, SeenFill]]:
    """The fills in the answers to traders, with their accounts."""
    for record in records:
        if answer := record.answer:
            for report, order_id, trade_id in zip(answer.reported, answer.order_ids, answer.trade_ids, strict=True):
                if report.exec_type == ExecType.TRADE and report.account:
                    price = Decimal(report.last_px).scaleb(-PRICE_DECIMALS)
                    quantity = Decimal(report.last_qty)
                    time_ms = answer.time // NS_IN_MS
                    fill = SeenFill(trade_id, order_id, record.symbol, report.side, price, quantity, time_ms)
                    yield report.account, fill


async def read_record(reader: ExchangeReader, accounts: Iterable[int]) -> list[pb.Report]:
    """Every report of the accounts so far; raises NoLeaderError and GapError."""
    record = []
    for account in accounts:
        own = reader.for_account(account)
        last = await own.last_report()
        if not last:
            continue
        async with aclosing(own.reports(after=0)) as reports:
            async for report in reports:
                record.append(report)
                if report.sequence == last:
                    break
    return record


def fills_before(record: Iterable[pb.Report], trade_id: int) -> FillsByAccount:
    """The fills in a record that precede a trade."""
    fills = defaultdict(list)
    for report in record:
        if report.exec_type == chr(ExecType.TRADE) and report.trade_id < trade_id:
            fills[report.account].append(SeenFill.of(report))
    return fills


def misfits_of_feeds(
    feeds: FillsByAccount, answered: Iterable[tuple[int, SeenFill]], next_trade_id: int
) -> Iterator[str]:
    """What the feeds lack of the ``answered`` fills, and trade ids that do not have one buyer and one seller."""
    followed = {(account, fill) for account, fills in feeds.items() for fill in fills}
    if lacking := [each for each in answered if each not in followed]:
        account, fill = lacking[0]
        yield f"the feeds lack {len(lacking)} executions that traders were told, the first of account {account}: {fill}"
    sides = Counter((fill.trade_id, fill.side) for fills in feeds.values() for fill in fills)
    sides.subtract((trade_id, side) for trade_id in range(1, next_trade_id) for side in Side)
    if wrong := sorted({trade_id for (trade_id, _), surplus in sides.items() if surplus}):
        yield f"in the feeds, {len(wrong)} trades do not have one buyer and one seller, the first with id {wrong[0]}"


async def misfit_of(route: Route, right: FillsByAccount, timeout_s: float) -> str:
    """How a route differs from what is ``right``, after at most about ``timeout_s``; ``""`` if it does not."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            misfit, may_pass = _difference(right, await route.read())
            may_pass = may_pass and route.may_be_late
        except NoAnswerError as error:
            misfit, may_pass = f"no whole answer: {error}", True
        if not misfit or not may_pass or time.monotonic() >= deadline:
            return misfit and f"executions by {route.name}: {misfit}"
        await asyncio.sleep(_POLL_S)


def _difference(right: FillsByAccount, found: FillsByAccount) -> tuple[str, bool]:
    """The first difference, and whether it is only that the last executions are missing."""
    lateness = ""
    for account, fills in right.items():
        seen = found.get(account, ())
        for place, (fill, other) in enumerate(zip_longest(fills, seen), 1):
            if fill != other:
                misfit = f"account {account} has {len(seen)} of {len(fills)}; number {place} is {other}, not {fill}"
                if other is not None:
                    return misfit, False
                lateness = lateness or misfit
                break
    return lateness, True
