"""The routes of Binance's USD-M futures.

After its method, a row has its weight at Binance, and its meaning for faults and drills.  A row with a ``name`` is
also a method of the WebSocket API.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from http import HTTPStatus
from typing import Any, Final

from matchengine.gateways.web.futures import account_methods as account
from matchengine.gateways.web.futures import info_methods as info
from matchengine.gateways.web.futures import money_queries as money
from matchengine.gateways.web.futures import order_methods as order
from matchengine.gateways.web.futures import order_queries as query
from matchengine.gateways.web.futures import setting_methods as setting
from matchengine.gateways.web.futures import weights
from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.refusals import check_period
from matchengine.gateways.web.market import market_methods as market
from matchengine.gateways.web.server.actions import Action, Subject
from matchengine.gateways.web.server.api_errors import TIMEOUT, ApiError
from matchengine.gateways.web.server.binance_ids import call_with_exchange_id, shown_response
from matchengine.gateways.web.server.binance_weights import UNCOUNTED, Weight, by_symbol
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.operations import LIST_WEIGHT, ApiOperation
from matchengine.v1 import exchange_pb2 as pb


def _public(
    route: str,
    method: Callable[[Futures, Call], Awaitable[Any]],
    binance_weight: Weight | None,
    action: Action = Action.OTHER,
    subject: Subject = Subject.ORDER,
    *,
    name: str = "",
    **options: Any,
) -> ApiOperation[Futures]:
    """A route such as ``GET v1/ping``, which is below ``/fapi/`` unless its path begins with a slash.

    Unlike in the spot market, Binance ignores parameters that it does not know.
    """

    async def handle(futures: Futures, call: Call) -> Any:
        try:
            if futures.server.as_binance and call.account:
                is_lower_bound = method is query.all_orders
                response = await call_with_exchange_id(partial(method, futures), call, is_lower_bound=is_lower_bound)
                return shown_response(response)
            return await method(futures, call)
        except ApiError as error:
            # A browser would resend after this status by itself, and the page would not know of the first attempt.
            if error.code == TIMEOUT[0] and not call.is_click:
                error.status = HTTPStatus.REQUEST_TIMEOUT.value
            raise

    verb, path = route.split()
    whole_path = path if path.startswith("/") else f"/fapi/{path}"
    return ApiOperation(
        verb,
        whole_path,
        name,
        handle,
        binance_weight,
        action,
        subject,
        ignores_parameters=True,
        check=check_period,
        **options,
    )


_signed = partial(_public, is_signed=True)
#: With many rows.
_large = partial(_public, weight=LIST_WEIGHT)
_history = partial(_signed, weight=LIST_WEIGHT)

FUTURES_OPERATIONS: Final[Sequence[ApiOperation[Futures]]] = (
    _public("GET v1/ping", market.ping, 1),
    _public("GET v1/time", market.server_time, 1),
    _public("GET v1/exchangeInfo", info.exchange_info, 1),
    _large("GET v1/depth", info.depth, weights.OF_DEPTH, Action.DEPTH, name="depth"),
    _large("GET v1/trades", info.trades, 5, Action.PRICES),
    _large("GET v1/historicalTrades", info.trades, 200, Action.PRICES, needs_key=True),
    _large("GET v1/aggTrades", info.aggregate_trades, 20, Action.PRICES),
    _large("GET v1/klines", info.candles, weights.OF_CANDLES, Action.CANDLES),
    _large("GET v1/continuousKlines", info.continuous_candles, weights.OF_CANDLES, Action.CANDLES),
    _large("GET v1/markPriceKlines", info.mark_candles, weights.OF_CANDLES, Action.CANDLES),
    _large("GET v1/indexPriceKlines", partial(info.mark_candles, name="pair"), weights.OF_CANDLES),
    _public("GET v1/premiumIndex", info.marks, by_symbol(1, 10), Action.PRICES),
    _large("GET v1/fundingRate", info.fundings, 0),
    _public("GET v1/fundingInfo", info.funding_terms, 0),
    _public("GET v1/openInterest", info.open_interest, 1),
    _public("GET v1/ticker/24hr", info.day, by_symbol(1, 40), Action.PRICES),
    _public("GET v1/ticker/price", info.last_price, by_symbol(1, 2), Action.PRICES),
    _public("GET v2/ticker/price", info.last_price, by_symbol(1, 2), Action.PRICES, name="ticker.price"),
    _public("GET v1/ticker/bookTicker", info.best_prices, by_symbol(2, 5), Action.PRICES, name="ticker.book"),
    _signed("POST v1/order", order.place, 0, Action.PLACE, overlaps=True, name="order.place"),
    _signed("POST v1/order/test", order.try_out, 0),
    _signed("PUT v1/order", order.amend, 0, Action.AMEND, name="order.modify"),
    _signed("DELETE v1/order", order.cancel, 1, Action.CANCEL, overlaps=True, name="order.cancel"),
    _signed("POST v1/batchOrders", order.place_batch, 5, Action.PLACE, weight=LIST_WEIGHT),
    _signed("PUT v1/batchOrders", order.amend_batch, 5, Action.AMEND, weight=LIST_WEIGHT),
    _signed("DELETE v1/batchOrders", order.cancel_batch, 1, Action.CANCEL, weight=LIST_WEIGHT),
    _signed("DELETE v1/allOpenOrders", partial(order.cancel_all, scope=pb.ORDER_SCOPE_BOOK), 1, Action.CANCEL_ALL),
    _signed("POST v1/countdownCancelAll", order.cancel_all_later, 10, Action.COUNTDOWN),
    _signed(
        "POST v1/algoOrder",
        order.place_conditional,
        0,
        Action.PLACE,
        Subject.CONDITIONAL,
        overlaps=True,
        name="algoOrder.place",
    ),
    _signed(
        "DELETE v1/algoOrder",
        order.cancel_conditional,
        1,
        Action.CANCEL,
        Subject.CONDITIONAL,
        overlaps=True,
        name="algoOrder.cancel",
    ),
    _signed(
        "DELETE v1/algoOpenOrders",
        partial(order.cancel_all, scope=pb.ORDER_SCOPE_CONDITIONAL),
        1,
        Action.CANCEL_ALL,
        Subject.CONDITIONAL,
    ),
    _signed("GET v1/order", query.status, 1, Action.QUERY, name="order.status"),
    _signed("GET v1/openOrder", query.open_order, 1, Action.QUERY_IF_OPEN),
    _history("GET v1/openOrders", query.open_orders, by_symbol(1, 40), Action.OPEN_ORDERS),
    _signed("GET v1/algoOrder", query.conditional_status, 1, Action.QUERY, Subject.CONDITIONAL),
    _history(
        "GET v1/openAlgoOrders",
        query.open_conditional_orders,
        by_symbol(1, 40),
        Action.OPEN_ORDERS,
        Subject.CONDITIONAL,
    ),
    _history("GET v1/allOrders", query.all_orders, 5, Action.PAST_ORDERS),
    _history("GET v1/allAlgoOrders", query.all_conditional_orders, 5, Action.PAST_ORDERS, Subject.CONDITIONAL),
    _history("GET v1/forceOrders", query.liquidations, by_symbol(20, 50)),
    _history("GET v1/orderAmendment", query.amendments, 1),
    _history("GET v1/userTrades", money.own_trades, 5, Action.OWN_TRADES),
    _history("GET v1/income", money.income, 30),
    _history("GET v1/positionMargin/history", money.margin_moves, 1),
    _signed("GET v2/account", account.account_v2, 5, Action.HOLDINGS, name="account.status"),
    _signed("GET v3/account", account.account_v3, 5, Action.HOLDINGS, name="v2/account.status"),
    _signed("GET v2/balance", account.balances, 5, name="account.balance"),
    _signed("GET v3/balance", account.balances, 5, name="v2/account.balance"),
    _signed("GET v2/positionRisk", account.positions_v2, 5, Action.HOLDINGS, name="account.position"),
    _signed("GET v3/positionRisk", account.positions_v3, 5, Action.HOLDINGS, name="v2/account.position"),
    _signed("GET v1/accountConfig", account.account_settings, 5),
    _signed("GET v1/symbolConfig", account.symbol_settings, 5),
    _signed("GET v1/leverageBracket", account.brackets, 1),
    _signed("GET v1/commissionRate", account.commission, 20),
    _signed("GET v1/rateLimit/order", account.order_rate, 1),
    _signed("GET v1/feeBurn", partial(account.switched_off, name="feeBurn"), 30),
    _signed("GET v1/multiAssetsMargin", partial(account.switched_off, name="multiAssetsMargin"), 30),
    _signed("GET v1/positionSide/dual", account.position_mode, 30),
    _signed("POST v1/leverage", setting.set_leverage, 1),
    _signed("POST v1/marginType", setting.set_margin_type, 1),
    _signed("POST v1/positionSide/dual", setting.set_position_mode, 1),
    _signed("POST v1/multiAssetsMargin", setting.set_asset_mode, 1),
    _signed("POST v1/positionMargin", setting.move_margin, 1),
    _public("POST v1/listenKey", setting.open_stream, 1, needs_key=True, name="userDataStream.start"),
    _public("PUT v1/listenKey", setting.renew_stream, 1, needs_key=True, name="userDataStream.ping"),
    _public("DELETE v1/listenKey", setting.close_stream, 1, needs_key=True, name="userDataStream.stop"),
    _signed("POST /sapi/v1/asset/transfer", partial(setting.transfer, types=setting.TRANSFER_TYPES), UNCOUNTED),
    _signed("POST /sapi/v1/futures/transfer", setting.transfer, UNCOUNTED),
    _history("GET /sapi/v1/asset/transfer", money.transfers, UNCOUNTED),
)
#: The routes and methods that take an API key, and ignore a signature.
NEEDING_ONLY_A_KEY: Final = frozenset(name for each in FUTURES_OPERATIONS if each.needs_key for name in each.names)
