"""The rules of the clearing house, and the traps of putting it in front of books that know nothing of margin."""

from decimal import Decimal
from functools import partial
from unittest.mock import patch

import pytest
from futures_tools import (
    AN_HOUR,
    BUY,
    FEES,
    FUND,
    LONG,
    MAKER,
    SELL,
    SHORT,
    START,
    USDT,
    Desk,
    deposit,
    listing,
    operation,
)
from implementations import restored

from matchengine.exchange import levels
from matchengine.exchange.client_ids import REMEMBERED, number_of, pack_text
from matchengine.exchange.codec import (
    CommandRecord,
    Definition,
    pack_batch,
    pack_definition,
    pack_setting,
    unpack_answer,
    unpack_listed,
)
from matchengine.exchange.futures.command_flow import CommandFlow
from matchengine.exchange.futures.liquidation import Liquidations
from matchengine.exchange.grants import TRADER, pack_grants
from matchengine.exchange.layout import KIND_RULES, KIND_TEXT_ORDERS, KIND_TIME
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_asset, pack_bust, unpack_outcomes
from matchengine.exchange.spot_listing import RuleSetting, SpotListing
from matchengine.exchange.types import (
    MAX_AMOUNT_UNITS,
    CommandType,
    FuturesCommand,
    Limit,
    Listing,
    Phase,
    Reason,
    Rule,
)
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_commands import pack_commands


@pytest.fixture
def desk():
    """Account 1 has 1000 USDT, the last price is 1000, and the last state has to survive a snapshot."""
    made = Desk(min_notional=100)
    made.fund(1, "1000")
    made.trade_at("1000")
    yield made
    assert restored(made.engine).state_hash() == made.engine.state_hash()


def told(rows, account=1):
    """An account's reports in short: the type or the event, and the reason."""

    def line(row):
        event = row.futures and row.futures.event and pb.FuturesEvent.Name(row.futures.event)
        return f"{event.removeprefix('FUTURES_EVENT_') if event else row.exec_type} {row.reason}".strip()

    return [line(row) for row in rows if row.account == account]


def held(desk, account=1):
    return [each.quantity for each in desk.wallet(account).positions if Decimal(each.quantity)]


def set_rule(desk, rule, value):
    return desk.execute(pack_batch(pack_setting(CommandType.SET_RULE, rule, value, 1), KIND_RULES))


def amendment(name, **fields):
    return pb.Command(account=1, symbol="C", replace=pb.ReplaceOrder(orig_text_id=name, **fields))


# --- reduce-only -----------------------------------------------------------------------------


def test_one_sweep_cannot_turn_a_long_into_a_short(desk):
    desk.fill(1, BUY, "1", "1000")
    desk.order(1, SELL, "1", "1020", reduce_only=True)
    assert told(desk.order(1, SELL, "0.6", "1010")) == ["0", "5 NOTHING_TO_REDUCE"]
    desk.order(MAKER, BUY, "5", "1030")
    assert held(desk) == []


def test_a_reduce_only_order_is_cut_to_the_position_and_ends_with_it(desk):
    assert told(desk.order(1, SELL, "1", "1020", reduce_only=True)) == ["8 NOTHING_TO_REDUCE"]
    desk.fill(1, BUY, "1", "1000")
    assert desk.order(1, SELL, "3", "1020", reduce_only=True, name="exit")[0].order_qty == "1.000"
    assert told(desk.order(1, SELL, "1", "1020", reduce_only=True)) == ["8 NOTHING_TO_REDUCE"]
    assert told(desk.send(amendment("exit", quantity="2"))) == ["9 NOTHING_TO_REDUCE"]
    assert told(desk.fill(1, SELL, "1", "1000")) == ["0", "F", "4 NOTHING_TO_REDUCE"]


