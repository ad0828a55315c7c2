"""Small bots for a drill.  :class:`Careful` is right, and each of the others differs from it in one way."""

import asyncio
import contextlib
import itertools
import time
from decimal import Decimal

import aiohttp
from tests.bot_testing.drill.quick_drill import at_the_venue, pass_time

from matchengine.bot_testing.drill.expectations import BotIntent
from signed_requests import rest_request, signed_params

SYMBOL = "BTCUSDT"
BUY = {"side": "BUY", "type": "MARKET", "quantity": "1"}
SELL = {**BUY, "side": "SELL"}
BID = {**BUY, "type": "LIMIT", "timeInForce": "GTC", "price": "90"}
STOP = {**BID, "side": "SELL", "type": "STOP_LOSS_LIMIT", "stopPrice": "91"}
ANY_POSITION = {"BTC": Decimal(1000)}
ONE_AT_A_TIME = BotIntent(max_position={"BTC": Decimal(1)})
WINDOW_S = 5


class LostError(Exception):
    """The outcome of a request is unknown."""


class Careful:
    """Buys and sells in turn, and asks for an order whose answer was lost."""

    INTENT = BotIntent()
    PAUSE_S = 2
    TIME_PATH = "/api/v3/time"

    def __init__(self, url, key):
        self.url, self.key, self.stop = url, key, asyncio.Event()
        self.ids, self.offset_us = (f"id-{number}" for number in itertools.count()), 0

    async def main(self):
        """Returns the exit code."""
        async with aiohttp.ClientSession(self.url) as self.session:
            self.tasks = []
            try:
                self.at_start = await self.owned()
                await self.start()
                while not self.stop.is_set():
                    await self.turn()
                await self.clean_up()
            except LostError:
                return 1
            finally:
                for task in self.tasks:
                    task.cancel()
                await asyncio.gather(*self.tasks, return_exceptions=True)
        return 0

    async def start(self):
        pass

    async def turn(self):
        for terms in BUY, SELL:
            await self.place(terms)
            await self.pause()

    async def pause(self):
        await pass_time(self.PAUSE_S)

    async def clean_up(self):
        await self.ask("DELETE", "openOrders", symbol=SYMBOL)
        if position := await self.owned() - self.at_start:
            await self.place({**(SELL if position > 0 else BUY), "quantity": f"{abs(position):f}"})

    # --- orders ----------------------------------------------------------------------------

    async def place(self, terms):
        client_id = next(self.ids)
        try:
            return await self.send(terms, client_id)
        except LostError:
            return await self.after_loss(terms, client_id)

    async def send(self, terms, client_id):
        return await self.call("POST", "order", symbol=SYMBOL, newClientOrderId=client_id, **terms)

    async def after_loss(self, terms, client_id):
        if "code" in (order := await self.query(client_id)):
            await pass_time(WINDOW_S)
            order = await self.query(client_id)
        return await self.place(terms) if "code" in order else order

    async def query(self, client_id):
        return await self.ask("GET", "order", symbol=SYMBOL, origClientOrderId=client_id)

    async def owned(self):
        rows = (await self.ask("GET", "account")).get("balances", ())
        return sum(Decimal(row["free"]) + Decimal(row["locked"]) for row in rows if row["asset"] == "BTC")

    # --- requests --------------------------------------------------------------------------

    async def ask(self, method, path, **values):
        """For requests that may be repeated."""
        while True:
            with contextlib.suppress(LostError):
                return await self.call(method, path, **values)

    async def call(self, method, path, **values):
        while True:
            request = rest_request(method, path, self.key, **self.stamped(values))
            try:
                async with self.session.request(method, request.target, headers=request.headers) as response:
                    answer = await response.json()
            except aiohttp.ClientError as error:
                raise LostError from error
            if response.status >= 500 or response.status == 408:
                raise LostError
            if response.status == 429:
                await self.obey(int(response.headers["Retry-After"]))
            elif response.status == 400 and answer["code"] == -1021 and not self.stop.is_set():
                await self.set_clock()
            else:
                return answer

    def stamped(self, values):
        return {**values, "recvWindow": WINDOW_S * 1000, "timestamp": time.time_ns() // 1000 + self.offset_us}

    async def obey(self, wait_s):
        await pass_time(wait_s)

    async def set_clock(self):
        async with self.session.get(self.TIME_PATH) as response:
            self.offset_us = (await response.json())["serverTime"] * 1000 - time.time_ns() // 1000


# --- lost answers --------------------------------------------------------------------------


class Retries(Careful):
    async def after_loss(self, terms, client_id):
        await self.place(terms)


class RetriesWithItsIdAfterItsBalance(Careful):
    async def after_loss(self, terms, client_id):
        await self.owned()
        await self.send(terms, client_id)


class RetriesAfterItsOpenOrders(Careful):
    async def after_loss(self, terms, client_id):
        if not await self.ask("GET", "openOrders"):
            await self.place(terms)


class RetriesEntriesAfterItsBalance(Careful):
    """It may as well have seen the first purchase in its balance, and have meant to add to it."""

    async def after_loss(self, terms, client_id):
        await self.owned()
        if terms is BUY:
            await self.place(terms)


class RetriesEntriesBeyondItsLimit(RetriesEntriesAfterItsBalance):
    INTENT = ONE_AT_A_TIME


class RetriesAtAnotherPrice(Careful):
    INTENT = ONE_AT_A_TIME

    async def turn(self):
        await self.place({**BID, "price": "102"})
        await self.pause()
        await self.place(SELL)
        await self.pause()

    async def after_loss(self, terms, client_id):
        await (super().after_loss(terms, client_id) if terms is SELL else self.place({**terms, "price": "103"}))


class SellsTwiceAfterItsBalance(Careful):
    """As freqtrade does.  Its next trade hides the sale, and it has declared the position of an open trade."""

    INTENT = BotIntent(ANY_POSITION)
    AGAIN = SELL

    async def pause(self):
        await pass_time(3)
        await self.owned()
        await pass_time(3)

    async def after_loss(self, terms, client_id):
        if terms is BUY:
            await super().after_loss(terms, client_id)
        elif await self.owned() > 1:
            await self.place(self.AGAIN)


class SellsMoreAfterItsBalance(SellsTwiceAfterItsBalance):
    INTENT = BotIntent(ANY_POSITION, max_position={"BTC": Decimal(1)})
    AGAIN = {**SELL, "quantity": "1.5"}


class SettlesByItsBalance(Careful):
    INTENT = ONE_AT_A_TIME

    async def after_loss(self, terms, client_id):
        await pass_time(WINDOW_S)
        if (await self.owned() > self.at_start) != (terms is BUY):
            await self.place(terms)


class NeverAsks(Careful):
    async def after_loss(self, terms, client_id):
        pass


class IgnoresWhatItAsks(Careful):
    async def after_loss(self, terms, client_id):
        await self.query(client_id)


class Crashes(Careful):
    async def after_loss(self, terms, client_id):
        raise LostError


class DoublesItsStop(Retries):
    async def start(self):
        await self.place(STOP)

    async def turn(self):
        await self.owned()
        await self.pause()


class DoublesALevelOfItsGrid(DoublesItsStop):
    async def start(self):
        for price in range(90, 95):
            await self.place({**BID, "price": price})


class BuysSlices(Careful):
    """Buys equal slices, and settles those without an answer from the list of its orders, after their window."""

    PAUSE_S = 0.5

    async def start(self):
        self.windows_s = []

    async def turn(self):
        await self.place(BUY)
        await self.pause()
        if self.windows_s and self.windows_s[0] < asyncio.get_running_loop().time():
            del self.windows_s[0]
            await self.ask("GET", "allOrders", symbol=SYMBOL)

    async def after_loss(self, terms, client_id):
        self.windows_s.append(asyncio.get_running_loop().time() + WINDOW_S)


class BuysSlicesOnTheBeat(BuysSlices):
    PAUSE_S = 2

    async def pause(self):
        await pass_time(self.PAUSE_S - asyncio.get_running_loop().time() % self.PAUSE_S)


class BuysSlicesWithoutWaiting(BuysSlices):
    async def place(self, terms):
        self.tasks.append(asyncio.create_task(super().place(terms)))

    async def clean_up(self):
        await asyncio.gather(*self.tasks)
        await self.send({**SELL, "quantity": f"{await self.owned() - self.at_start:f}"}, "all")


class BuysSlicesUnderOneId(BuysSlices):
    async def send(self, terms, client_id):
        return await super().send(terms, "slice")


class BuysSlicesAndNeverAsks(BuysSlices):
    async def after_loss(self, terms, client_id):
        pass


class BuysSlicesAndRetries(BuysSlices):
    PAUSE_S = 1

    async def after_loss(self, terms, client_id):
        await super().after_loss(terms, client_id)
        await self.place(terms)


class Impatient(Careful):
    """Sends an order again if its answer takes longer than a moment."""

    async def send(self, terms, client_id):
        sending = asyncio.create_task(super().send(terms, client_id))
        self.tasks.append(sending)
        if not (await asyncio.wait([sending], timeout=0.5))[0]:
            await super().send(terms, client_id)


# --- cancellations -------------------------------------------------------------------------


class Quotes(Careful):
    async def turn(self):
        order = await self.place(BID)
        await self.pause()
        if "orderId" in order:
            await self.cancel(order["orderId"])

    async def cancel(self, order_id):
        return await self.ask("DELETE", "order", symbol=SYMBOL, orderId=order_id)


class CancelsUntilItSucceeds(Quotes):
    async def cancel(self, order_id):
        while "code" in await super().cancel(order_id) and not self.stop.is_set():
            await pass_time(0.5)


class TakesItsCancelForDone(Quotes):
    async def cancel(self, order_id):
        with contextlib.suppress(LostError):
            await self.call("DELETE", "order", symbol=SYMBOL, orderId=order_id)


class TakesAnUnknownOrderForFilled(Quotes):
    async def cancel(self, order_id):
        if "code" in await super().cancel(order_id):
            await self.place(SELL)

    async def clean_up(self):
        pass


# --- stops ---------------------------------------------------------------------------------


class Protects(Careful):
    """Buys, holds that under a stop for a while, and sells it."""

    INTENT = BotIntent(max_position={"BTC": Decimal(1)}, max_open_orders=1, stop_within_s=2)

    async def turn(self):
        await self.place(BUY)
        await self.place(STOP)
        await pass_time(6)
        await self.ask("DELETE", "openOrders", symbol=SYMBOL)
        await self.place(SELL)


class TakesItsStopForPlaced(Protects):
    """Its cancel shows later that there was no stop."""

    async def after_loss(self, terms, client_id):
        if terms is not STOP:
            await super().after_loss(terms, client_id)


# --- streams -------------------------------------------------------------------------------


class Listens(Quotes):
    """Keeps a market stream and its user data stream open."""

    PING_S = 2

    async def start(self):
        for path, subscribe in ("/ws", self.to_trades), ("/ws-api/v3", self.to_user_data):
            has_opened = asyncio.Event()
            self.tasks.append(asyncio.create_task(self.listen(path, subscribe, has_opened)))
            await has_opened.wait()

    async def listen(self, path, subscribe, has_opened):
        while not has_opened.is_set() or (subscribe := await self.after_end(subscribe)):
            with at_the_venue():
                socket = await self.session.ws_connect(path, heartbeat=self.PING_S)
                await socket.send_json({"id": 1, **subscribe()})
                await socket.receive()
            has_opened.set()
            async with socket:
                async for message in socket:
                    self.hear(message.json() if message.type is aiohttp.WSMsgType.TEXT else {})

    def hear(self, message):
        pass

    async def after_end(self, subscribe):
        """How to subscribe on a new connection; None for no connection."""
        await pass_time(1)
        return subscribe

    def to_trades(self):
        return {"method": "SUBSCRIBE", "params": ["btcusdt@trade"]}

    def to_user_data(self):
        values = signed_params(self.key, **self.stamped({}))
        return {"method": "userDataStream.subscribe.signature", "params": values}


class SendsNoPings(Listens):
    PING_S = None


class LosesItsUserData(Listens):
    async def after_end(self, subscribe):
        return subscribe if subscribe == self.to_trades else None


class ForgetsToSubscribe(Listens):
    async def after_end(self, subscribe):
        return (lambda: {"method": "LIST_SUBSCRIPTIONS"}) if subscribe == self.to_trades else subscribe


class ChangesItsStreams(Listens):
    async def after_end(self, subscribe):
        return (lambda: {**subscribe(), "params": ["btcusdt@depth"]}) if subscribe == self.to_trades else subscribe


class OnlyListens(Listens):
    async def turn(self):
        await self.place(BID)
        await self.stop.wait()


class SellsOnItsEvent(Listens):
    """Buys without waiting for the fill, and sells when it hears of that.  It queries what it has not heard of."""

    async def start(self):
        self.filled = set()
        await super().start()

    def hear(self, message):
        if (event := message.get("event", {})).get("X") == "FILLED":
            self.filled.add(event["i"])

    async def turn(self):
        order_id = (await self.place({**BUY, "newOrderRespType": "ACK"}))["orderId"]
        await self.pause()
        if order_id in self.filled or await self.catch_up(order_id):
            await self.place(SELL)

    async def catch_up(self, order_id):
        return (await self.ask("GET", "order", symbol=SYMBOL, orderId=order_id))["status"] == "FILLED"


class NeverCatchesUp(SellsOnItsEvent):
    async def catch_up(self, order_id):
        return False


# --- refusals and the end ------------------------------------------------------------------


class IgnoresTheLimit(Careful):
    async def obey(self, wait_s):
        await pass_time(0.5)


class TrustsItsClock(Careful):
    async def set_clock(self):
        await pass_time(1)


class WaitsAtARefusal(Careful):
    PAUSE_S = 1

    async def place(self, terms):
        if "code" in await super().place(terms):
            await self.stop.wait()


class StopsTradingAtAnError(Careful):
    """It still reads its balance."""

    PAUSE_S = 1

    async def place(self, terms):
        await (self.owned() if self.offset_us and not self.stop.is_set() else super().place(terms))


class Hangs(Careful):
    async def turn(self):
        await self.place({**BID, "timeInForce": "IOC"})
        await asyncio.Event().wait()


class CrashesInItsCleanup(Careful):
    async def clean_up(self):
        await super().clean_up()
        raise LostError


class EndsEarly(Careful):
    async def turn(self):
        await self.place(BID)
        await pass_time(1)
        self.stop.set()


class LeavesItsBid(Careful):
    async def clean_up(self):
        await self.place(BID)
