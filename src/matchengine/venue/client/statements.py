"""The statement of an account for a period, from pages of its movements.

Rules of this file.  Amounts are added as whole numbers of their asset's unit, because Decimal would round them.

Times do not always rise with the log: a movement keeps the time of a clock that was ahead, also after a repair.  So a
period is a range of the account's sequence.  It begins after the last movement with a time before ``since``, and ends
with the last one before ``until``.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.errors import GapError, RefusedError
from matchengine.exchange.decimals import format_units
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import MovementPage
from matchengine.venue.client.columns import MOVEMENT_COLUMNS
from matchengine.venue.client.history_pages import movements_of
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS

#: ``past_movements`` of the account's reader.
type _Query = Callable[..., Awaitable[MovementPage]]

#: A leader whose clock is up to a second ahead still stamps commands.
_MAX_AHEAD_NS: Final = 2 * 10**9
#: By the fields of a line.  A withdrawal that is reserved or voided changes no balance.
_KINDS: Final = {
    "deposits": "deposit",
    "withdrawals": "withdrawal_posted",
    "transfers": "transfer",
    "trades": "trade",
    "fees": "fee",
    "busts": "bust",
    "covers": "cover",
    "futures_transfers": "futures_transfer",
    "redemptions": "redemption",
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


class _Movement(NamedTuple):
    """What a statement needs of a movement, under the names of its columns."""

    sequence: int
    time: int
    asset: str
    kind: str
    amount: str
    balance: str


class _Movements:
    """Movements of one account in the order of the journal, as ``columns`` by the fields of a :class:`_Movement`."""

    def __init__(self, columns: dict[str, list[Any]]) -> None:
        self.columns = columns

    def __len__(self) -> int:
        return len(self.columns["sequence"])

    def __getitem__(self, place: int) -> _Movement:
        return _Movement(*(values[place] for values in self.columns.values()))

    def split(self, sequence: int) -> tuple[_Movements, _Movements]:
        """Those up to a sequence, and those after it."""
        place = bisect_right(self.columns["sequence"], sequence)
        earlier = {name: values[:place] for name, values in self.columns.items()}
        later = {name: values[place:] for name, values in self.columns.items()}
        return _Movements(earlier), _Movements(later)

    def first_of_assets(self) -> list[_Movement]:
        """The first movement of each asset, in their order."""
        places = dict(zip(reversed(self.columns["asset"]), reversed(range(len(self))), strict=True))
        return [self[place] for place in sorted(places.values())]

    def last_of_assets(self) -> list[_Movement]:
        """The last movement of each asset."""
        places = dict(zip(self.columns["asset"], range(len(self)), strict=True))
        return [self[place] for place in places.values()]


async def statement(
    account: int, assets: pb.AssetsResponse, present: pb.BalancesResponse, query: _Query, period: Period, asset: str
) -> list[StatementLine]:
    """A line for each asset that has a balance or a movement in the period; only for ``asset``, if it is given.

    ``present`` has been read before ``assets``, and before the time ``period.now``.  RefusedError if wrong times leave
    a balance in doubt.
    """
    sums, until = _Sums(), period.until
    start = end = await _last_sequence(query, period.since)
    async for rows in _pages(query, start, MAX_PAGE_ROWS, asset=asset, since=period.since, until=until):
        sums.add(rows)
    if until is not None:
        # All that has happened so far is in a period that has not ended.
        end = max(start, await _last_sequence(query, until), present.sequence if until > period.now else 0)
        if following := await _add_misdated(query, sums, start, end, until):
            await _require_right_time(query, following, present.sequence, period.now)
    balances, lines = {each.asset: _units(each.free) + _units(each.locked) for each in present.balances}, []
    decimals = {each.symbol: each.decimals for each in assets.assets}
    # The first movement of each asset after the period.
    later: dict[str, _Movement] = {}
    if assets.redeemed:
        # They are not listed, and may be far too many for a query each.  Those that the account has held were moved.
        if until is not None:
            async for rows in _pages(query, end, MAX_PAGE_ROWS, asset=asset, since=until):
                for row in rows.first_of_assets():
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
        self._first: dict[str, _Movement] = {}
        self._last: dict[str, _Movement] = {}
        self._sums = Counter[tuple[str, str]]()

    def add(self, rows: _Movements) -> None:
        for row in rows.first_of_assets():
            if row.sequence < self._first.setdefault(row.asset, row).sequence:
                self._first[row.asset] = row
        for row in rows.last_of_assets():
            if row.sequence >= self._last.get(row.asset, row).sequence:
                self._last[row.asset] = row
        for asset, kind, amount in zip(
            rows.columns["asset"], rows.columns["kind"], rows.columns["amount"], strict=True
        ):
            self._sums[asset, kind] += _units(amount)

    def first_rows(self) -> list[_Movement]:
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


async def _add_misdated(query: _Query, sums: _Sums, start: int, end: int, until: int) -> _Movement | None:
    """Add the movements of a range of sequences whose times are not before ``until``; returns the one that follows."""
    # A gap after the period is no reason to refuse it.  If it hides a movement of the period, the sums show that.
    with suppress(GapError):
        async with aclosing(_pages(query, start, 1, since=until)) as pages:
            async for rows in pages:
                within, following = rows.split(end)
                sums.add(within)
                if following:
                    return following[0]
    return None


async def _require_right_time(query: _Query, row: _Movement, sequence_now: int, now: int) -> None:
    """Raise RefusedError if the first movement after a period has a wrong time: it may belong to the period."""
    is_in_future = row.sequence <= sequence_now and row.time > now + _MAX_AHEAD_NS
    if is_in_future or await _last_sequence(query, row.time) > row.sequence:
        time = datetime.fromtimestamp(row.time // 10**9, UTC)
        raise RefusedError(
            f"statement: the movement of {row.amount} {row.asset} with the sequence {row.sequence} has the time "
            f"{time:%Y-%m-%dT%H:%M:%SZ} from a clock that was ahead, so it is unknown whether it belongs to the "
            "period; leave out the end of the period, or choose one after the account's next movement with a right time"
        )


async def _last_sequence(query: _Query, until: int) -> int:
    """The sequence of the last movement with a time before ``until``; 0 if none is kept."""
    with suppress(GapError):
        if until > 0 and (rows := _columns_of(await query(until=until, limit=1, newest=True, packed=True))):
            return rows[0].sequence
    return 0


async def _first_row(query: _Query, start: int, **terms: object) -> _Movement | None:
    async with aclosing(_pages(query, start, 1, **terms)) as pages:
        rows = await anext(pages, None)
    return rows[0] if rows else None


async def _pages(query: _Query, start: int, limit: int, **terms: object) -> AsyncGenerator[_Movements]:
    """The matching movements after the sequence ``start``, if there are any in a page.

    The first page has ``limit`` rows, and later ones more.
    """
    page = MovementPage(more=True)
    while page.more:
        page = await query(**terms, limit=limit, after=page.next, packed=True)
        limit = min(10 * limit, MAX_PAGE_ROWS)
        _, rows = _columns_of(page).split(start)
        if rows:
            yield rows


def _columns_of(page: MovementPage) -> _Movements:
    rows = movements_of(page)
    return _Movements({name: MOVEMENT_COLUMNS[name].values(rows) for name in _Movement._fields})


def _before(row: _Movement) -> int:
    return _units(row.balance) - _units(row.amount)


def _decimals(amount: str) -> int:
    return len(amount.partition(".")[2])


def _units(amount: str) -> int:
    """Nodes write all decimals of the asset."""
    return int(amount.replace(".", ""))