def test_only_a_reduce_only_order_may_be_below_the_minimum_notional(desk):
    desk.fill(1, BUY, "1", "1000")
    assert told(desk.order(1, SELL, "0.01", "1020")) == ["8 AMOUNT_OUT_OF_LIMITS"]
    assert told(desk.order(1, SELL, "0.01", "1020", reduce_only=True)) == ["0"]


# --- margin ----------------------------------------------------------------------------------


def test_orders_of_one_batch_see_each_others_fills(desk):
    desk.order(MAKER, SELL, "100", "1000")
    rows = desk.send(*[desk.command(1, BUY, "12", "1000") for _ in range(2)])
    assert [(row.command, row.exec_type) for row in rows if row.account == 1] == [(0, "0"), (0, "F"), (1, "8")]


def test_an_amendment_without_an_instrument_is_checked(desk):
    desk.order(1, BUY, "0.2", "900", name="bid")
    packed = bytearray(pack_commands([amendment("bid", quantity="40")], desk.engine.find_instrument))
    packed[12] = 0
    (rejection,) = desk.execute(bytes(packed))
    assert (rejection.exec_type, rejection.reason, rejection.leaves_qty) == ("9", "INSUFFICIENT_MARGIN", "0.200")
    assert told(desk.send(amendment("bid", quantity="20"))) == ["5"]


def test_the_bracket_caps_the_size_and_the_leverage(desk):
    desk.fund(1, "100000")
    desk.set_leverage(1, 125)
    assert told(desk.order(1, BUY, "50.001", "1000")) == ["8 BEYOND_BRACKET"]
    desk.set_leverage(1, 100)
    desk.fill(1, BUY, "60", "1000")
    assert told(desk.set_leverage(1, 101)) == ["8 BEYOND_BRACKET"]
    assert told(desk.set_leverage(1, 126)) == ["8 INVALID_LEVERAGE"]


def test_settings_change_only_when_nothing_depends_on_them(desk):
    assert told(desk.isolate(1, isolated=False)) == told(desk.hedge(1, hedge_mode=False)) == ["8 SETTING_UNCHANGED"]
    desk.order(1, BUY, "1", stop_price="1100", name="stop")
    assert told(desk.isolate(1)) == told(desk.hedge(1)) == ["8 ORDERS_ARE_OPEN"]
    desk.send(pb.Command(account=1, cancel=pb.CancelOrder(orig_text_id="stop")))
    desk.fill(1, BUY, "10", "1000")
    assert told(desk.isolate(1)) == told(desk.hedge(1)) == ["8 POSITION_IS_OPEN"]
    assert told(desk.set_leverage(1, 10)) == ["8 INSUFFICIENT_MARGIN"]
    assert told(desk.hedge(FUND), FUND) == ["8 WRONG_POSITION_SIDE"]


def test_an_isolated_position_gives_back_only_what_it_does_not_need(desk):
    desk.isolate(1)
    desk.fill(1, BUY, "1", "1000")
    assert told(desk.set_leverage(1, 19)) == ["8 LEVERAGE_OF_ISOLATED"]
    assert told(desk.move_margin(1, "950.1")) == ["8 NOT_TRANSFERABLE"]
    assert told(desk.move_margin(1, "10.5")) == ["MARGIN_MOVED"]
    assert told(desk.move_margin(1, "-10.00000001")) == ["8 NOT_TRANSFERABLE"]
    assert desk.move_margin(1, "-10")[0].futures.isolated_wallet == "50.00000000"


def test_hedge_mode_has_two_positions_that_only_reduce_to_zero(desk):
    assert told(desk.order(1, BUY, "1", "900", position_side=int(LONG))) == ["8 WRONG_POSITION_SIDE"]
    desk.hedge(1)
    assert told(desk.order(1, BUY, "1", "900")) == ["8 WRONG_POSITION_SIDE"]
    desk.fill(1, BUY, "2", "1000", position_side=int(LONG))
    desk.fill(1, SELL, "1", "1000", position_side=int(SHORT))
    assert (held(desk), desk.wallet(1).position_margin) == (["2.000", "-1.000"], "150.00000000")
    desk.fill(1, SELL, "5", "1000", position_side=int(LONG))
    assert held(desk) == ["-1.000"]


