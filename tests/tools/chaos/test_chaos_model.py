"""The model of a book does what the engine does, and the calls mean to both the same."""

import time
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, KIND_INSTRUMENT, KIND_ORDERS, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.reference.orders import Order
from matchengine.exchange.types import A_DAY, MAX_INT64, CommandType, ExecType, OrdType, Rule, Side, TimeInForce
from matchengine.testing.linearizability import Operation, check
from matchengine.tools.chaos.call_history import (
    BookCommand,
    Depth,
    Expiry,
    OrderQuery,
    Setting,
    Submit,
    answer_of,
    depth_of,
    order_of,
    words,
)
from matchengine.tools.chaos.model import Act, BookModel, BookOrder
from matchengine.tools.chaos.operator import REOPENING, any_setting, as_keyword
from matchengine.tools.chaos.traders import ChaosMarket, Trader, TradingProgress
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.accounts import pack_limits
from matchengine.venue.server.answer_reports import AnswerReports
from matchengine.venue.server.depth_views import add_levels
from matchengine.venue.server.instrument_rules import pack_rules
from matchengine.venue.server.market_data import wire_order
from matchengine.venue.typed_commands import pack_commands

SYMBOL = "ACME"
NOTHING = BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, 0)


class Exchange:
    """The engine behind the services' own translation of decimal strings, without a node.

    ``now`` is the time of the exchange and of its clients, and ``reports`` are all that its followers get of a call.
    """

    def __init__(self, monkeypatch) -> None:
        self.engine = MatchingEngine()
        self.now = 20_000 * A_DAY - 10**9
        self.reports = ()
        monkeypatch.setattr(
            "matchengine.tools.chaos.traders.time", SimpleNamespace(time_ns=lambda: self.now, monotonic=time.monotonic)
        )
        for number, symbol in enumerate(("OTHER", SYMBOL), 1):
            definition = Instrument(number, symbol, 2, 0, 1, 1).pack()
            self.engine.execute(BATCH_HEADER.pack(VERSION, KIND_INSTRUMENT, 0, 1) + definition, 0)
        self._execute(_settings(self.engine.find_instrument(SYMBOL), Setting(Rule.POSITIONS, 1)))

    def _execute(self, batch):
        execution = self.engine.begin(batch, self.now)
        while (answer := execution.step()) is None:
            pass
        self.reports = self._rows(self.engine.take_notices()) + self._rows(execution.reports)
        return self._rows(answer)

    def _rows(self, answer):
        response = pb.SubmitResponse(index=1)
        AnswerReports(self.engine, None, 0, 0, is_full=False).add_now(response, b"".join(answer)[ANSWER_HEADER.size :])
        return answer_of(response).reported

    def call(self, call):
        self.reports = ()
        if isinstance(call, Submit):
            commands = [command.message(SYMBOL) for command in call.commands]
            return self._execute(pack_commands(commands, self.engine.find_instrument))
        instrument = self.engine.find_instrument(SYMBOL)
        if isinstance(call, Setting | Expiry):
            self._execute(_settings(instrument, call) if isinstance(call, Setting) else NOTHING)
            return None
        if isinstance(call, Depth):
            bids, asks = self.engine.depth(instrument.number, call.levels)
            response = pb.DepthResponse()
            add_levels(response, instrument, bids, asks)
            return depth_of(response)
        order = self.engine.order(call.account, call.cl_ord_id)
        return order_of(pb.OrderResponse() if order is None else wire_order(self.engine, order, 1, None))


