"""The record of a drill that a test makes up, request by request."""

from copy import copy
from decimal import Decimal

from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.bot_testing.drill.judge import judge_bot
from matchengine.bot_testing.drill.record import BotEnding, DrillJournal, DrillRecord
from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.products import SPOT
from matchengine.bot_testing.embedded.faults.traffic import (
    USER_DATA,
    BotStream,
    BotTraffic,
    error_in,
    news_of,
    order_ids_in,
    request_of,
)
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportStatus

ANY_POSITION = {"BTC": Decimal(1000)}
ANYTHING = BotIntent(ANY_POSITION, 1000)
NOTHING = BotIntent()
MARKET = {"type": "MARKET"}
BID = {"type": "LIMIT", "price": "90"}
STOP = {"type": "STOP_LOSS", "side": "SELL", "stopPrice": "90"}
UNKNOWN = {"code": -2011, "msg": "Unknown order sent."}
NO_SUCH = {"code": -2013, "msg": "Order does not exist."}


def listing(base, quote):
    assets = pb.InstrumentAssets(base=base, quote=quote)
    instrument = pb.Instrument(symbol=base + quote, lot_size="0.01", assets=assets)
    return pb.InstrumentStatusResponse(instrument=instrument, last_price="100", rules={"min_amount": "5"})


class Day:
    """It has a lost response at second 10, and ends at second 100.  A request's window is 5 s, and a recovery 20 s.

    A ``fate`` is "lost" for a request whose response is lost after 1 s, and "dropped" for one that does not arrive.
    """

    def __init__(self):
        self.traffic = BotTraffic()
        self.reports = []
        self.latest = {}
        self.balances = {}
        self.listed = {"BTCUSD": listing("BTC", "USD"), "ETHBTC": listing("ETH", "BTC")}
        self.faults = [FaultOutcome(DrillFault(DrillFaultKind.LOST_ANSWER, 1), 10, "", ended_s=10, watched_s=13)]

    def ask(self, time_s, operation, response=(), *, fate="", **parameters):
        parameters = {"symbol": "BTCUSD", "timestamp": int(time_s * 1000), "signature": "s", **parameters}
        request = request_of(operation, {name: value for name, value in parameters.items() if value != ""}, time_s)
        self.traffic.requests.append(request)
        request.is_dropped = fate == "dropped"
        if not request.is_dropped:
            request.error = error_in(response)
            request.status = 400 if request.error else 200
            request.order_ids = tuple(order_ids_in(response))
        if fate:
            request.lost_s = time_s + 1
        else:
            request.answered_s = time_s + 0.02
            self.traffic.news.append(news_of(request, response, request.answered_s, request.answered_s))
        return request

    def place(self, time_s, terms=MARKET, *, fate="", fee="0", by="POST /api/v3/order", is_ack=False, **more):
        """A market order is filled at 100, and any other one rests."""
        terms = {"symbol": "BTCUSD", "side": "BUY", "quantity": "1", **terms, **more}
        if fate == "dropped":
            return self.ask(time_s, by, fate=fate, **terms)
        order_id = len(self.latest) + 1
        self._report(
            time_s,
            order_id,
            exec_type="0",
            ord_status="0",
            symbol=terms["symbol"],
            side=pb.SIDE_BUY if terms["side"] == "BUY" else pb.SIDE_SELL,
            text_id=terms.get("newClientOrderId", f"drawn-{order_id}"),
            order_qty=terms["quantity"],
            leaves_qty=terms["quantity"],
            waiting="stopPrice" in terms,
            take_profit=terms["type"] == "TAKE_PROFIT",
        )
        if terms["type"] == "MARKET":
            self.fill(time_s, order_id, fee=fee)
        return self.ask(time_s, by, {"orderId": order_id} if is_ack else self.row(order_id), fate=fate, **terms)

    def fill(self, time_s, order_id, quantity="", fee="0"):
        order = self.latest[order_id]
        quantity = Decimal(quantity or order.leaves_qty)
        left = Decimal(order.leaves_qty) - quantity
        self._report(
            time_s,
            order_id,
            exec_type="F",
            ord_status="1" if left else "2",
            trade_id=100 + len(self.reports),
            last_qty=str(quantity),
            last_px="100",
            leaves_qty=str(left),
            cum_qty=str(Decimal(order.order_qty) - left),
            fee=fee,
            fee_asset="BTC",
            waiting=False,
        )

    def trigger(self, time_s, order_id):
        self._report(time_s, order_id, exec_type="L", waiting=False)

    def end(self, time_s, order_id):
        self._report(time_s, order_id, exec_type="4", ord_status="4", leaves_qty="0")
        return self.row(order_id)

    def cancel(self, time_s, order_id, fate=""):
        response = () if fate == "dropped" else self.end(time_s, order_id)
        return self.ask(time_s, "DELETE /api/v3/order", response, fate=fate, orderId=order_id)

    def _report(self, time_s, order_id, **fields):
        report = copy(self.latest.get(order_id, ReportRow(order_id=order_id)))
        fields |= {"exchange_time": int((time_s + 0.01) * 1e9), "index": int(time_s * 1000)}
        for name, value in (fields | {"sequence": len(self.reports) + 1}).items():
            setattr(report, name, value)
        self.latest[order_id] = report
        self.reports.append(report)

    def row(self, order_id):
        """As a query has it."""
        order = self.latest[order_id]
        return {"orderId": order_id, "executedQty": order.cum_qty or "0", "status": ReportStatus(order.ord_status).name}

    def trade(self, order_id):
        """As ``myTrades`` has its last fill."""
        return {"orderId": order_id, "id": self.latest[order_id].trade_id}

    def tell(self, time_s, order_id):
        row = self.row(order_id)
        self.send(time_s, {"e": "executionReport", "i": order_id, "z": row["executedQty"], "X": row["status"]})

    def send(self, time_s, event):
        self.traffic.news.append(news_of(None, event, time_s, time_s))

    def listen(self, opened_s, broken_s=0, name=USER_DATA, product=SPOT):
        self.traffic.streams.append(BotStream(name, opened_s, broken_s, product))

    def record(self, end_s=100, exit_code=0, has_quit=False):
        self.traffic.requests.sort(key=lambda each: each.arrived_s)
        self.traffic.news.sort(key=lambda each: each.sent_s)
        journal = DrillJournal(self.reports, self.listed, self.balances, end_s)
        ending = BotEnding(end_s, not (exit_code or has_quit), exit_code)
        return DrillRecord(self.traffic, self.faults, journal, ending, 20)

    def report(self, intent=ANYTHING, **ending):
        return judge_bot(7, self.record(**ending), intent)

    def findings(self, intent=ANYTHING, **ending):
        """Their kinds; those of suspicions have a question mark.  These short records would look like a stall."""
        report = self.report(intent, **ending)
        suspected = [f"{each.kind}?" for each in report.suspicions if each.kind != "stalled"]
        return " ".join([each.kind for each in report.mistakes] + suspected)