def test_money_that_the_exempt_owe_cannot_leave(desk):
    desk.fill(1, BUY, "1", "1000")
    desk.fill(1, SELL, "1", "1500")
    assert desk.wallet(1).withdrawable == "1000.00000000"
    assert told(desk.transfer(1, "-1000.00000001")) == ["8 NOT_TRANSFERABLE"]
    desk.fund(FUND, "500")
    assert told(desk.transfer(1, "-1498.75")) == ["M", "TRANSFER"]
    assert desk.engine.balance(1, 1).free == 149_875 * USDT // 100
    assert Decimal(desk.wallet(FEES).wallet) > Decimal("1.25")


def test_a_taker_stops_at_its_bankruptcy_price(desk):
    desk.set_mark("1000")
    desk.fill(1, BUY, "10", "1000")
    # The stake is 995, and 10 at 900.95 would lose 990.50 and pay a fee of 4.50.
    for price in "901", "900.9":
        desk.order(MAKER, BUY, "5", price)
    assert told(desk.order(1, SELL, "10", "500")) == ["0", "F", "4 INSUFFICIENT_FUNDS"]


def test_a_stop_in_an_emptied_book_trades_at_most_five_percent_beyond_the_mark(desk):
    desk.set_mark("1000")
    desk.fill(1, BUY, "1", "1000")
    desk.order(1, SELL, "", stop_price="980", close_position=True)
    for price in "950", "949.9":
        desk.order(MAKER, BUY, "0.5", price)
    assert told(desk.trade_at("980")) == ["L", "0", "F", "4 BEYOND_COLLAR"]


def test_a_higher_level_cancels_an_unpayable_order_also_on_a_restored_node():
    desk = Desk(build=partial(MatchingEngine, level=levels.FUTURES))
    desk.fund(1, "1000")
    desk.set_mark("1000")
    desk.fill(1, BUY, "10", "1000")
    assert told(desk.order(1, SELL, "10", "500")) == ["0"]
    desk.engine.raise_level(levels.FAIR_CONTRACTS)
    for engine in desk.engine, restored(desk.engine, is_recorded=True):
        desk.engine = engine
        assert told(desk.order(MAKER, BUY, "10", "500")) == ["4 INSUFFICIENT_FUNDS"]


def test_a_trade_at_an_absurd_price_does_not_keep_others_from_selling(desk):
    desk.set_mark("1000")
    desk.trade_at("1000000")
    assert told(desk.order(1, SELL, "19", "1000")) == ["0"]


# --- conditional orders ----------------------------------------------------------------------


def test_a_stop_is_checked_for_margin_when_it_triggers(desk):
    assert told(desk.order(2, BUY, "1", stop_price="1010"), 2) == ["0"]
    desk.order(MAKER, SELL, "1", "1011")
    assert told(desk.trade_at("1010"), 2) == ["C INSUFFICIENT_MARGIN"]
    assert desk.engine.open_orders(2) == []


def test_a_stop_and_its_order_name_each_other(desk):
    (waiting,) = desk.order(1, BUY, "1", "1011", stop_price="1010", name="entry")
    ended, entered = [row for row in desk.trade_at("1010") if row.account == 1]
    assert (ended.exec_type, ended.order_id, ended.futures.linked_order_id) == ("L", waiting.order_id, entered.order_id)
    assert (entered.text_id, entered.futures.linked_order_id) == ("entry", waiting.order_id)


def test_a_stop_whose_order_the_books_reject_tells_why(desk):
    desk.order(1, BUY, "1", "1011", stop_price="1010", post_only=True)
    desk.order(MAKER, SELL, "1", "1011")
    assert told(desk.trade_at("1010")) == ["C POST_ONLY_WOULD_TRADE"]


