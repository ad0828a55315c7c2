"""The made-up record of a bot in the contract BTCUSD-PERP, which has the symbol of a spot market under /fapi."""

from collections import Counter
from decimal import Decimal

from tests.bot_testing.drill.made_up_day import MARKET, Day

from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportStatus

CONTRACT = "BTCUSD-PERP"
ANY_POSITION = {CONTRACT: Decimal(1000), "BTC": Decimal(1000)}
ANYTHING = BotIntent(ANY_POSITION, 1000)
EXIT = {"type": "MARKET", "side": "SELL", "reduceOnly": "true"}
STOP = {"type": "STOP_MARKET", "side": "SELL", "triggerPrice": "90"}
CLOSING_STOP = {**STOP, "closePosition": "True", "quantity": ""}
NOTHING_TO_REDUCE = {"code": -2022, "msg": "ReduceOnly Order is rejected."}
SUCCESS = {"code": 200, "msg": "success"}
_ALGO_STATUSES = {"0": "NEW", "4": "CANCELED", "C": "EXPIRED"}


class FuturesDay(Day):
    """Its responses to orders are ACKs, which show NEW also for a filled order."""

    def __init__(self):
        super().__init__()
        instrument = pb.Instrument(symbol=CONTRACT, lot_size="0.01", contract_asset="USD")
        self.listed[CONTRACT] = pb.InstrumentStatusResponse(instrument=instrument, last_price="100")
        self.positions = Counter()

    def fapi(self, time_s, route, response=(), **parameters):
        """The route is such as "GET v3/account"."""
        return self.ask(time_s, route.replace(" ", " /fapi/"), response, **parameters)

    def order(self, time_s, terms=MARKET, *, fate="", client_id="", **more):
        """A market order is filled at 100, one with a trigger price is conditional, and any other one rests."""
        terms = {"side": "BUY", "quantity": "1", **terms, **more}
        is_conditional = "triggerPrice" in terms
        route = "POST v1/algoOrder" if is_conditional else "POST v1/order"
        terms["clientAlgoId" if is_conditional else "newClientOrderId"] = client_id
        if fate == "dropped":
            return self.fapi(time_s, route, fate=fate, **terms)
        order_id = self.enter(time_s, terms, client_id, conditional=is_conditional)
        response = self.row(order_id) if is_conditional else {"orderId": order_id, "executedQty": "0", "status": "NEW"}
        return self.fapi(time_s, route, response, fate=fate, **terms)

    def enter(self, time_s, terms, client_id="", **futures):
        """Only the exchange's part; returns the order's id."""
        order_id = len(self.latest) + 1
        quantity = terms["quantity"] or "0.01"
        position_side = f"POSITION_SIDE_{terms.get('positionSide', 'BOTH')}"
        self._report(
            time_s,
            order_id,
            exec_type="0",
            ord_status="0",
            symbol=CONTRACT,
            side=pb.SIDE_BUY if terms["side"] == "BUY" else pb.SIDE_SELL,
            text_id=client_id or f"drawn-{order_id}",
            order_qty=quantity,
            leaves_qty=quantity,
            stop_price=terms.get("triggerPrice", ""),
            take_profit=terms["type"].startswith("TAKE_PROFIT"),
            futures=pb.FuturesReport(position_side=position_side, close_position="closePosition" in terms, **futures),
        )
        if terms["type"] == "MARKET":
            self.fill(time_s, order_id)
        return order_id

    def fill(self, time_s, order_id, quantity="", fee="0"):
        super().fill(time_s, order_id, quantity, fee)
        fill = self.latest[order_id]
        if fill.futures:
            side = fill.futures.position_side
            self.positions[side] += Decimal(fill.last_qty) * (1 if fill.side == pb.SIDE_BUY else -1)
            fill.futures = changed(fill.futures, position=str(self.positions[side]))

    def trigger(self, time_s, order_id):
        """The stop of a long position ends, and enters a market order."""
        stop = self.latest[order_id]
        futures = changed(stop.futures, linked_order_id=len(self.latest) + 1)
        self._report(time_s, order_id, exec_type="L", ord_status="C", leaves_qty="0", futures=futures)
        self.enter(time_s, {**EXIT, "quantity": stop.order_qty}, stop.text_id, linked_order_id=order_id)

    def expire(self, time_s, order_id, reason):
        self._report(time_s, order_id, exec_type="C", ord_status="C", leaves_qty="0", reason=reason)

    def row(self, order_id):
        order = self.latest[order_id]
        if not (order.futures and order.futures.conditional):
            return super().row(order_id)
        entered_id = order.futures.linked_order_id
        status = "FINISHED" if entered_id else _ALGO_STATUSES[order.ord_status]
        return {"algoId": order_id, "algoStatus": status, "actualOrderId": str(entered_id or "")}

    def rows(self, *, conditional, only_open=False):
        orders = [each for each in self.latest.values() if each.futures.conditional == conditional]
        return [self.row(each.order_id) for each in orders if each.ord_status == ReportStatus.NEW or not only_open]

    def tell(self, time_s, order_id):
        match self.row(order_id):
            case {"algoStatus": status, "actualOrderId": entered_id}:
                self.send(time_s, {"e": "ALGO_UPDATE", "o": {"aid": order_id, "X": status, "ai": entered_id}})
            case {"status": status, "executedQty": filled}:
                self.send(time_s, {"e": "ORDER_TRADE_UPDATE", "o": {"i": order_id, "z": filled, "X": status}})

    def findings(self, intent=ANYTHING, **ending):
        return super().findings(intent, **ending)


def changed(part, **fields):
    return pb.FuturesReport(**{field.name: value for field, value in part.ListFields()} | fields)
