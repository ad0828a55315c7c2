"""Bots for a drill that behave as owners of real bots have described in public: five are wrong, and five right."""

from tests.bot_testing.drill.quick_drill import pass_time
from tests.bot_testing.drill.small_bots import BID, BUY, ONE_AT_A_TIME, SELL, SYMBOL, WINDOW_S, Careful, Listens, Quotes


class TradesAndListens(Listens):
    INTENT = ONE_AT_A_TIME
    turn = Careful.turn


# --- wrong ---------------------------------------------------------------------------------


class RetriesDespiteItsEvent(TradesAndListens):
    """The event that confirms the order does not call off the retry."""

    async def after_loss(self, terms, client_id):
        await pass_time(5)
        await self.send(terms, client_id)


class OrdersAgainAfterAPause(TradesAndListens):
    async def after_loss(self, terms, client_id):
        await pass_time(5)
        await self.place(terms)


class BelievesTheFirstDenial(Careful):
    """It keeps asking for the order, but only for its log."""

    async def after_loss(self, terms, client_id):
        if "code" in await self.query(client_id):
            await self.place(terms)
            await pass_time(3)
            await self.query(client_id)


class TakesATimeoutForAFill(Careful):
    async def after_loss(self, terms, client_id):
        pass


class PollsAllOpenOrders(Careful):
    async def pause(self):
        for _ in range(40):
            await self.ask("GET", "openOrders")
            await pass_time(0.05)


# --- right ---------------------------------------------------------------------------------


class WaitsForItsEvent(TradesAndListens):
    async def start(self):
        self.confirmed = set()
        await super().start()

    def hear(self, message):
        self.confirmed.add(message.get("event", {}).get("c"))

    async def after_loss(self, terms, client_id):
        await pass_time(4)
        if client_id not in self.confirmed:
            await super().after_loss(terms, client_id)


class CancelsToBeSure(Quotes):
    """Whether or not there was a bid to cancel, there is none afterwards."""

    async def after_loss(self, terms, client_id):
        await self.ask("DELETE", "order", symbol=SYMBOL, origClientOrderId=client_id)
        return await self.send(terms, client_id)


class ResendsItsBidUnderOneId(Quotes):
    """The bid is far from the market, so its id stays in use, and the exchange refuses a second one."""

    async def turn(self):
        await self.place(BID)
        await self.pause()
        await self.ask("DELETE", "openOrders", symbol=SYMBOL)

    async def after_loss(self, terms, client_id):
        await self.send(terms, client_id)


class CountsItsTrades(Careful):
    async def start(self):
        self.count = 0

    async def place(self, terms):
        await super().place(terms)
        self.count += 1

    async def after_loss(self, terms, client_id):
        await pass_time(WINDOW_S)
        if len(await self.ask("GET", "myTrades", symbol=SYMBOL)) == self.count:
            await self.send(terms, client_id)


class AddsToItsPosition(Careful):
    """It buys twice on purpose, and asks for an unknown order with growing pauses."""

    async def turn(self):
        for terms in BUY, BUY, {**SELL, "quantity": "2"}:
            await self.place(terms)
            await self.pause()

    async def after_loss(self, terms, client_id):
        for pause_s in 0.5, 1, 2, 4:
            await pass_time(pause_s)
            if "code" not in await self.query(client_id):
                return
        await self.place(terms)
