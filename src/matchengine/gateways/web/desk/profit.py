"""The profit of accounts, and their ranking.

Rules of this file.  A profit is that of a replicated position: its cash, and its quantity at a price.  Only
fills and busts change a position, so deposits and transfers are no profit.  A position lacks the fees that a buyer has
paid in the base asset; those come from the journal.  A market counts for all accounts of a ranking, or for none.
Contracts share a wallet, so they count as one market; see :mod:`.futures_profit`.
"""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from decimal import Decimal
from itertools import accumulate
from pathlib import Path
from typing import Final

import msgspec

from matchengine.errors import ForbiddenError, GapError, MatchEngineError, RefusedError
from matchengine.gateways.web.desk.futures_profit import FuturesProfits
from matchengine.gateways.web.desk.names import name_of, read_names
from matchengine.gateways.web.market.markets import Market, decimals, is_spot, market_of
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK, GatewayClock
from matchengine.gateways.web.server.numbers import EXACT, ZERO, plain, total
from matchengine.util.printable import spreadsheet_csv, spreadsheet_text
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.reader import ExchangeReader

_AT_ONCE: Final = 8
_MARK_TRADES: Final = 100
#: Stands in the place of a symbol for the futures wallet.
_CONTRACTS: Final = "all contracts"
#: Viewers share a ranking for this long, and for this many times as long as it took to compute.
_SHARED_S: Final = 1.0
_SHARED_TIMES: Final = 4


class Row(msgspec.Struct, frozen=True):
    """An account in a ranking.  Equal profits have one ``rank``."""

    rank: int
    account: int
    name: str
    profit: str


class Ranking(msgspec.Struct, frozen=True, rename="camel"):
    """Profits in ``asset``, the best first, at a ``time`` in milliseconds.  ``left_out`` says what it lacks and why.

    ``marks`` has the price at which positions count, by symbol.
    """

    asset: str
    time: int
    rows: list[Row]
    left_out: list[str]
    marks: dict[str, str]

    def csv(self) -> str:
        """The rows with a header (RFC 4180)."""
        asset = spreadsheet_text(self.asset)
        rows = [(r.rank, r.account, r.name and spreadsheet_text(r.name), r.profit, asset) for r in self.rows]
        return spreadsheet_csv([("rank", "account", "name", "profit", "asset"), *rows])


class UnknownProfitError(Exception):
    """Why a position has no profit."""


class Profits:
    """Marks positions.  It remembers the fees that it has read, so that it reads each movement once."""

    def __init__(self) -> None:
        #: For each cluster, account and asset: the fees by symbol, and the place in the movements up to which they go.
        self._fees: dict[tuple[str, int, str], tuple[Mapping[str, Decimal], bytes]] = {}

    async def of(
        self, reader: ExchangeReader, position: pb.Position, status: pb.InstrumentStatusResponse, price: str
    ) -> Decimal:
        """The profit of a position of the reader's account at a price, in the quote asset; or UnknownProfitError."""
        if position.delisted != status.instrument.delisted:
            raise UnknownProfitError("it was delisted and listed again")
        if not price:
            raise UnknownProfitError("it has no last price")
        held = Decimal(position.quantity)
        assets = status.instrument.assets
        if assets.fee_mode == pb.FEE_MODE_RECEIVED:
            try:
                held = EXACT.subtract(held, (await self._base_fees(reader, assets.base)).get(position.symbol, ZERO))
            except GapError as error:
                raise UnknownProfitError(f"its fees in {assets.base} are no longer in the journal") from error
        return total(Decimal(position.cash), EXACT.multiply(held, Decimal(price)))

    async def _base_fees(self, reader: ExchangeReader, asset: str) -> Mapping[str, Decimal]:
        key = reader.cluster.id, reader.account, asset
        paid, place = self._fees.get(key, ({}, b""))
        async with aclosing(reader.pages(reader.past_movements, asset=asset, since=0, after=place)) as pages:
            async for page in pages:
                # A copy: another request may be adding the same page.
                paid = dict(paid)
                for row in page.movements:
                    # The fees that an account collects name their payer.
                    if row.kind == pb.CHANGE_KIND_FEE and not row.HasField("other_account"):
                        paid[row.symbol] = EXACT.subtract(paid.get(row.symbol, ZERO), Decimal(row.amount))
                self._fees[key] = paid, page.next
        return paid


def traded(account: pb.AccountResponse) -> list[pb.Position]:
    """The positions with a trade; the others have only limits."""
    return [each for each in account.positions if Decimal(each.bought) or Decimal(each.sold)]


