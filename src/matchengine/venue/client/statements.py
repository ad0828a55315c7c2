"""The statement of an account for a period, from pages of its movements.

Rules of this file.  Amounts are added as whole numbers of their asset's unit, because Decimal would round them.

Times do not always rise with the log: a movement keeps the time of a clock that was ahead, also after a repair.  So a
period is a range of the account's sequence.  It begins after the last movement with a time before ``since``, and ends
with the last one before ``until``.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from typing import Final

import msgspec

from matchengine.errors import GapError, RefusedError
from matchengine.exchange.decimals import format_units
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Movement, MovementPage
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS

#: ``past_movements`` of the account's reader.
type _Query = Callable[..., Awaitable[MovementPage]]

#: A leader whose clock is up to a second ahead still stamps commands.
_MAX_AHEAD_NS: Final = 2 * 10**9
#: By the fields of a line.  A withdrawal that is reserved or voided changes no balance.
_KINDS: Final = {
    "deposits": pb.CHANGE_KIND_DEPOSIT,
    "withdrawals": pb.CHANGE_KIND_WITHDRAWAL_POSTED,
    "transfers": pb.CHANGE_KIND_TRANSFER,
    "trades": pb.CHANGE_KIND_TRADE,
    "fees": pb.CHANGE_KIND_FEE,
    "busts": pb.CHANGE_KIND_BUST,
    "covers": pb.CHANGE_KIND_COVER,
    "futures_transfers": pb.CHANGE_KIND_FUTURES_TRANSFER,
    "redemptions": pb.CHANGE_KIND_REDEMPTION,
}


class StatementLine(msgspec.Struct, frozen=True):
    """One asset in a statement, as decimal strings: ``opening`` plus the nine sums is ``closing``.

    Balances are free and locked together.  A sum is below 0 if the account has given more than it has got.
    """

    account: int
    asset: str
    opening: str
    deposits: str
    withdrawals: str
    transfers: str
    trades: str
    fees: str
    busts: str
    covers: str
    closing: str
    futures_transfers: str
    redemptions: str


class Period(msgspec.Struct, frozen=True):
    """From ``since`` on and before ``until``, asked for at the cluster's time ``now``; all in nanoseconds."""

    since: int
    until: int | None
    now: int


async def statement(
    account: int, assets: pb.AssetsResponse, present: pb.BalancesResponse, query: _Query, period: Period, asset: str
) -> list[StatementLine]:
    """A line for each asset that has a balance or a movement in the period; only for ``asset``, if it is given.

    ``present`` has been read before ``assets``, and before the time ``period.now``.  RefusedError if wrong times leave
    a balance in doubt.
    """
    sums, until = _Sums(), period.until
    start = end = await _last_sequence(query, period.since)
    async for row in _rows(query, start, MAX_PAGE_ROWS, asset=asset, since=period.since, until=until):
        sums.add(row)
    if until is not None:
        # All that has happened so far is in a period that has not ended.
        end = max(start, await _last_sequence(query, until), present.sequence if until > period.now else 0)
        if following := await _add_misdated(query, sums, start, end, until):
            await _require_right_time(query, following, present.sequence, period.now)
    balances, lines = {each.asset: _units(each.free) + _units(each.locked) for each in present.balances}, []
    decimals = {each.symbol: each.decimals for each in assets.assets}
    # The first movement of each asset after the period.
    later: dict[str, Movement] = {}
    if assets.redeemed:
        # They are not listed, and may be far too many for a query each.  Those that the account has held were moved.
        if until is not None:
            async for row in _rows(query, end, MAX_PAGE_ROWS, asset=asset, since=until):
                later.setdefault(row.asset, row)
        decimals |= {row.asset: _decimals(row.amount) for row in (*sums.first_rows(), *later.values())}
    for symbol in (each for each in decimals if asset in ("", each)):
        if (opening := sums.opening(symbol)) is None:
            next_row = later.get(symbol)
            if until is not None and not assets.redeemed:
                next_row = await _first_row(query, end, asset=symbol, since=until)
            if not (opening := _before(next_row) if next_row else balances.get(symbol, 0)):
                continue
        amounts = {"opening": opening, **sums.by_kind(symbol)}
        amounts["closing"] = sum(amounts.values())
        texts = {field: format_units(amount, decimals[symbol]) for field, amount in amounts.items()}
        lines.append(StatementLine(account, symbol, **texts))
    return lines


