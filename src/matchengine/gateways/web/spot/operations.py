"""The methods of the spot market, each for REST and for requests by WebSocket alike.

After its method, a row has its weight at Binance, and its meaning for faults and drills.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from matchengine.gateways.web.market import market_methods as market
from matchengine.gateways.web.market.markets import PERPETUAL
from matchengine.gateways.web.server.actions import Action, Subject
from matchengine.gateways.web.server.api_errors import BAD_SYMBOL, ApiError, only_a_contract
from matchengine.gateways.web.server.binance_weights import UNCOUNTED, by_symbol
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.operations import LIST_WEIGHT, ApiOperation, weights_of
from matchengine.gateways.web.spot import account_methods as account
from matchengine.gateways.web.spot import info_methods as info
from matchengine.gateways.web.spot import order_list_methods as lists
from matchengine.gateways.web.spot import order_methods as order
from matchengine.gateways.web.spot import wallet_methods as wallet
from matchengine.gateways.web.spot import weights
from matchengine.gateways.web.spot.spot import Spot

COINS: Final = "/sapi/v1/capital/config/getall"

_public: Final[type[ApiOperation[Spot]]] = ApiOperation
_signed = partial(_public, is_signed=True)
#: With many rows.
_large = partial(_public, weight=LIST_WEIGHT)
_signed_large = partial(_signed, weight=LIST_WEIGHT)

#: The methods for the orders of an account, and for what they have changed.
_OF_ORDERS: Final[Sequence[ApiOperation[Spot]]] = (
    _signed("POST", "order", "order.place", order.place, 0, Action.PLACE, overlaps=True),
    _signed("POST", "order/test", "order.test", order.try_out, weights.of_test),
    _signed("GET", "order", "order.status", account.status, 4, Action.QUERY),
    _signed("DELETE", "order", "order.cancel", order.cancel, 0, Action.CANCEL, overlaps=True),
    _signed(
        "POST", "order/cancelReplace", "order.cancelReplace", order.cancel_and_place, 0, Action.REPLACE, overlaps=True
    ),
    _signed("PUT", "order/amend/keepPriority", "order.amend.keepPriority", order.amend, 4, Action.AMEND),
    _signed("PUT", "/order", "", order.change, UNCOUNTED),
    _signed_large("GET", "openOrders", "openOrders.status", account.open_orders, by_symbol(6, 80), Action.OPEN_ORDERS),
    _signed("DELETE", "openOrders", "openOrders.cancelAll", order.cancel_all, 0, Action.CANCEL_ALL),
    _signed("POST", "countdownCancelAll", "countdownCancelAll", order.cancel_all_later, UNCOUNTED, Action.COUNTDOWN),
    _signed_large("GET", "allOrders", "allOrders", account.all_orders, 20, Action.PAST_ORDERS),
    _signed_large("GET", "myTrades", "myTrades", account.own_trades, weights.of_own_trades, Action.OWN_TRADES),
    _signed("GET", "account", "account.status", account.account, 20, Action.HOLDINGS),
    _signed("GET", "account/commission", "account.commission", account.commission, 20),
    _signed_large("GET", "order/amendments", "order.amendments", account.amendments, 4),
    _signed("POST", "orderList/oco", "orderList.place.oco", lists.place, 0, Action.PLACE, Subject.LIST),
    _signed(
        "POST", "order/oco", "orderList.place", partial(lists.place, is_old_form=True), 0, Action.PLACE, Subject.LIST
    ),
    _signed("GET", "orderList", "orderList.status", lists.status, 4, Action.QUERY, Subject.LIST),
    _signed("DELETE", "orderList", "orderList.cancel", lists.cancel, 0, Action.CANCEL, Subject.LIST),
    _signed_large(
        "GET", "openOrderList", "openOrderLists.status", lists.open_lists, 6, Action.OPEN_ORDERS, Subject.LIST
    ),
    _signed_large("GET", "allOrderList", "allOrderLists", lists.all_lists, 20, Action.PAST_ORDERS, Subject.LIST),
)


def _of_spot(operation: ApiOperation[Spot]) -> ApiOperation[Spot]:
    """The operation without contracts."""

    async def handle(spot: Spot, call: Call) -> Any:
        symbol = call.parameters.peek("symbol")
        may_be_contract = symbol.endswith(PERPETUAL) or symbol in spot.market_data.hidden
        # Other symbols go to the exchange without a read.
        if may_be_contract:
            await spot.market_data.ever_listed(call.parameters.text("symbol"))
        try:
            return await operation.handle(spot, call)
        except ApiError as error:
            is_unlisted = error.code == BAD_SYMBOL[0]
            if is_unlisted and await spot.market_data.has_stand_in(symbol):
                raise only_a_contract(symbol) from None
            raise

    return replace(operation, handle=handle)


OPERATIONS: Final[Sequence[ApiOperation[Spot]]] = (
    _public("GET", "ping", "ping", market.ping, 1, ignores_parameters=True),
    _public("GET", "time", "time", market.server_time, 1, ignores_parameters=True),
    _public("GET", "exchangeInfo", "exchangeInfo", info.exchange_info, 20),
    _large("GET", "depth", "depth", market.depth, weights.of_depth, Action.DEPTH),
    _large("GET", "trades", "trades.recent", market.trades, 25, Action.PRICES),
    _large("GET", "historicalTrades", "trades.historical", market.trades, 25, Action.PRICES),
    _large("GET", "aggTrades", "trades.aggregate", partial(market.trades, are_aggregates=True), 4, Action.PRICES),
    _large("GET", "klines", "klines", market.candles, 2, Action.CANDLES),
    _large("GET", "uiKlines", "uiKlines", market.candles, 2, Action.CANDLES),
    _public("GET", "avgPrice", "avgPrice", market.average_price, 2, Action.PRICES),
    _public("GET", "ticker/24hr", "ticker.24hr", market.day, weights.of_day, Action.PRICES),
    _public(
        "GET", "ticker", "ticker", market.rolling_window, weights.of_windows, Action.PRICES, weight=market.WINDOW_WEIGHT
    ),
    _public(
        "GET",
        "ticker/tradingDay",
        "ticker.tradingDay",
        market.trading_day,
        weights.of_windows,
        Action.PRICES,
        weight=market.WINDOW_WEIGHT,
    ),
    _public("GET", "ticker/price", "ticker.price", market.last_price, by_symbol(2, 4), Action.PRICES),
    _public("GET", "ticker/bookTicker", "ticker.book", market.best_prices, by_symbol(2, 4), Action.PRICES),
    _public("GET", "/sapi/v1/system/status", "", market.system_status, UNCOUNTED),
    _of_spot(_signed("GET", "/sapi/v1/asset/tradeFee", "", info.trade_fees, UNCOUNTED)),
    _signed("GET", "/sapi/v1/account/apiRestrictions", "", wallet.key_rights, UNCOUNTED),
    _signed("GET", "/sapi/v1/account/status", "", wallet.account_status, UNCOUNTED),
    _signed("GET", "/sapi/v1/account/apiTradingStatus", "", wallet.trading_status, UNCOUNTED),
    _signed("GET", "/sapi/v1/account/info", "", wallet.products, UNCOUNTED),
    _signed("GET", "/sapi/v1/bnbBurn", "", wallet.fees_in_bnb, UNCOUNTED),
    _signed_large("GET", COINS, "", wallet.coins, UNCOUNTED, ignores_parameters=True),
    _signed("GET", "/sapi/v1/asset/assetDetail", "", wallet.asset_details, UNCOUNTED),
    _signed_large("POST", "/sapi/v3/asset/getUserAsset", "", wallet.owned_assets, UNCOUNTED, Action.HOLDINGS),
    _signed("POST", "/sapi/v1/asset/get-funding-asset", "", wallet.funding_assets, UNCOUNTED),
    _signed("GET", "rateLimit/order", "account.rateLimits.orders", info.order_rate, 40),
    _of_spot(_signed("GET", "myFilters", "myFilters", info.own_filters, 40, weight=40)),
    *map(_of_spot, _OF_ORDERS),
)
WEIGHTS: Final = weights_of(OPERATIONS) | weights.OF_CONNECTIONS
