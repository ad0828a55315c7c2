"""A bot that buys half a bitcoin, and protects it with a stop.  test_stop_bot.py has its tests."""

import uuid

import ccxt

SYMBOL, QUANTITY = "BTC/USDT", 0.5
MAX_SPREAD, STOP_DISTANCE = 0.001, 0.02
FEE = 0.001
HOUR_MS = 3_600_000


class StopBot:
    """Trades through ``exchange``, a client of ccxt."""

    def __init__(self, exchange):
        self.exchange = exchange
        self.entry = None
        self.protected = 0

    def enter(self, limit=None):
        """Buy at a limit price or at the market, unless the spread is wide or the exchange refuses the order."""
        book = self.exchange.fetch_order_book(SYMBOL)
        if book["asks"][0][0] > book["bids"][0][0] * (1 + MAX_SPREAD):
            return
        client_id = uuid.uuid4().hex
        kind = "limit" if limit else "market"
        try:
            self.entry = self.exchange.create_order(SYMBOL, kind, "buy", QUANTITY, limit, {"clientOrderId": client_id})
        except ccxt.NetworkError:
            # The order may have been executed, so it must not be sent again.
            self.entry = self.exchange.fetch_order(None, SYMBOL, {"clientOrderId": client_id})
        except ccxt.ExchangeError:
            return
        self.check()

    def enter_if_rising(self):
        """Buy if the last complete hour has closed above its open."""
        now_ms = self.exchange.fetch_time()
        complete = [candle for candle in self.exchange.fetch_ohlcv(SYMBOL, "1h") if candle[0] + HOUR_MS <= now_ms]
        if complete and complete[-1][4] > complete[-1][1]:
            self.enter()

    def check(self):
        """Cancel an entry that has waited for an hour, and place a stop for what it has bought since the last check."""
        entry = self.exchange.fetch_order(self.entry["id"], SYMBOL)
        if entry["status"] == "open" and self.exchange.fetch_time() >= entry["timestamp"] + HOUR_MS:
            entry = self.exchange.cancel_order(entry["id"], SYMBOL)
        if entry["filled"] > self.protected:
            stop = {"stopLossPrice": entry["average"] * (1 - STOP_DISTANCE)}
            # Binance keeps its fee out of the coins that it delivers.
            received = (entry["filled"] - self.protected) * (1 - FEE)
            self.exchange.create_order(SYMBOL, "market", "sell", received, None, stop)
            self.protected = entry["filled"]
