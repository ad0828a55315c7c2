"""What the commands and the routes of futures print, as things and their facts."""

import json

from surface_of_output import printed, requested

from matchengine.up.venue_file.model import FUND_ACCOUNT

FUTURES_VENUE = """\
extends = "binance_futures"

[venue]
port = 0
web = "127.0.0.1:0"
test = true
clock_start = 2199-01-04T10:55:00Z
clock_speed = 0
"""
#: Each gets ``--json``, and then ``--csv`` if it has that.  Alice keeps an isolated position, and Bob is liquidated.
CALLS = f"""
futures add SOL-PERP --asset USDT --fund-account {FUND_ACCOUNT} --tick 1 --lot 0.01
futures exempt 3
futures mark BTCUSDT-PERP 50000
futures funding-rate BTCUSDT-PERP 0.0002
futures transfer 100
futures transfer 999999999
futures position-mode hedge --account 4
futures leverage BTCUSDT-PERP 5
futures margin-type BTCUSDT-PERP isolated
futures margin-type BTCUSDT-PERP isolated --account 2
submit BTCUSDT-PERP sell 5 50000 --id 1 --account 3
submit BTCUSDT-PERP buy 5 49900 --id 2 --account 3
submit BTCUSDT-PERP buy 0.1 --id 1
submit BTCUSDT-PERP buy 0.1 --id 1 --account 2
submit BTCUSDT-PERP sell 0.01 51000 --reduce-only --id 2
submit BTCUSDT-PERP sell --stop 45000 --close-position --by-mark --id 3
futures margin BTCUSDT-PERP 2.5
fees set 1 BTCUSDT-PERP --maker-fee 0 --taker-fee 300
fees show 1
test set-funding-rate BTCUSDT-PERP 0.0003
test advance --hours 8
test set-mark BTCUSDT-PERP 47000
test set-mark BTCUSDT-PERP 50000
futures list
futures wallet
futures positions BTCUSDT-PERP
futures history
statement
test fills alice
test open-orders alice
test balances alice
test wallet alice
test positions alice
test conditional-orders alice
test liquidations bob
"""
SYMBOL = "symbol=BTCUSDT"
BID = f"{SYMBOL}&side=BUY&type=LIMIT&timeInForce=GTC&quantity=0.01"
STOP = f"{SYMBOL}&algoType=CONDITIONAL&side=SELL&type=STOP_MARKET&quantity=0.01&triggerPrice=48000"
BATCH = json.dumps([dict(pair.split("=") for pair in f"{BID}&price=49000".split("&"))], separators=(",", ":"))
#: Alice asks each of them about the symbol, after her orders.
QUERIES = """
v1/time v1/exchangeInfo v1/depth v1/trades v1/historicalTrades v1/aggTrades v1/premiumIndex v1/fundingRate
v1/fundingInfo v1/openInterest v1/ticker/24hr v1/ticker/price v2/ticker/price v1/ticker/bookTicker v1/openOrders
v1/openAlgoOrders v1/allOrders v1/allAlgoOrders v1/userTrades v1/income v1/positionMargin/history v2/account v3/account
v2/balance v3/balance v2/positionRisk v3/positionRisk v1/accountConfig v1/symbolConfig v1/leverageBracket
v1/commissionRate v1/rateLimit/order v1/feeBurn v1/multiAssetsMargin v1/positionSide/dual
"""
#: By whose key.
ORDERS = f"""
alice POST /fapi/v1/order {BID}&price=50000&newOrderRespType=RESULT
alice POST /fapi/v1/order {BID}&price=49000&newClientOrderId=a
alice POST /fapi/v1/order {BID}&price=49000.01
alice POST /fapi/v1/order/test {BID}&price=49000
alice POST /fapi/v1/batchOrders batchOrders={BATCH}
alice PUT /fapi/v1/order {BID}&price=49100&origClientOrderId=a
alice GET /fapi/v1/order {SYMBOL}&origClientOrderId=a
alice GET /fapi/v1/openOrder {SYMBOL}&origClientOrderId=a
alice GET /fapi/v1/orderAmendment {SYMBOL}&origClientOrderId=a
alice DELETE /fapi/v1/order {SYMBOL}&origClientOrderId=a
alice POST /fapi/v1/algoOrder {STOP}&clientAlgoId=b
alice GET /fapi/v1/algoOrder clientAlgoId=b
alice DELETE /fapi/v1/algoOrder clientAlgoId=b
"""
OTHER_REQUESTS = f"""
- GET /fapi/v1/klines {SYMBOL}&interval=1h
- GET /fapi/v1/markPriceKlines {SYMBOL}&interval=1h
alice GET /fapi/v1/allOrders
alice POST /fapi/v1/countdownCancelAll {SYMBOL}&countdownTime=0
alice DELETE /fapi/v1/allOpenOrders {SYMBOL}
alice DELETE /fapi/v1/algoOpenOrders {SYMBOL}
alice POST /fapi/v1/positionMargin {SYMBOL}&amount=1&type=1
alice POST /fapi/v1/listenKey
alice POST /sapi/v1/asset/transfer type=MAIN_UMFUTURE&asset=USDT&amount=1
alice POST /sapi/v1/futures/transfer type=2&asset=USDT&amount=1
alice GET /sapi/v1/asset/transfer type=MAIN_UMFUTURE
bob GET /fapi/v1/forceOrders
bob GET /wallet
admin GET /operator/accounts
admin GET /operator/trades symbol=BTCUSDT-PERP
bob POST /fapi/v1/leverage {SYMBOL}&leverage=3
bob POST /fapi/v1/marginType {SYMBOL}&marginType=CROSSED
bob POST /fapi/v1/positionSide/dual dualSidePosition=true
"""


def futures_answers(exchange):
    (exchange.directory / "venue.toml").write_text(FUTURES_VENUE)
    ready = exchange.up("venue.toml")
    yield from printed(exchange, CALLS.split("\n"))
    queries = "\n".join(f"alice GET /fapi/{path} {SYMBOL}" for path in QUERIES.split())
    for lines in (ORDERS, queries, OTHER_REQUESTS):
        yield from requested(exchange, ready, lines)