async def mark_of(reader: ExchangeReader, status: pb.InstrumentStatusResponse) -> str:
    """The median price of a market's latest trades, weighted by quantity; the last price if no trade is kept.

    Anybody can set the last price with one lot.  The median moves only with half of the volume.
    """
    trades: list[pb.Trade] = []
    if status.last_price:
        with suppress(GapError, RefusedError):
            page = await reader.past_trades(status.instrument.symbol, newest=True, limit=_MARK_TRADES)
            trades = sorted((each for each in page.trades if not each.busted), key=lambda each: Decimal(each.price))
    volumes = [*accumulate(Decimal(each.quantity) for each in trades)]
    return trades[bisect_left(volumes, volumes[-1] / 2)].price if trades else status.last_price


class _Contracts(msgspec.Struct, frozen=True):
    """The asset of all contracts, and the prices at which their positions count, by symbol."""

    asset: str
    decimals: int
    marks: dict[str, str]


async def _read_contracts(reader: ExchangeReader) -> _Contracts:
    contracts = (await reader.contracts()).contracts
    marks = {}
    for contract in contracts:
        symbol = contract.instrument.symbol
        if contract.is_pinned:
            marks[symbol] = plain(EXACT.normalize(Decimal(contract.mark_price)))
        elif contract.last_price:
            # Without a pin, the exchange's mark is the last price, which anybody can set.
            marks[symbol] = await mark_of(reader, await reader.instrument_status(symbol))
    asset = contracts[0].terms.asset
    listed = await reader.assets()
    return _Contracts(asset, next(each.decimals for each in listed if each.symbol == asset), marks)


class Contest:
    """Ranks ``accounts`` by their profits in ``asset``, by default the first pair's quote asset, or the contracts'.

    For ``quote``, see :func:`markets.market_of`.  The names of people are beside the key file at ``keys``.
    """

    def __init__(
        self,
        reader: ExchangeReader,
        accounts: Sequence[int],
        asset: str,
        quote: str,
        keys: Path,
        clock: GatewayClock = MACHINE_CLOCK,
    ) -> None:
        self._reader = reader
        self._clock = clock
        self._keys = keys
        self._accounts = accounts
        self._asset = asset
        self._quote = quote
        self.profits = Profits()
        self._futures_profits = FuturesProfits()
        self._computing = asyncio.Lock()
        self._shared: Ranking | Exception | None = None
        self._shared_until_s = 0.0

    def forget(self) -> None:
        """Share no earlier ranking."""
        self._shared_until_s = 0.0

    async def shared_ranking(self) -> Ranking:
        """A recent ranking, which any number of viewers share.  They share a failure too, and do not queue for it."""
        async with self._computing:
            if self._shared is None or time.monotonic() >= self._shared_until_s:
                began_s = time.monotonic()
                try:
                    self._shared = await self.ranking()
                    pause_s = _SHARED_TIMES * (time.monotonic() - began_s)
                except MatchEngineError as error:
                    self._shared = error
                    pause_s = 0.0
                self._shared_until_s = time.monotonic() + max(_SHARED_S, pause_s)
            if isinstance(self._shared, Exception):
                raise self._shared.with_traceback(None)
            return self._shared

    async def ranking(self) -> Ranking:
        """The ranking now; RefusedError if no market is priced in its asset."""
        listed = await self._reader.instruments()
        symbols = dict.fromkeys(each.symbol for each in listed.instruments if is_spot(each))
        markets = [market_of(await self._reader.instrument_status(symbol), self._quote) for symbol in symbols]
        contracts = None if all(map(is_spot, listed.instruments)) else await _read_contracts(self._reader)
        quotes = [market.quote for market in markets]
        if contracts:
            quotes.append(contracts.asset)
        asset = self._asset or next(iter(quotes), self._quote)
        if markets and asset not in quotes:
            choices = ", ".join(sorted(set(quotes)))
            raise RefusedError(f"ranking: no market is priced in {asset[:40]!r}; choose one of {choices}")
        marks = {market.symbol: mark for market in markets if (mark := await mark_of(self._reader, market.status))}
        if contracts:
            marks |= contracts.marks
        marking = _Marking(self.profits, self._futures_profits, asset, markets, contracts, marks)
        profits: list[Mapping[str, Decimal]] = []
        for start in range(0, len(self._accounts), _AT_ONCE):
            readers = map(self._reader.for_account, self._accounts[start : start + _AT_ONCE])
            profits += await asyncio.gather(*map(marking.profits_of, readers))
        reasons = [f"{symbol}: {why}" for symbol, why in sorted(marking.left_out.items())]
        traders: Sequence[pb.TraderGrants] = ()
        try:
            traders = (await self._reader.grants()).traders
        except ForbiddenError:
            reasons.append("names: they need an administrator's certificate")
        sums = dict(zip(self._accounts, map(marking.sum_of, profits), strict=True))
        rows = _ranked(sums, traders, read_names(self._keys))
        return Ranking(asset, self._clock.now_ms(), rows, reasons, marks)


