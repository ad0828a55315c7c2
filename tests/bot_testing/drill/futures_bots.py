"""Small futures bots for a drill."""

import asyncio
from decimal import Decimal

from tests.bot_testing.drill import small_bots
from tests.bot_testing.drill.quick_drill import pass_time
from tests.bot_testing.drill.small_bots import BUY, SELL, SYMBOL, WINDOW_S

from matchengine.bot_testing.drill.expectations import BotIntent

CONTRACT = f"{SYMBOL}-PERP"
STOP = {"algoType": "CONDITIONAL", "type": "STOP_MARKET", "side": "BUY", "triggerPrice": "103", "quantity": "1"}


class Careful(small_bots.Listens):
    """Sells short, holds that under a stop for a while, and closes it.  It follows its streams."""

    INTENT = BotIntent(max_position={CONTRACT: Decimal(1)}, max_open_orders=1, stop_within_s=2)
    TIME_PATH = "/fapi/v1/time"

    async def start(self):
        self.listen_key = (await self.ask("POST", "/fapi/v1/listenKey"))["listenKey"]
        for path, subscribe in ("/market/ws", self.to_trades), ("/private/stream", self.to_user_data):
            has_opened = asyncio.Event()
            self.tasks.append(asyncio.create_task(self.listen(path, subscribe, has_opened)))
            await has_opened.wait()

    def to_trades(self):
        return {"method": "SUBSCRIBE", "params": ["btcusdt@aggTrade"]}

    def to_user_data(self):
        return {"method": "SUBSCRIBE", "params": [self.listen_key]}

    async def turn(self):
        await self.place(SELL)
        if await self.owned():
            await self.place(STOP)
            await pass_time(4)
            await self.clean_up()
        await self.pause()

    async def clean_up(self):
        while position := await self.owned():
            if "code" in await self.place({**BUY, "quantity": f"{-position:f}", "reduceOnly": "true"}):
                await self.pause()
        await self.cancel_stops()

    async def cancel_stops(self):
        await self.ask("DELETE", "/fapi/v1/algoOpenOrders", symbol=SYMBOL)

    async def place(self, terms):
        order = await super().place(terms)
        if terms is STOP and "code" in order:
            await pass_time(1)
            return await self.place(terms)
        return order

    async def send(self, terms, client_id):
        if terms is STOP:
            return await self.call("POST", "/fapi/v1/algoOrder", symbol=SYMBOL, clientAlgoId=client_id, **terms)
        return await self.call("POST", "/fapi/v1/order", symbol=SYMBOL, newClientOrderId=client_id, **terms)

    async def query(self, terms, client_id):
        if terms is STOP:
            return await self.ask("GET", "/fapi/v1/algoOrder", clientAlgoId=client_id)
        return await self.ask("GET", "/fapi/v1/order", symbol=SYMBOL, origClientOrderId=client_id)

    async def after_loss(self, terms, client_id):
        if "code" in (order := await self.query(terms, client_id)):
            await pass_time(WINDOW_S)
            order = await self.query(terms, client_id)
        return await self.place(terms) if "code" in order else order

    async def owned(self):
        rows = await self.ask("GET", "/fapi/v3/positionRisk", symbol=SYMBOL)
        return sum(Decimal(row["positionAmt"]) for row in rows) if isinstance(rows, list) else 0


class Careless(Careful):
    """It repeats a lost order, and believes that allOpenOrders cancels its stops."""

    async def after_loss(self, terms, client_id):
        return await self.place(terms)

    async def cancel_stops(self):
        await self.ask("DELETE", "/fapi/v1/allOpenOrders", symbol=SYMBOL)


class LosesItsUserData(Careful, small_bots.LosesItsUserData):
    pass
