"""Plays generated candles and orders on a test venue, and returns all that its users see.

The ids of orders and the sequences of books are left out, because they count the venue's own orders.
"""

import hmac
import json
import random
import time
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from itertools import count
from urllib.parse import urlencode

from websockets.sync.client import connect

from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb

START = datetime(2030, 1, 7, tzinfo=UTC)
MINUTE = timedelta(minutes=1)
PAST, ROUNDS, MINUTES_PER_ROUND = 5, 4, 10
SYMBOLS = ("AAAUSD", "BBBUSD")
USERS = ("alice", "bob")
VENUE = """
venue = { test = true, clock_start = 2030-01-07T00:00:00Z }
assets = { USD.decimals = 8, AAA.decimals = 8, BBB.decimals = 8 }
accounts.alice = { number = 1, key = true, funds = { USD = "1000000", AAA = "1000", BBB = "1000" } }
accounts.bob = { number = 2, key = true, funds = { USD = "1000000", AAA = "1000", BBB = "1000" } }
"""
INSTRUMENT = """
[instruments.{base}USD]
base = "{base}"
quote = "USD"
lot = "0.001"
min_amount = "5"
maker_fee = 500
taker_fee = 1000
flow = {{ candles = "{base}USD.csv", past = "{past}m" }}
{rules}
"""
#: A seed chooses the rules of the first instrument, and the streams.  The two lengths have no common divisor.
RULES = ("", 'band = "0.6"', 'closing_auction_at = "00:14:30"\nclosed_at = "00:17:00"\ncontinuous_at = "00:23:10"')
STREAMS = ((), ("user",), ("user", "aaausd@trade"), ("user", "bbbusd@kline_1m", "bbbusd@trade"))
KINDS = (*["limit"] * 3, "stop", "stop-limit", "take-profit", "trailing", "oco", "iceberg", "expiring", "peg", "market")
_REPORT = ("symbol", "exec_type", "ord_status", "cl_ord_id", "exchange_time", "price", "stop_price", "last_px")
_REPORT += ("last_qty", "leaves_qty", "cum_qty", "trade_id", "fee", "reason", "sequence")


def _text(cents):
    return f"{cents / 100:.2f}"


def _write_candles(path, chance):
    """With gaps in price and in time, and with candles that have one price or no volume."""
    close, lines = 10_000, []
    for at in range(PAST + ROUNDS * MINUTES_PER_ROUND + 2):
        if at > PAST and chance.random() < 0.04:
            continue
        first = close + chance.choice([0, 0, 0, 1, -2, chance.randint(-40, 40)])
        close = first + chance.randint(-20, 20)
        high, low = max(first, close) + chance.randint(0, 12), min(first, close) - chance.randint(0, 12)
        if chance.random() < 0.1:
            high = low = close = first
        volume = 0 if chance.random() < 0.1 else chance.randint(1, 90_000) / 1000
        prices = ",".join(map(_text, (first, high, low, close)))
        lines.append(f"{1_709_251_200_000 + at * 60_000},{prices},{volume}\n")
    path.write_text("".join(lines))


def _place(venue, client, chance, ids):
    """One order of any kind, near the price or far from it."""
    symbol, kind = chance.choice(SYMBOLS), chance.choice(KINDS)
    last = round(float(venue.reader(1).instrument_status(symbol).last_price) * 100)
    side, sign = chance.choice([(pb.SIDE_BUY, 1), (pb.SIDE_SELL, -1)])
    distance = chance.choice([chance.randint(1, 25), chance.randint(25, 120)])
    better, worse = _text(last - sign * distance), _text(last + sign * distance)
    order, name = (symbol, side, str(chance.randint(1, 9))), next(ids)
    expiry_ns = (int(venue.now().timestamp()) + chance.randint(5, 900)) * 10**9
    if kind in ("limit", "oco"):
        client.new_order(*order, better, cl_ord_id=name)
    if kind == "oco":
        client.market_order(*order, stop_price=worse, partner=name, cl_ord_id=next(ids))
    elif kind == "stop":
        client.market_order(*order, stop_price=worse, cl_ord_id=name)
    elif kind == "stop-limit":
        limit = _text(last + sign * (distance + chance.randint(-10, 10)))
        client.new_order(*order, limit, stop_price=worse, cl_ord_id=name)
    elif kind == "take-profit":
        client.market_order(*order, stop_price=better, take_profit=True, cl_ord_id=name)
    elif kind == "trailing":
        client.market_order(*order, trail=_text(distance), activation_price=chance.choice(["", better]), cl_ord_id=name)
    elif kind == "iceberg":
        client.new_order(*order, better, display_quantity="0.4", cl_ord_id=name)
    elif kind == "expiring":
        client.new_order(*order, better, expire_time=expiry_ns, cl_ord_id=name)
    elif kind == "peg":
        client.new_order(*order, "", peg=pb.PEG_MIDPOINT, floating=True, expire_time=expiry_ns, cl_ord_id=name)
    elif kind == "market":
        client.market_order(*order, cl_ord_id=name)