def _settings(instrument, setting):
    """The batch that the service makes of a setting."""
    if isinstance(setting.name, Rule):
        return pack_rules(instrument, pb.InstrumentRules(**as_keyword(setting)))
    return pack_limits(setting.account, instrument, pb.AccountLimits(**as_keyword(setting)))


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.ci
def test_every_call_of_traders_has_the_result_that_the_model_gives(seed, monkeypatch) -> None:
    exchange, model = Exchange(monkeypatch), BookModel()
    chance, book = Random(seed), model.initial()
    market = ChaosMarket([], 1, 1)
    market.symbols = (SYMBOL,)
    traders = [Trader(n, [], market, None, TradingProgress(), Random(f"{seed}{n}"), 1, None) for n in (1, 2, 3)]
    queries, most, reported, expired = 0, 0, Counter(), 0
    for number in range(3000):
        trader = chance.choice(traders)
        kind = chance.random()
        end = exchange.engine.next_end() or MAX_INT64
        exchange.now = min(exchange.now + chance.randrange(10**8), end)
        # Sometimes the next batch ends the order; the time of a setting is not known.
        if exchange.now == end and (kind < 0.5 or number % 30 in (20, 27, 28, 29)):
            call = Expiry(end)
        elif number % 30 == 20:
            call = any_setting(chance, (1, 2, 3))
        elif number % 30 in (27, 28, 29):
            call = REOPENING[number % 30 - 27]
        elif kind < 0.1:
            call = Depth(chance.choice((1, 3, 1000)))
        elif kind < 0.3 and list(trader.remembered()):
            call = OrderQuery(trader.number, chance.choice(list(trader.remembered()))[1])
        else:
            commands = tuple(trader._command(SYMBOL) for _ in range(chance.choice((1, 1, 2))))
            call = Submit(commands, exchange.now)
        reports = model.change(book, call).reports if isinstance(call, Act) else ()
        book, right = model.step(book, call)
        seen = exchange.call(call)
        assert model.agrees(right, seen), call
        assert reports == exchange.reports, call
        expired += sum(report.exec_type == ExecType.EXPIRED for report in reports)
        if isinstance(call, Submit):
            reported.update((ExecType(each.exec_type).name, each.reason) for each in seen)
            trader._learn(SYMBOL, seen)
        queries += isinstance(call, OrderQuery) and seen is not None
        most = max(most, len(book.orders))
    assert reported["TRADE", ""] > 100 and queries > 20 and most > 6 and expired > 5
    assert reported.keys() >= {("TRIGGERED", ""), ("ALL_CANCELED", ""), ("REJECTED", "NOT_IN_THIS_PHASE")}
    assert {reason for _, reason in reported} >= {"FOK_UNFILLED", "PARTNER_DONE", "SELF_TRADE_PREVENTED"}


#: Rules that no command sets, that hold from the start, or that are left to the simulation (docs/internals/chaos.md).
NOT_CHANGED = {
    *(Rule.AUCTION_END, Rule.DUE, Rule.TOP_BID, Rule.TOP_ASK, Rule.POSITIONS, Rule.AUCTION_TIME),
    *(Rule.CONTINUOUS_AT, Rule.PRE_OPEN_AT, Rule.OPENING_AUCTION_AT, Rule.CLOSING_AUCTION_AT, Rule.CLOSED_AT),
    *(Rule.MAKER_FEE, Rule.TAKER_FEE, Rule.REFRESH_SEED, Rule.DAY_END, Rule.CALENDAR, Rule.END_DAY),
    Rule.CLOSES_AT,  # the issuer sets it, in markets of its own
}


def test_the_operator_changes_every_rule_that_a_run_can_judge():
    chance = Random(1)
    names = [any_setting(chance, (1,)).name for _ in range(1000)]
    assert {name for name in names if isinstance(name, Rule)} == {*Rule} - NOT_CHANGED


def new(cl_ord_id, side, price, quantity):
    kind = {"ord_type": OrdType.LIMIT, "time_in_force": TimeInForce.GTC}
    return BookCommand(CommandType.NEW, 1, cl_ord_id, side=side, price=price, quantity=quantity, **kind)


@pytest.mark.parametrize(("cancels", "end"), [(0, None), (1, (ExecType.CANCELED, "BEYOND_BAND"))])
@pytest.mark.parametrize("band", [Rule.BAND, Rule.STATIC_BAND])
def test_an_order_beyond_the_band_ends_as_the_model_says(monkeypatch, band, cancels, end):
    exchange, model = Exchange(monkeypatch), BookModel()
    book = model.initial()
    for call in (
        Submit((new(1, Side.SELL, 100, 1), new(2, Side.BUY, 100, 1)), exchange.now),
        Setting(Rule.CANCEL_BEYOND_BAND, cancels),
        Setting(Rule.REFERENCE_PRICE, 100),
        Setting(band, 2),
        Submit((new(3, Side.SELL, 110, 1), new(4, Side.BUY, 110, 1)), exchange.now),
    ):
        book, right = model.step(book, call)
        seen = exchange.call(call)
        assert model.agrees(right, seen), call
    assert [(each.exec_type, each.reason) for each in seen[2:]] == ([end] if end else [])