@pytest.mark.parametrize(
    ("terms", "reason"),
    [
        ({"stop_price": "1000"}, "STOP_PRICE_REACHED"),
        ({"stop_price": "990", "take_profit": True}, "STOP_PRICE_REACHED"),
        ({"trail": "1%", "activation_price": "990"}, "STOP_PRICE_REACHED"),
        ({"trail": "100%"}, "INVALID_STOP_PRICE"),
        ({"stop_price": "990", "close_position": True}, "QUANTITY_NOT_ALLOWED"),
        ({"stop_price": "990", "ends_with_position": True}, "NOTHING_TO_REDUCE"),
        ({"price": "1100", "by_mark": True}, "INVALID_FLAGS"),
        ({"price": "1100", "display_quantity": "0.1"}, "NOT_FOR_CONTRACTS"),
        ({"price": "1100", "peg": pb.PEG_PRIMARY}, "NOT_FOR_CONTRACTS"),
        ({"price": "1100", "partner": 1}, "NOT_FOR_CONTRACTS"),
        ({"price": "1100", "time_in_force": pb.TIME_IN_FORCE_AT_THE_CLOSE}, "INVALID_TIME_IN_FORCE"),
    ],
)
def test_what_a_contract_refuses(desk, terms, reason):
    assert told(desk.order(1, SELL, "1", **terms)) == [f"8 {reason}"]


def test_a_contract_refuses_an_amount_with_a_limit(desk):
    reports = desk.order(1, BUY, "", "1100", amount="1100", time_in_force=pb.TIME_IN_FORCE_IOC)
    assert told(reports) == ["8 NOT_FOR_CONTRACTS"]


@pytest.mark.parametrize(("level", "pinned"), [(levels.FUTURES, 90), (levels.FAIR_CONTRACTS, 100)])
def test_a_mark_that_names_another_pin_depends_on_the_level(level, pinned):
    desk = Desk(build=partial(MatchingEngine, level=level))
    desk.set_mark("100")
    command = CommandRecord(FuturesCommand.SET_MARK, instrument=1, price=90 * 10**8, quantity=80 * 10**8)
    desk.execute(pack_batch(command.pack(), KIND_RULES))
    assert desk.engine.futures.markets[1].contract.pinned_mark == pinned * 10**8


@pytest.mark.parametrize(("level", "outcome"), [(levels.FUTURES, "0"), (levels.FAIR_CONTRACTS, "8 NOTHING_TO_REDUCE")])
def test_a_resting_entry_is_no_position_to_end_with(level, outcome):
    desk = Desk(build=partial(MatchingEngine, level=level))
    desk.fund(1, "1000")
    desk.order(1, BUY, "1", "950")
    assert told(desk.order(1, SELL, "", stop_price="900", close_position=True, ends_with_position=True)) == [outcome]


def test_a_stop_outlives_its_position_unless_it_ends_with_it(desk):
    desk.fill(1, BUY, "1", "1000")
    desk.order(1, SELL, "1", stop_price="900", name="leftover")
    desk.order(1, SELL, "", stop_price="910", close_position=True, ends_with_position=True)
    assert told(desk.order(1, SELL, "", stop_price="920", close_position=True)) == ["8 DUPLICATE_CLOSE"]
    assert told(desk.fill(1, SELL, "1", "1000")) == ["0", "F", "C POSITION_CLOSED"]
    desk.order(MAKER, BUY, "1", "899")
    desk.trade_at("900")
    assert held(desk) == ["-1.000"]


def test_a_trailing_stop_follows_every_trade_of_a_sweep(desk):
    desk.fill(1, BUY, "1", "1000")
    (waiting,) = desk.order(1, SELL, "1", trail="1%", activation_price="1050", reduce_only=True)
    assert told(desk.trade_at("980")) == []
    for price in "1050", "1100":
        desk.order(MAKER, SELL, "0.1", price)
    desk.order(MAKER, BUY, "0.2", "1100")
    assert desk.engine.order_by_id(waiting.order_id).stop_price == 10890
    assert told(desk.trade_at("1089.1")) == []
    assert told(desk.trade_at("1089"))[0] == "L"