def _sockets(venue, stack, streams):
    """Each with a method that it answers after all events so far."""
    sockets = []
    if names := [name for name in streams if name != "user"]:
        socket = stack.enter_context(connect(f"{venue.ws_url}/ws/{'/'.join(names)}", max_queue=None))
        _events(socket, "LIST_SUBSCRIPTIONS")
        sockets.append((socket, "LIST_SUBSCRIPTIONS"))
    if "user" in streams:
        socket = stack.enter_context(connect(f"{venue.ws_url}/ws-api/v3", max_queue=None))
        key = venue.keys["alice"]
        params = {"apiKey": key.key, "recvWindow": 60_000, "timestamp": time.time_ns() // 10**6}
        signature = hmac.digest(key.secret.encode(), urlencode(params).encode(), "sha256").hex()
        _events(socket, "userDataStream.subscribe.signature", params=params | {"signature": signature})
        sockets.append((socket, "ping"))
    return sockets


def _events(socket, method, **request):
    """What is sent before a response.  Open candles are left out, because they are sent by the machine's time."""
    socket.send(json.dumps({"id": "end", "method": method, **request}))
    events = []
    while "id" not in (message := json.loads(socket.recv())):
        event = message.get("event", message)
        if event["e"] != "kline" or event["k"]["x"]:
            events.append(_without_order_ids(event))
    assert "error" not in message
    return events


def _without_order_ids(event):
    """Also without the ids of lists and executions, which derive from those of orders."""
    if event["e"] == "listStatus":
        return {key: event[key] for key in "eEsclLT"}
    return {key: value for key, value in event.items() if key not in ("i", "I", "g")}


def _advance(venue, goal, pace, chance):
    """``one`` and ``many`` stop only in the last millisecond of a candle, so they trade at the same times."""
    while (now := venue.now()) < goal:
        if pace == "many":
            step = (goal - now) % MINUTE or MINUTE
        elif pace == "uneven":
            step = timedelta(seconds=chance.choice([7, 20, 60, 200]))
        else:
            step = goal - now
        venue.advance(to=min(goal, now + step))


def _fields(records, *names):
    return [[str(getattr(record, name)) for name in names] for record in records]


def _books(venue):
    books = [venue.reader(1).depth(symbol) for symbol in SYMBOLS]
    return [_fields(side, "price", "quantity", "orders") for book in books for side in (book.bids, book.asks)]


def _history(venue):
    seen = {}
    reader = venue.reader(1)
    for symbol in SYMBOLS:
        candles, trades = reader.candles(symbol, "1m").candles, reader.past_trades(symbol, limit=1000).trades
        seen[f"candles {symbol}"] = _fields(candles, "time", "open", "high", "low", "close", "volume", "trades")
        seen[f"trades {symbol}"] = _fields(trades, "trade_id", "exchange_time", "price", "quantity", "taker_side")
    for user in USERS:
        seen[f"reports {user}"] = _fields(venue.reader(user).past_reports(limit=1000).reports, *_REPORT)
        seen[f"balances {user}"] = repr(venue.balances(user))
    return seen


def play(directory, seed, pace):
    """``pace`` is ``one`` advance for each round of orders, ``many`` of a minute, or ``uneven`` ones."""
    chance, ids, seen = random.Random(seed), count(1), {}
    for symbol in SYMBOLS:
        _write_candles(directory / f"{symbol}.csv", chance)
    first = INSTRUMENT.format(base="AAA", past=PAST, rules=RULES[seed % len(RULES)])
    (directory / "venue.toml").write_text(VENUE + first + INSTRUMENT.format(base="BBB", past=PAST, rules=""))
    with Venue(directory / "venue.toml") as venue, ExitStack() as stack:
        clients = [venue.client(user) for user in USERS]
        sockets = _sockets(venue, stack, STREAMS[seed % len(STREAMS)])
        for number in range(1, ROUNDS + 1):
            for _ in range(chance.randint(1, 6)):
                _place(venue, chance.choice(clients), chance, ids)
            if chance.random() < 0.25:
                clients[0].cancel_all_after(chance.randint(60, 900))
            goal = START + number * MINUTES_PER_ROUND * MINUTE - timedelta(milliseconds=1)
            _advance(venue, goal, pace, random.Random(f"{seed} {number}"))
            seen[f"books {number}"] = _books(venue)
            seen[f"events {number}"] = [_events(*each) for each in sockets]
        return seen | _history(venue)