def test_a_wrong_field_of_a_report_does_not_agree() -> None:
    model = BookModel()
    _, right = model.step(model.initial(), Submit((new(1, Side.BUY, 100, 5),)))
    assert model.agrees(right, right)
    (report,) = right
    for place, value in enumerate(report):
        wrong = (*report[:place], "x" if value == "" else value + 1, *report[place + 1 :])
        assert not model.agrees(right, (wrong,))
    assert not model.agrees(right, ())


def test_orders_keep_their_place_in_the_state() -> None:
    model = BookModel()
    book = model.initial()
    for cl_ord_id in (1, 2, 3):
        book, _ = model.step(book, Submit((new(cl_ord_id, Side.BUY, 100, 5),)))
    book, reported = model.step(book, Submit((new(4, Side.SELL, 100, 7),)))
    makers = [report.cl_ord_id for report in reported if report.exec_type == ord("F") and report.side == Side.BUY]
    assert makers == [1, 2]
    assert [order.cl_ord_id for order in book.orders] == [2, 3]
    assert model.step(book, Depth(10))[1] == (((100, 8, 2),), ())
    assert model.step(book, OrderQuery(1, 2))[1] == (Side.BUY, 100, 3, 2)
    assert model.step(book, OrderQuery(1, 1))[1] is None


def test_a_misfit_is_put_into_words() -> None:
    crossing = Submit((new(1, Side.BUY, 100, 5), new(2, Side.SELL, 99, 2)))
    model = BookModel()
    _, reported = model.step(model.initial(), crossing)
    change = BookCommand(CommandType.REPLACE, 1, 3, 1, price=98, quantity=9)
    history = [
        *(Operation(1, 0, crossing, 1, reported), Operation(2, 2, OrderQuery(1, 3), 3, (1, 98, 7, 2))),
        Operation(3, 2, Submit((change,))),
        Operation(4, 9, Submit((BookCommand(CommandType.CANCEL, 1, orig_cl_ord_id=7),)), 12, ()),
    ]
    reports = (
        *("NEW 1/1, 5 left and 0 done at 100", "NEW 1/2, 2 left and 0 done at 99"),
        *("TRADE 1/2 2 at 100, 0 left and 2 done at 99", "TRADE 1/1 2 at 100, 3 left and 2 done at 100"),
    )
    left = (
        "Book(orders=(BookOrder(account=1, cl_ord_id=3, side=1, price=98, leaves=7, cum=2, shown=7),), last_price=100)"
    )
    rejected = "CANCEL_REJECTED 1/7 UNKNOWN_ORDER, 0 left and 0 done at 0"
    assert check(model, history).explanation.text(words).splitlines() == [
        "3 operations can be put in order, the last of them:",
        f"  client 1 [0, 1] BUY 1/1 5 at 100 GTC; SELL 1/2 2 at 99 GTC -> {'; '.join(reports)}",
        "  client 3 [2, ?] REPLACE 1/1 as 1/3 9 at 98 -> ?",
        "  client 2 [2, 3] ORDER 1/3 -> (1, 98, 7, 2)",
        "no place is left for:",
        "  client 4 [9, 12] CANCEL 1/7 -> ()",
        f"  it should give {rejected} in the state {left}",
        "at the same time:",
        "  client 3 [2, ?] REPLACE 1/1 as 1/3 9 at 98 -> ?",
    ]


def test_the_model_forgets_nothing_of_an_order():
    """A field that is new in the reference would otherwise be lost with every command."""
    made_anew = {"order_id", "instrument", "place"}
    # These last for one command, or are for instruments with assets, which the model does not have.
    made_anew |= {"is_immediate", "least", "budget", "oco_cancel_pending", "held", "hold_price", "fee_rounding"}
    # From the quantity on, fields are only for full reports.
    matched_by = Order.__struct_fields__[: Order.__struct_fields__.index("quantity")]
    assert {*matched_by} - made_anew == {*BookOrder.__struct_fields__} - {"turn", "age", "is_top"}