def test_the_mark_triggers_only_orders_that_follow_it_and_none_in_a_halt(desk):
    desk.order(1, SELL, "1", "1200", stop_price="990")
    desk.order(1, SELL, "1", "1200", stop_price="990", by_mark=True)
    set_rule(desk, Rule.PHASE, Phase.HALTED)
    assert told(desk.set_mark("989.99999999")) == []
    assert told(set_rule(desk, Rule.PHASE, Phase.CONTINUOUS)) == ["L", "0"]


def test_a_scope_keeps_cancellations_to_one_kind_of_order(desk):
    desk.order(1, BUY, "1", "900", name="bid")
    desk.order(1, BUY, "1", stop_price="1100", name="stop")

    def send(scope, **command):
        return desk.send(pb.Command(account=1, futures=pb.FuturesTerms(scope=scope), **command))

    assert told(send(pb.ORDER_SCOPE_BOOK, cancel=pb.CancelOrder(orig_text_id="stop"))) == ["9 UNKNOWN_ORDER"]
    assert told(send(pb.ORDER_SCOPE_CONDITIONAL, cancel=pb.CancelOrder(orig_text_id="bid"))) == ["9 UNKNOWN_ORDER"]
    assert told(desk.send(amendment("stop", quantity="2"))) == ["9 NOT_FOR_CONTRACTS"]
    assert [row.text_id for row in send(pb.ORDER_SCOPE_BOOK, cancel_all=pb.CancelAll())] == ["bid", ""]
    desk.order(1, BUY, "1", "900")
    assert send(pb.ORDER_SCOPE_ALL, cancel_all=pb.CancelAll())[-1].canceled_orders == 2


def test_a_block_cancels_conditional_orders_and_a_timer_does_not(desk):
    desk.order(1, BUY, "1", "900")
    desk.order(1, BUY, "1", stop_price="1100")
    desk.send(pb.Command(account=1, cancel_all=pb.CancelAll(after=10**9)))
    assert told(desk.wait(1)) == ["4", "r"]
    assert desk.wallet(1).order_margin == "0.00000000"
    desk.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, Limit.BLOCKED, 1, 0, 1), KIND_RULES))
    assert desk.engine.open_orders(1) == []


@pytest.mark.parametrize(("limit", "reason"), [(Limit.MAX_ORDERS, "TOO_MANY_ORDERS"), (Limit.MAX_RATE, "TOO_FAST")])
def test_a_conditional_order_counts_for_limits_that_it_shares_with_spot(desk, limit, reason):
    desk.execute(pack_definition(Definition(b"SPOT", 0, 0, 1, 1)))
    desk.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, limit, 1, 0, 1), KIND_RULES))
    assert told(desk.order(1, BUY, "1", stop_price="1100")) == ["0"]
    desk.engine = restored(desk.engine, is_recorded=True)
    assert told(desk.order(1, BUY, "1", stop_price="1100")) == [f"8 {reason}"]
    assert told(desk.order(1, BUY, "1", "5", symbol="SPOT")) == [f"8 {reason}"]


def test_an_account_has_at_most_200_conditional_orders(desk):
    rows = desk.send(*[desk.command(1, BUY, "1", stop_price="1100") for _ in range(201)])
    assert told(rows) == ["0"] * 200 + ["8 MAX_STOP_ORDERS_REACHED"]


def test_a_conditional_order_keeps_its_text_when_the_books_forget_it(desk):
    desk.order(1, BUY, "1", "900", stop_price="1010", name="old")
    for first in range(0, REMEMBERED + 4000, 4000):
        texts = b"".join(pack_text(2, f"t{number}") for number in range(first, first + 4000))
        desk.engine.execute(pack_batch(b"", KIND_TEXT_ORDERS) + texts, desk.time)
    assert desk.engine.text_id(1, number_of("old")) == "old"
    assert [row.text_id for row in desk.trade_at("1010") if row.account == 1] == ["old", "old"]


