"""The wallet, the positions and the settings of an account by REST."""

from decimal import Decimal

from futures_callers import picked

from matchengine.gateways.web.futures import history

TRANSFER = "/sapi/v1/asset/transfer"


def test_every_form_of_the_account_has_the_same_figures(venue, bot):
    assert bot("POST leverage", leverage=10)["leverage"] == 10
    assert bot.code("POST marginType", marginType="ISOLATED") == 200
    bot.market("BUY")
    bot.limit("BUY", "49000")
    venue.set_mark("BTCUSDT", "51000")
    names = "totalWalletBalance totalUnrealizedProfit totalMarginBalance totalMaintMargin totalInitialMargin"
    for version in ("v2", "v3"):
        account = bot(f"GET {version}/account")
        assert picked(account, names) == [9997.5, 100, 10097.5, 20.4, 1000]
        assert picked(account["positions"][0], "symbol positionAmt isolatedMargin") == ["BTCUSDT", 0.1, 597.5]
        (balance,) = bot(f"GET {version}/balance")
        assert picked(balance, "asset balance crossWalletBalance availableBalance") == ["USDT", 9997.5, 9500, 9010]
        (position,) = bot(f"GET {version}/positionRisk")
        assert picked(position, "entryPrice markPrice unRealizedProfit notional") == [50000, 51000, 100, 5100]
        assert position["liquidationPrice"].startswith("45205.8")
    settings = [picked(row, "symbol leverage marginType") for row in bot("GET v2/positionRisk", symbol=None)]
    assert settings == [["BTCUSDT", 10, "isolated"], ["ETHUSDT", 20, "cross"]]
    assert len(bot("GET v3/positionRisk", symbol=None)) == 1
    assert picked(bot("GET symbolConfig")[0], "leverage marginType") == [10, "ISOLATED"]


def test_settings_are_refused_with_binances_codes(bot):
    def codes():
        return [
            bot.code("POST marginType", marginType="ISOLATED"),
            bot.code("POST positionSide/dual", dualSidePosition="true"),
        ]

    assert bot.code("POST marginType", marginType="CROSSED") == -4046
    assert bot.code("POST positionSide/dual", dualSidePosition="False") == -4059
    assert bot("POST leverage", leverage=1000)["msg"] == "Leverage 1000 is not valid"
    assert [bot.code("POST multiAssetsMargin", multiAssetsMargin=it) for it in ("true", "false")] == [-1020, -4171]
    bot.limit("BUY", "49000")
    assert codes() == [-4047, -4067]
    bot("DELETE allOpenOrders")
    bot.market("BUY", "1")
    assert codes() == [-4048, -4068]
    assert bot.code("POST leverage", leverage=2) == -2028
    assert bot.code("POST positionMargin", amount=1, type=1) == -4049


def test_hedge_mode_has_two_positions(bot):
    bot("POST positionSide/dual", dualSidePosition="true")
    assert bot("GET positionSide/dual") == {"dualSidePosition": True}
    assert bot.market("BUY")["code"] == -4061
    bot.market("BUY", positionSide="LONG")
    bot.market("SELL", "0.2", positionSide="SHORT")
    positions = [picked(row, "positionSide positionAmt") for row in bot("GET v2/positionRisk")]
    assert positions == [["LONG", 0.1], ["SHORT", -0.2]]


def test_margin_is_added_and_taken_back(bot):
    bot("POST marginType", marginType="ISOLATED")
    bot.market("BUY")
    assert bot.code("POST leverage", leverage=5) == -4161
    assert [bot.code("POST positionMargin", amount=20000, type=kind) for kind in (1, 2)] == [-4050, -4051]
    assert bot.code("POST positionMargin", amount=100, type=1) == bot.code("POST positionMargin", amount=40, type=2)
    assert picked(bot("GET v3/positionRisk")[0], "isolatedWallet") == [307.5]
    assert [picked(row, "type amount") for row in bot("GET positionMargin/history")] == [[1, 100], [2, 40]]


def test_a_transfer_moves_money_between_spot_and_futures(bot):
    def transfer(kind, amount, asset="USDT"):
        return bot(f"POST {TRANSFER}", type=kind, asset=asset, amount=amount)

    transfer("MAIN_UMFUTURE", 300)
    moved = transfer("UMFUTURE_MAIN", 100)
    assert picked(bot("GET v3/balance")[0], "balance") == [10200]
    spot = {row["asset"]: float(row["free"]) for row in bot("GET /api/v3/account", symbol=None)["balances"]}
    assert spot["USDT"] == 800
    (row,) = bot(f"GET {TRANSFER}", type="UMFUTURE_MAIN")["rows"]
    assert picked(row, "amount tranId") == [100, moved["tranId"]]
    refused = [("MAIN_UMFUTURE", 801), ("UMFUTURE_MAIN", 10201), ("MAIN_UMFUTURE", 1, "BTC"), ("MAIN_MARGIN", 1)]
    assert [transfer(*each)["code"] for each in refused] == [-5013, -5013, -3027, -1020]
    assert bot("GET /sapi/v1/account/apiRestrictions", symbol=None)["enableFutures"]


