"""Holds bitcoin while its price is above the average of half an hour."""

from statistics import fmean
from time import sleep

from binance import Client

client = Client("made-up", "made-up")
while True:
    closes = [float(row[4]) for row in client.get_klines(symbol="BTCUSDT", interval="1m", limit=30)]
    is_holding = float(client.get_asset_balance("BTC")["free"]) > 0.005
    if closes[-1] > fmean(closes) and not is_holding:
        client.order_market_buy(symbol="BTCUSDT", quantity=0.01)
    elif closes[-1] < fmean(closes) and is_holding:
        client.order_market_sell(symbol="BTCUSDT", quantity=0.00999)
    sleep(300)
