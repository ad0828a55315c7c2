"""What the page needs beyond Binance's interface: phases, positions, the wallet and the ranking.

See docs/specifications/page-routes.md.
"""

from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from functools import partial
from typing import Any, Final

from aiohttp.web import Response

from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.desk.names import read_names
from matchengine.gateways.web.desk.profit import Ranking, UnknownProfitError, redeemed_by_asset, traded
from matchengine.gateways.web.market.listing import Listing
from matchengine.gateways.web.market.market_methods import all_markets
from matchengine.gateways.web.market.market_table import Market, Wanted
from matchengine.gateways.web.market.markets import futures_name, market_of
from matchengine.gateways.web.server.api_errors import unsupported
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import EXACT, milliseconds, plain
from matchengine.gateways.web.server.operations import LIST_WEIGHT, ApiOperation
from matchengine.gateways.web.server.paging import in_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import Contract
from matchengine.venue.client.arguments import phase_name

#: These fields of a position are null in a row for all redeemed markets.
_OF_ONE_MARKET: Final = (
    *("symbol", "base", "quantity", "held", "bought", "sold"),
    *("avgBuyPrice", "avgSellPrice", "fees", "baseFees", "lastPrice"),
)


def _market_row(status: pb.InstrumentStatusResponse, quote: str) -> dict[str, Any]:
    market = market_of(status, quote)
    assets = status.instrument.assets
    return {
        "symbol": market.symbol,
        "base": market.base,
        "quote": market.quote,
        "tick": status.instrument.tick_size,
        "lot": status.instrument.lot_size,
        "hasAssets": status.instrument.HasField("assets"),
        "heldFee": 0 if assets.fee_mode == pb.FEE_MODE_RECEIVED else assets.max_fee,
        "phase": phase_name(status.rules.phase),
        "closesAt": milliseconds(status.rules.closes_at) or None,
        "phaseEnds": milliseconds(status.phase_ends) or None,
        "hasClosingAuction": bool(status.rules.closing_auction_at),
        "lastPrice": status.last_price or None,
        "auctionPrice": status.auction_price or None,
        "auctionQty": status.auction_quantity or None,
    }


def _contract_row(status: pb.InstrumentStatusResponse, contract: Contract) -> dict[str, Any]:
    name = futures_name(contract.instrument.symbol)
    terms = contract.terms
    return _market_row(status, terms.asset) | {
        "futuresSymbol": name,
        "base": name.removesuffix(terms.asset) or name,
        "quote": terms.asset,
        "takerFee": terms.taker_fee,
        "maxLeverage": max(bracket.max_leverage for bracket in terms.brackets),
    }


def _row_of(quote: str, market: Market) -> dict[str, Any]:
    if market.contract_row:
        return _contract_row(market.status(), market.contract())
    return _market_row(market.status(), quote)


def _on_the_page(listing: Listing) -> list[str]:
    return [*listing.symbols, *listing.perpetuals]


async def _closing_by_calendar(desk: Desk) -> set[str]:
    """The markets whose calendars have a closing auction."""
    calendars = (await desk.server.reader.calendars()).calendars
    closing = (each for each in calendars if any("closing-auction" in entry for entry in each.definition.phases))
    return {symbol for calendar in closing for symbol in calendar.symbols}


async def markets_of_page(desk: Desk, call: Call) -> list[Market]:
    """All spot markets and contracts, with their statuses and terms."""
    return await all_markets(desk, call, _on_the_page, Wanted(status=True, contract=True))


async def markets(desk: Desk, call: Call) -> dict[str, Any]:
    """All spot markets and contracts with their phases, of which Binance knows fewer."""
    found = await markets_of_page(desk, call)
    rows = await desk.market_data.table.answers(_row_of, found, partial(_row_of, desk.server.settings.quote))
    may_have_calendar = any(row["phaseEnds"] for row in rows)
    if may_have_calendar and (closing := await _closing_by_calendar(desk)):
        rows = [row | {"hasClosingAuction": True} if row["symbol"] in closing else row for row in rows]
    return {
        "hasRanking": bool(desk.server.settings.ranking),
        "markets": [row for row in rows if "futuresSymbol" not in row],
        "contracts": [row for row in rows if "futuresSymbol" in row],
        "time": desk.server.clock.now_ms(),
    }


async def who_am_i(desk: Desk, call: Call) -> dict[str, Any]:
    """Whose key has signed the call."""
    assert call.key is not None
    if call.key.operator:
        return {"role": "operator", "name": call.key.operator}
    name = read_names(desk.server.settings.keys.path).get(call.account, call.trader)
    return {"role": "trader", "account": call.account, "name": name}


async def positions(desk: Desk, call: Call) -> list[dict[str, Any]]:
    """The account's positions in listed markets, with their profits at the last prices; then its redeemed profits."""
    reader = desk.server.reader_of(call)
    rows = []
    account = await reader.account_status(omit_settled=True)
    held = [each for each in traded(account) if not each.delisted]
    desk.server.limiter.charge(call.client, len(held))
    for position, status in zip(held, await desk.market_data.statuses([each.symbol for each in held]), strict=True):
        market = market_of(status, desk.server.settings.quote)
        row = dict.fromkeys(("baseFees", "held", "profit")) | {
            "symbol": position.symbol,
            "base": market.base,
            "quantity": position.quantity,
            "bought": position.bought,
            "sold": position.sold,
            "avgBuyPrice": position.bought_avg_px or None,
            "avgSellPrice": position.sold_avg_px or None,
            "fees": position.fees,
            "lastPrice": status.last_price or None,
            "asset": market.quote,
        }
        with suppress(UnknownProfitError):
            base_fees = await desk.contest.profits.base_fees_of(reader, position, status)
            row["baseFees"] = plain(base_fees)
            row["held"] = plain(EXACT.subtract(Decimal(position.quantity), base_fees))
            row["profit"] = plain(await desk.contest.profits.of(reader, position, status, status.last_price))
        rows.append(row)
    for asset, redeemed in redeemed_by_asset(account).items():
        rows.append(dict.fromkeys(_OF_ONE_MARKET) | {"profit": plain(redeemed), "asset": asset})
    return rows


async def wallet(desk: Desk, call: Call) -> dict[str, Any]:
    """The parts of the futures wallet's balance, and the latest liquidations."""
    reader = desk.server.reader_of(call)
    async with in_time():
        return await desk.statements[reader.cluster.id, call.account].read(reader)


async def ranking(desk: Desk, _call: Call) -> Ranking:
    """The accounts of ``--ranking`` by their profits."""
    if not desk.server.settings.ranking:
        raise unsupported("this gateway has no ranking; `matchengine web --ranking 1-30` shows one", 404)
    return await desk.contest.shared_ranking()


async def ranking_file(desk: Desk, call: Call) -> Response:
    """The ranking as a CSV file."""
    headers = {"Content-Disposition": 'attachment; filename="ranking.csv"'}
    return Response(text=(await ranking(desk, call)).csv(), headers=headers, content_type="text/csv")


PAGE_OPERATIONS: Final[Sequence[ApiOperation[Desk]]] = (
    ApiOperation("GET", "/markets", "", markets),
    ApiOperation("GET", "/ranking", "", ranking),
    ApiOperation("GET", "/ranking.csv", "", ranking_file),
    ApiOperation("GET", "/whoami", "", who_am_i, is_signed=True, is_for_operators=None),
    ApiOperation("GET", "/positions", "", positions, is_signed=True),
    ApiOperation("GET", "/wallet", "", wallet, is_signed=True, weight=LIST_WEIGHT),
)