def test_a_liquidation_is_listed_however_many_orders_follow_it(venue, bot, monkeypatch):
    monkeypatch.setattr(history, "MAX_PAGE_ROWS", 2)
    bot("POST marginType", marginType="ISOLATED")
    bot.market("BUY")
    venue.set_mark("BTCUSDT", "47700")
    for _ in range(3):
        bot.limit("BUY", "47000")
    (forced,) = bot("GET forceOrders")
    assert forced["clientOrderId"].startswith("autoclose-")


def test_the_income_of_a_liquidated_position_adds_up_to_the_wallet(venue, bot):
    bot("POST marginType", marginType="ISOLATED")
    bot.market("BUY")
    venue.advance(hours=8)
    venue.set_mark("BTCUSDT", "47700")
    (forced,) = bot("GET forceOrders")
    assert forced == bot("GET allOrders")[-1]
    assert forced["clientOrderId"].startswith("autoclose-")
    assert picked(forced, "status side executedQty") == ["FILLED", "SELL", 0.1]
    assert bot("GET userTrades", orderId=forced["orderId"])[0]["price"] == forced["price"]
    rows = bot("GET income", symbol=None)
    kinds = ["TRANSFER", "COMMISSION", "FUNDING_FEE", "REALIZED_PNL", "INSURANCE_CLEAR"]
    assert [row["incomeType"] for row in rows] == kinds
    assert sum(Decimal(row["income"]) for row in rows) == Decimal(bot("GET v3/balance")[0]["balance"]) == 9750
    assert [bot("GET income", symbol=None, incomeType=kind) for kind in kinds] == [[row] for row in rows]
    assert bot("GET income", symbol=None, startTime=1, limit=2, page=2) == rows[2:4]
    assert bot("GET income", symbol=None, limit=2, page=2) == rows[1:3]
    assert picked(bot("GET fundingRate")[-1], "fundingRate fundingTime rateType") == [
        0.0001,
        rows[2]["time"],
        "Regular",
    ]


def test_the_terms_of_a_contract(bot):
    info = bot("GET exchangeInfo")
    row = info["symbols"][0]
    assert picked(row, "symbol baseAsset marginAsset status pricePrecision") == ["BTCUSDT", "BTC", "USDT", "TRADING", 2]
    filters = {each["filterType"]: each for each in row["filters"]}
    assert filters["MIN_NOTIONAL"]["notional"] == "50"
    assert picked(filters["PERCENT_PRICE"], "multiplierDown multiplierUp") == [0.95, 1.05]
    first, second, *_ = bot("GET leverageBracket")[0]["brackets"]
    assert picked(first, "notionalFloor maintMarginRatio cum") == [0, 0.004, 0]
    assert second["notionalFloor"] == first["notionalCap"] == 300_000
    assert picked(bot("GET commissionRate"), "makerCommissionRate takerCommissionRate") == [0.0002, 0.0005]


def test_market_data_has_the_names_of_futures(venue, bot):
    bot.market("BUY")
    venue.set_mark("BTCUSDT", "50123.45")
    assert picked(bot("GET premiumIndex"), "symbol markPrice lastFundingRate") == ["BTCUSDT", 50123.45, 0.0001]
    assert picked(bot("GET v2/ticker/price"), "symbol price") == ["BTCUSDT", 50000]
    assert picked(bot("GET ticker/bookTicker"), "bidPrice askQty") == [49990, 9.9]
    assert [row["symbol"] for row in bot("GET ticker/24hr", symbol=None)] == ["BTCUSDT", "ETHUSDT"]
    assert bot("GET depth", limit=5)["bids"] == [["49990.00000000", "10.00000000"]]
    assert bot.code("GET depth", limit=7) == -4021
    assert bot("GET trades", limit=1)[0]["id"] == bot("GET aggTrades", limit=1)[0]["a"]
    (candle,) = bot("GET klines", interval="1m", limit=1)
    assert bot("GET continuousKlines", pair="BTCUSDT", contractType="PERPETUAL", interval="1m", limit=1) == [candle]
    assert bot("GET markPriceKlines", interval="1m", limit=1)[0][:6] == [*candle[:5], "0"]
    assert bot("GET adlQuantile")["detail"].startswith("Binance accepts")