class _Sums:
    """The movements of a period.  They may come in any order, but those with one sequence in that of the journal."""

    def __init__(self) -> None:
        self._first: dict[str, Movement] = {}
        self._last: dict[str, Movement] = {}
        self._sums = Counter[tuple[str, int]]()

    def add(self, row: Movement) -> None:
        asset = row.asset
        if row.sequence < self._first.setdefault(asset, row).sequence:
            self._first[asset] = row
        if row.sequence >= self._last.get(asset, row).sequence:
            self._last[asset] = row
        self._sums[asset, row.kind] += _units(row.amount)

    def first_rows(self) -> list[Movement]:
        """The first movement of each asset."""
        return list(self._first.values())

    def by_kind(self, asset: str) -> dict[str, int]:
        return {field: self._sums[asset, kind] for field, kind in _KINDS.items()}

    def opening(self, asset: str) -> int | None:
        """The balance before the first movement, or None without one.  RefusedError unless the sums are complete."""
        if asset not in self._first:
            return None
        first, last = self._first[asset], self._last[asset]
        if _before(first) + sum(self.by_kind(asset).values()) != _units(last.balance):
            raise RefusedError(
                f"statement: the movements of {asset} from sequence {first.sequence} to {last.sequence} do not add up "
                f"to the balance {last.balance}; some have wrong times, and a part of the journal is no longer kept"
            )
        return _before(first)


async def _add_misdated(query: _Query, sums: _Sums, start: int, end: int, until: int) -> Movement | None:
    """Add the movements of a range of sequences whose times are not before ``until``; returns the one that follows."""
    # A gap after the period is no reason to refuse it.  If it hides a movement of the period, the sums show that.
    with suppress(GapError):
        async with aclosing(_rows(query, start, 1, since=until)) as rows:
            async for row in rows:
                if row.sequence > end:
                    return row
                sums.add(row)
    return None


async def _require_right_time(query: _Query, row: Movement, sequence_now: int, now: int) -> None:
    """Raise RefusedError if the first movement after a period has a wrong time: it may belong to the period."""
    is_in_future = row.sequence <= sequence_now and row.exchange_time > now + _MAX_AHEAD_NS
    if is_in_future or await _last_sequence(query, row.exchange_time) > row.sequence:
        time = datetime.fromtimestamp(row.exchange_time // 10**9, UTC)
        raise RefusedError(
            f"statement: the movement of {row.amount} {row.asset} with the sequence {row.sequence} has the time "
            f"{time:%Y-%m-%dT%H:%M:%SZ} from a clock that was ahead, so it is unknown whether it belongs to the "
            "period; leave out the end of the period, or choose one after the account's next movement with a right time"
        )


async def _last_sequence(query: _Query, until: int) -> int:
    """The sequence of the last movement with a time before ``until``; 0 if none is kept."""
    with suppress(GapError):
        if until > 0 and (rows := (await query(until=until, limit=1, newest=True)).movements):
            return rows[0].sequence
    return 0


async def _first_row(query: _Query, start: int, **terms: object) -> Movement | None:
    async with aclosing(_rows(query, start, 1, **terms)) as rows:
        return await anext(rows, None)


async def _rows(query: _Query, start: int, limit: int, **terms: object) -> AsyncGenerator[Movement]:
    """The matching movements after the sequence ``start``.  The first page has ``limit`` rows, and later ones more."""
    page = MovementPage(more=True)
    while page.more:
        page, limit = await query(**terms, limit=limit, after=page.next), min(10 * limit, MAX_PAGE_ROWS)
        for row in page.movements:
            if row.sequence > start:
                yield row


def _before(row: Movement) -> int:
    return _units(row.balance) - _units(row.amount)


def _decimals(amount: str) -> int:
    return len(amount.partition(".")[2])


def _units(amount: str) -> int:
    """Nodes write all decimals of the asset."""
    return int(amount.replace(".", ""))