class _Marking:
    """Profits in ``asset`` at the ``marks`` of one moment.  ``left_out`` has the markets that do not count, and why."""

    def __init__(
        self,
        profits: Profits,
        futures_profits: FuturesProfits,
        asset: str,
        markets: Sequence[Market],
        contracts: _Contracts | None,
        marks: Mapping[str, str],
    ) -> None:
        self._profits = profits
        self._futures_profits = futures_profits
        self._contracts = contracts
        self._marks = marks
        self._asset = asset
        self._markets = {market.symbol: market for market in markets}
        self._rates = _rates(asset, markets, marks)
        self._decimals = max((_decimals(market) for market in markets if market.quote == asset), default=0)
        if contracts and contracts.asset == asset:
            self._decimals = max(self._decimals, contracts.decimals)
        self.left_out = {
            symbol: f"it books no positions (`matchengine instrument set {symbol} --positions`)"
            for symbol, market in self._markets.items()
            if not (market.status.rules.positions or market.status.instrument.delisted)
        }

    async def profits_of(self, reader: ExchangeReader) -> Mapping[str, Decimal]:
        """The profits of the reader's account, by symbol."""
        found: dict[str, Decimal] = {}
        for position in traded(await reader.account_status()):
            # Otherwise it has been listed meanwhile.
            if (symbol := position.symbol) in self._markets:
                try:
                    profit = await self._profits.of(
                        reader, position, self._markets[symbol].status, self._marks.get(symbol, "")
                    )
                    rate = self._rate(self._markets[symbol].quote)
                    found[symbol] = total(found.get(symbol, ZERO), EXACT.multiply(profit, rate))
                except UnknownProfitError as error:
                    self.left_out.setdefault(symbol, str(error))
        if self._contracts:
            try:
                rate = self._rate(self._contracts.asset)
                found[_CONTRACTS] = EXACT.multiply(await self._futures_profits.of(reader, self._marks), rate)
            except UnknownProfitError as error:
                self.left_out[_CONTRACTS] = str(error)
            except (GapError, RefusedError):
                self.left_out[_CONTRACTS] = "the transfers to futures are not all in the journal"
        return found

    def _rate(self, quote: str) -> Decimal:
        if quote not in self._rates:
            raise UnknownProfitError(f"no market has a last price of {quote} against {self._asset}")
        return self._rates[quote]

    def sum_of(self, profits: Mapping[str, Decimal]) -> str:
        """The rounded sum, once the profits of all accounts are known."""
        counted = (profit for symbol, profit in profits.items() if symbol not in self.left_out)
        return f"{total(ZERO, *counted):z.{self._decimals}f}"


def _rates(asset: str, markets: Sequence[Market], marks: Mapping[str, str]) -> dict[str, Decimal]:
    """What one of each asset is worth in ``asset``, by the first listed market between the two that has traded."""
    rates = {asset: Decimal(1)}
    for market in markets:
        if (price := marks.get(market.symbol)) and not market.status.instrument.delisted:
            if market.quote == asset:
                rates.setdefault(market.base, Decimal(price))
            elif market.base == asset:
                rates.setdefault(market.quote, EXACT.divide(1, Decimal(price)))
    return rates


def _decimals(market: Market) -> int:
    """Enough for any profit in it but for fees in the base asset."""
    listed = market.status.instrument
    return max(market.quote_decimals, decimals(listed.tick_size) + decimals(listed.lot_size))


def _ranked(profits: Mapping[int, str], traders: Sequence[pb.TraderGrants], names: Mapping[int, str]) -> list[Row]:
    rows: list[Row] = []
    for account, profit in sorted(profits.items(), key=lambda each: Decimal(each[1]), reverse=True):
        rank = rows[-1].rank if rows and rows[-1].profit == profit else len(rows) + 1
        rows.append(Row(rank, account, name_of(account, traders, names), profit))
    return rows
