"""What a venue's journal says about a backtest: the markets, and every change of the bot's account.

Rules of this file.  Every query of changes names its beginning, so a journal that has dropped entries raises GapError.
The spot balances and the futures wallet count together.  A contract counts like an asset that is paid for in full,
which gives the same equity as realized plus unrealized profit.
"""

import heapq
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any, Final, Literal, NamedTuple

from matchengine.bot_testing.embedded.records import POSITION_SIDES, Fill, FuturesFill
from matchengine.gateways.web.market.markets import futures_name, is_perpetual
from matchengine.gateways.web.server.numbers import ZERO
from matchengine.sync import ExchangeReader
from matchengine.up.venue_file.rehearsal import rule_of
from matchengine.util.times import from_ns
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.account_fees import fees_in
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS
from matchengine.venue.typed_records import ReportType

type Cause = Literal["funding", "liquidation", "other"]

_CAUSES_OF_EVENTS: Final[dict[int, Cause]] = {
    pb.FUTURES_EVENT_FUNDING: "funding",
    pb.FUTURES_EVENT_INSURANCE_CLEAR: "liquidation",
    pb.FUTURES_EVENT_FEE: "other",
}


class MarketTerms(NamedTuple):
    """What the results need to know about one pair or contract.

    ``symbol`` is the exchange's, and ``name`` is the symbol in fills.  The ``base`` of a contract is its symbol.
    """

    symbol: str
    name: str
    base: str
    quote: str
    first_price: Decimal
    #: Less than this much of the base asset, or of the quote asset, cannot be sold.
    min_quantity: Decimal
    min_amount: Decimal
    #: The maker's and the taker's, in millionths.
    fees: tuple[int, int] = (0, 0)

    @property
    def is_contract(self) -> bool:
        """Whether it is a contract, and not a pair."""
        return self.base == self.symbol


class Close(NamedTuple):
    """The price of a market at ``time``."""

    time: datetime
    market: str
    price: Decimal


class Change(NamedTuple):
    """The account has gained ``amount`` of an asset or a contract."""

    time: datetime
    asset: str
    amount: Decimal
    cause: Cause = "other"
    #: Of a payment in the futures wallet, if it has a position as its cause.
    contract: str = ""
    position_side: str = ""


def read_markets(reader: ExchangeReader, began: datetime) -> list[MarketTerms]:
    """The markets that have traded, each with its last price before ``began``, or else with its first price.

    The fee rates are those of the reader's account.
    """
    account = reader.account_status()
    listed = {each.symbol: each for each in reader.instruments(listed_only=True).instruments}
    markets = []
    for symbol, instrument in listed.items():
        earlier = reader.past_trades(symbol, until=began, newest=True, limit=1).trades
        trades = earlier or reader.past_trades(symbol, since=began, limit=1).trades
        if not trades:
            continue
        price = Decimal(trades[0].price)
        lot = Decimal(instrument.lot_size)
        own = fees_in(account, symbol)
        if is_perpetual(instrument):
            name = symbol if futures_name(symbol) in listed else futures_name(symbol)
            rates = own or reader.contracts(symbol).contracts[0].terms
            fees = rates.maker_fee, rates.taker_fee
            markets.append(MarketTerms(symbol, name, symbol, instrument.contract_asset, price, lot, ZERO, fees))
        elif instrument.HasField("assets"):
            assets = instrument.assets
            rules = reader.instrument_status(symbol).rules
            min_amount = Decimal(rules.min_amount or 0)
            fees = (own.maker_fee, own.taker_fee) if own else (rule_of(rules, "maker_fee"), rules.taker_fee)
            markets.append(MarketTerms(symbol, symbol, assets.base, assets.quote, price, lot, min_amount, fees))
    return markets


def read_account(
    reader: ExchangeReader, markets: Sequence[MarketTerms], fills: Sequence[Fill]
) -> tuple[dict[str, Decimal], list[Change]]:
    """The deposits by asset, and all other changes, oldest first."""
    funds = defaultdict[str, Decimal](Decimal)
    changes = [*contract_changes(markets, fills), *wallet_changes(_futures_reports(reader, markets))]
    for page in reader.pages(reader.past_movements, since=0, limit=MAX_PAGE_ROWS):
        for row in page.movements:
            if row.kind == pb.CHANGE_KIND_DEPOSIT:
                funds[row.asset] += Decimal(row.amount)
            elif row.kind != pb.CHANGE_KIND_FUTURES_TRANSFER:
                changes.append(Change(from_ns(row.exchange_time), row.asset, Decimal(row.amount)))
    return dict(funds), sorted(changes, key=lambda each: each.time)


def contract_changes(markets: Sequence[MarketTerms], fills: Sequence[Fill]) -> Iterator[Change]:
    """What the fills in contracts have exchanged, including their fees."""
    by_name = {market.name: market for market in markets}
    for fill in fills:
        if isinstance(fill, FuturesFill):
            market = by_name[fill.symbol]
            bought = fill.quantity if fill.side == pb.SIDE_BUY else -fill.quantity
            yield Change(fill.time, market.base, bought)
            yield Change(fill.time, market.quote, -bought * fill.price - fill.fee)


def _futures_reports(reader: ExchangeReader, markets: Sequence[MarketTerms]) -> Iterable[pb.Report]:
    """The executions and events in the futures wallet, in the order in which they have happened."""

    def read(**kind: Any) -> Iterator[pb.Report]:
        for page in reader.pages(reader.past_reports, since=0, limit=MAX_PAGE_ROWS, **kind):
            yield from (report for report in page.reports if report.HasField("futures"))

    has_contracts = any(market.is_contract for market in markets)
    executions = read(executions=True) if has_contracts else ()
    return heapq.merge(executions, read(events=True), key=lambda report: report.sequence)


def wallet_changes(reports: Iterable[pb.Report]) -> Iterator[Change]:
    """The payments among the consecutive fills and events of a futures wallet.

    The insurance fund's clearance names no contract.  But it directly follows the fills that have closed its positions.
    """
    closing: list[pb.Report] = []
    for report in reports:
        event = report.futures
        if report.exec_type == ReportType.TRADE:
            closing = [*(each for each in closing if _are_liquidated_together(each, report)), report]
        elif cause := _CAUSES_OF_EVENTS.get(event.event):
            payment = Change(from_ns(report.exchange_time), event.asset, Decimal(event.amount), cause)
            if cause == "liquidation" and closing:
                yield from _shares_of(payment, closing)
            else:
                yield _caused_by(report, payment)


def _are_liquidated_together(earlier: pb.Report, later: pb.Report) -> bool:
    are_cross = all(fill.futures.liquidation and not fill.futures.isolated for fill in (earlier, later))
    return are_cross and earlier.index == later.index


def _shares_of(payment: Change, fills: Sequence[pb.Report]) -> Iterator[Change]:
    """Split a payment by the notionals of fills.  The shares add up exactly."""
    notionals = [Decimal(fill.last_px) * Decimal(fill.last_qty) for fill in fills]
    shares = [(payment.amount * each / sum(notionals)).quantize(payment.amount) for each in notionals]
    shares[-1] += payment.amount - sum(shares)
    for fill, share in zip(fills, shares, strict=True):
        yield _caused_by(fill, payment._replace(amount=share))


def _caused_by(report: pb.Report, payment: Change) -> Change:
    side = POSITION_SIDES.get(report.futures.position_side, "")
    return payment._replace(contract=report.symbol, position_side=side)