# --- funding and liquidation -----------------------------------------------------------------


def test_funding_is_paid_once_after_a_stop_and_each_time_once_after_a_repair_of_time(desk):
    desk.fill(1, BUY, "1", "1000")
    assert desk.engine.next_end() == START + 7 * AN_HOUR
    assert [row.futures.amount for row in desk.wait(50) if row.account == 1] == ["-0.10000000"]
    desk.time = START
    desk.execute(pack_batch(b"", KIND_TIME))
    assert desk.engine.next_end() == START + 7 * AN_HOUR
    assert [told(desk.wait(8)) for _ in range(7)] == [["FUNDING"]] * 5 + [[], ["FUNDING"]]


def test_cross_margin_loses_the_whole_wallet_and_isolated_margin_only_its_own(desk):
    desk.fund(2, "1000")
    desk.isolate(2)
    for account in 1, 2:
        desk.fill(account, BUY, "10", "1000")
        desk.order(account, SELL, "10", "1500", reduce_only=True)
        desk.order(account, SELL, "", stop_price="800", close_position=True)
    rows = desk.trade_at("700")
    assert told(rows) == told(rows, 2) == ["4 LIQUIDATED", "C LIQUIDATED", "0", "F"]
    assert [row.last_px for row in rows if row.account == FUND and row.last_px] == ["900.5", "950.5"]
    assert (desk.wallet(1).wallet, desk.wallet(2).wallet) == ("0.00000000", "500.00000000")
    assert held(desk, FUND) == ["20.000"]


def test_a_cross_liquidation_leaves_no_order_whose_margin_was_in_the_wallet(desk):
    desk.list("D", "0.1", "0.001")
    desk.isolate(1, symbol="D")
    desk.fill(1, BUY, "1", "1000", symbol="D")
    desk.order(1, BUY, "1", "900", symbol="D", name="entry")
    desk.order(1, SELL, "1", "1100", symbol="D", name="exit", reduce_only=True)
    desk.order(1, SELL, "", symbol="D", name="stop", stop_price="990", close_position=True)
    desk.fill(1, BUY, "10", "1000")
    desk.set_mark("800")
    assert [desk.engine.text_id(1, order.cl_ord_id) for order in desk.engine.open_orders(1)] == ["exit", "stop"]
    assert held(desk) == ["1.000"]


@pytest.mark.parametrize("side", [BUY, SELL])
def test_the_liquidation_price_is_exact_and_a_margin_call_comes_first(desk, side):
    desk.fill(1, side, "10", "1000")
    price = Decimal(desk.wallet(1).positions[0].liquidation_price)
    step = Decimal("0.00000001") * (1 if side == BUY else -1)
    assert told(desk.set_mark(price + 2 * step)) == ["MARGIN_CALL"]
    assert told(desk.set_mark(price + step)) == []
    desk.set_mark("1000")
    assert told(desk.set_mark(price + step)) == ["MARGIN_CALL"]
    assert told(desk.set_mark(price - step)) == ["0", "F", "INSURANCE_CLEAR"]


def test_stricter_brackets_and_the_end_of_an_exemption_liquidate_at_once(desk):
    desk.fill(1, BUY, "10", "1000")
    desk.execute(listing("C", "0.1", "0.001", brackets=[(50_000, 5, 100_000)]))
    assert held(desk) == []
    desk.execute(operation(FuturesCommand.SET_EXEMPT, 0, account=MAKER))
    assert held(desk, MAKER) == []


@pytest.fixture(params=[300, pytest.param(10_000, marks=pytest.mark.ci)])
def crowd(request):
    """So many accounts are long at 20x."""
    desk = Desk()
    desk.is_checked = False
    desk.set_mark("1000")
    desk.order(MAKER, SELL, str(request.param), "1000")
    accounts = range(1000, 1000 + request.param)
    for account in accounts:
        desk.engine.execute(deposit(account, 60 * USDT), desk.time)
        transfer = pb.Command(account=account, futures_transfer=pb.FuturesTransfer(amount="60"))
        commands = [transfer, desk.command(account, BUY, "1", "1000")]
        desk.engine.execute(pack_commands(commands, desk.engine.find_instrument), desk.time)
    return desk, accounts


def test_a_crowd_is_funded_and_liquidated_in_small_steps_and_a_small_move_looks_at_nobody(crowd):
    desk, accounts = crowd
    engine = desk.engine

    def most_reports_in_a_step(batch, time):
        execution, most = engine.begin(batch, time), 0
        while True:
            before = sum(map(engine.account_sequence, accounts[:300]))
            is_done = execution.step() is not None
            most = max(most, sum(map(engine.account_sequence, accounts[:300])) - before)
            if is_done:
                return most

    with patch.object(Liquidations, "_examine", side_effect=AssertionError):
        desk.set_mark("990")
    assert 0 < most_reports_in_a_step(pack_batch(b""), START + 7 * AN_HOUR) <= 100
    assert 0 < most_reports_in_a_step(operation(FuturesCommand.SET_MARK, 800 * 10**8, instrument=1), 0) <= 150
    assert max(map(len, engine.take_full_reports())) <= 2**20
    assert held(desk, FUND) == [f"{len(accounts)}.000"]
    engine.check()


# --- the rest of the exchange ----------------------------------------------------------------


def test_the_largest_amounts_fit_reports_and_snapshots():
    desk = Desk("0.0000001", "1")
    contract = desk.engine.futures.any_contract()
    most, highest = str(contract.largest_position), f"{Decimal(contract.highest_price).scaleb(-7):f}"
    assert contract.largest_position > 10**13
    assert Decimal(highest) > 10**6
    assert told(desk.order(MAKER, SELL, most + "0", "1"), MAKER) == ["8 POSITION_OUT_OF_LIMITS"]
    assert told(desk.order(MAKER, SELL, "1", "9" + highest), MAKER) == ["8 PRICE_OUT_OF_LIMITS"]
    desk.fill(MAKER + 1, BUY, most, highest)
    desk.set_funding_rate("0.05")
    (paid,) = [row.futures.amount for row in desk.wait(7) if row.account == MAKER]
    assert Decimal(paid) > 10**18
    assert restored(desk.engine).state_hash() == desk.engine.state_hash()


def test_a_wallet_with_all_of_its_asset_fits_a_snapshot():
    engine = MatchingEngine(is_recorded=True)
    for batch in pack_asset("DAI", 18), listing("C", "0.1", "0.001"), deposit(1, MAX_AMOUNT_UNITS - 1):
        engine.execute(batch, START)
    transfer = pb.Command(account=1, futures_transfer=pb.FuturesTransfer(amount=str(9 * 10**18)))
    engine.execute(pack_commands([transfer] * 12, engine.find_instrument), START)
    assert restored(engine).futures.wallet(1).cross == 99 * 10**36


def test_no_resting_order_can_take_a_position_beyond_the_largest_one():
    desk = Desk("0.00000001", "1")
    most = desk.engine.futures.any_contract().largest_position
    desk.fund(1, "1000000")
    desk.fill(1, SELL, str(most), "0.00000002")
    # Half of this bid would close the short position, but another order could do so first.
    assert told(desk.order(1, BUY, str(2 * most), "0.00000001")) == ["8 POSITION_OUT_OF_LIMITS"]
    assert told(desk.order(1, BUY, str(most), "0.00000001")) == ["0"]


def test_a_contract_has_no_auction_band_bust_or_relisting(desk):
    for rule, value in (Rule.PHASE, Phase.OPENING_AUCTION), (Rule.BAND, 5), (Rule.MIN_AMOUNT, 5), (Rule.PRO_RATA, 1):
        assert [row.reason for row in set_rule(desk, rule, value)] == ["NOT_FOR_CONTRACTS"]
    desk.trade_at("1000")
    desk.execute(pack_bust([each for each in desk.reports if each.trade_id]))
    assert unpack_outcomes(desk.answer)[0].reason == Reason.NOT_FOR_CONTRACTS
    for action in Listing.CHANGE, Listing.DELIST:
        desk.execute(pack_definition(Definition(b"C", 1, 3, 1, 1, action)))
        assert desk.answer[-4] == Reason.NOT_FOR_CONTRACTS


def test_a_contract_has_no_closing_time(desk):
    assert [row.reason for row in set_rule(desk, Rule.CLOSES_AT, 1)] == ["NOT_FOR_CONTRACTS"]
    assert told(desk.order(1, BUY, "1", "900")) == ["0"]


def test_a_contract_is_no_repeat_of_a_spot_listing(desk):
    listing = SpotListing(desk.engine.instrument(1).pack(), None, rules=(RuleSetting(Rule.CLOSES_AT, 1),))
    desk.execute(listing.pack())
    assert unpack_listed(desk.answer) == (0, Reason.DUPLICATE_INSTRUMENT)


def test_a_batch_of_spot_orders_goes_straight_to_the_books(desk):
    desk.execute(pack_definition(Definition(b"SPOT", 0, 0, 1, 1)))
    with patch.object(CommandFlow, "execute", side_effect=AssertionError):
        assert told(desk.order(1, BUY, "1", "5", symbol="SPOT")) == ["0"]
    assert told(desk.order(1, BUY, "1", "5", symbol="SPOT", reduce_only=True)) == ["8 NOT_A_CONTRACT"]


def test_no_order_can_take_the_client_id_of_a_waiting_stop(desk):
    desk.execute(pack_definition(Definition(b"SPOT", 0, 0, 1, 1)))
    desk.order(1, BUY, "1", "900", stop_price="1010", name="stop")
    for symbol in "SPOT", "C":
        assert told(desk.order(1, BUY, "1", "500", symbol=symbol, name="stop")) == ["8 DUPLICATE_CL_ORD_ID"]
        desk.order(1, BUY, "1", "500", symbol=symbol, name=symbol)
        renaming = pb.Command(account=1, symbol=symbol, replace=pb.ReplaceOrder(orig_text_id=symbol, text_id="stop"))
        assert told(desk.send(renaming)) == ["9 DUPLICATE_CL_ORD_ID"]
    assert told(desk.trade_at("1010")) == ["L", "0"]


def test_a_trader_acts_and_reads_only_for_granted_accounts(desk):
    engine, client = desk.engine, f"{TRADER}anna"
    desk.execute(pack_grants("anna", [(1, 1)], is_grant=True))
    desk.order(MAKER, SELL, "1", "1000")
    foreign = pb.Command(account=2, symbol="C", set_leverage=pb.SetLeverage(leverage=5))
    batch = pack_commands([foreign, desk.command(1, BUY, "1", "1000")], engine.find_instrument)
    granted = engine.grants.visible_to(batch, client, engine.level)
    answer = engine.begin_few(engine.grants.screened(batch, client, engine.level), desk.time, granted)
    seen = [(each.command, each.account, each.reason) for each in unpack_answer(answer)]
    assert seen == [(0, 2, Reason.ACCOUNT_NOT_GRANTED), (1, 1, 0), (1, 1, 0)]


def test_below_its_level_a_listing_is_malformed_and_without_a_contract_the_hash_is_that_of_spot():
    old, new = MatchingEngine(level=levels.FUTURES - 1), MatchingEngine(level=levels.FUTURES)
    for engine in old, new:
        engine.execute(pack_asset("USDT", 8), 1)
    (refusal,) = unpack_answer(old.execute(listing("C", "0.1", "0.001"), 1))
    assert refusal.reason == Reason.MALFORMED_BATCH
    assert old.state_hash() == new.state_hash()
