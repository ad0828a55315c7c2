"""Who can only reduce: everybody in a contract without a pinned mark, and a frozen account."""

from functools import partial

import pytest
from futures_tools import BUY, FUND, LONG, MAKER, OTHER_MAKER, SELL, Desk, operation
from implementations import ReferenceEngine, restored

from matchengine.exchange import levels
from matchengine.exchange.codec import pack_batch, pack_setting
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import CommandType, FuturesCommand, Limit
from matchengine.v1 import exchange_pb2 as pb


@pytest.fixture(params=[MatchingEngine, ReferenceEngine])
def build(request):
    return request.param


def funded(build, level=levels.NEWEST_LEVEL):
    desk = Desk(build=partial(build, level=level), maker_fee=0, taker_fee=0)
    for account in 1, 2, FUND:
        desk.fund(account, "1000")
    return desk


@pytest.fixture
def desk(build):
    """Account 1 is long 1 at the mark of 1000."""
    desk = funded(build)
    desk.set_mark("1000")
    desk.fill(1, BUY, "1", "1000")
    yield desk
    assert restored(desk.engine).state_hash() == desk.engine.state_hash()


def reasons(rows):
    return [row.reason for row in rows if row.reason]


def lots(desk, account=1):
    return sum(position.lots for position in desk.engine.futures.wallet(account).positions.values())


def mark(desk):
    return desk.engine.futures.any_contract().mark / 10**8


def replace(desk, name, quantity, price):
    change = pb.ReplaceOrder(orig_text_id=name, quantity=quantity, price=price)
    return desk.send(pb.Command(account=1, symbol="C", replace=change))


# --- without a mark --------------------------------------------------------------------------


@pytest.mark.parametrize("terms", [{}, {"price": "1000"}, {"stop_price": "1100"}])
def test_a_new_contract_opens_no_position(build, terms):
    desk = funded(build)
    desk.order(MAKER, SELL, "1", "1000")
    assert reasons(desk.order(1, BUY, "1", **terms)) == ["NO_MARK"]
    desk.set_mark("1000")
    assert reasons(desk.order(1, BUY, "1", **terms)) == []


def test_exempt_accounts_set_no_mark_and_take_no_position_or_order_out_of_their_exemption(build):
    desk = funded(build)
    desk.execute(operation(FuturesCommand.SET_EXEMPT, 1, account=1))
    desk.order(1, BUY, "1", "900")
    desk.order(MAKER, SELL, "1", "1000")
    desk.order(OTHER_MAKER, BUY, "1")
    assert mark(desk) == 0
    assert restored(desk.engine).state_hash() == desk.engine.state_hash()
    assert reasons(desk.execute(operation(FuturesCommand.SET_EXEMPT, 0, account=MAKER))) == ["NO_MARK"]
    desk.execute(operation(FuturesCommand.SET_EXEMPT, 0, account=1))
    assert desk.engine.open_orders(1) == []


def test_a_released_mark_stays_and_keeps_the_resting_orders_for_the_next_pin(desk):
    desk.order(1, BUY, "1", "900")
    assert desk.set_mark("0") == []
    desk.engine.restore(desk.engine.snapshot())
    assert reasons(desk.order(2, BUY, "1", "900")) == ["NO_MARK"]
    desk.fill(1, SELL, "0.5", "960")
    assert (mark(desk), lots(desk), len(desk.engine.open_orders(1))) == (1000, 500, 1)
    desk.set_mark("990")
    assert reasons(desk.order(2, BUY, "1", "900")) == []


@pytest.mark.parametrize("is_restored", [False, True])
def test_the_level_changes_no_wallet_and_stored_positions_can_only_be_closed(build, is_restored):
    desk = funded(build, levels.FIXED_MARKS - 1)
    desk.order(2, SELL, "15", "1000")
    desk.order(1, BUY, "15", "1000")
    desk.order(1, BUY, "1", "500")
    desk.order(2, BUY, "1", "990")
    before = [desk.wallet(account) for account in (1, 2, FUND)]
    desk.engine.raise_level(levels.FIXED_MARKS)
    if is_restored:
        desk.engine.restore(desk.engine.snapshot())
    assert [desk.wallet(account) for account in (1, 2, FUND)] == before
    assert [(row.account, row.reason) for row in desk.wait(0)] == [(1, "NO_MARK")]
    desk.order(1, SELL, "1")
    assert mark(desk) == 1000
    # At this price, the loser would leave its debt to the fund.
    desk.order(2, BUY, "14", "5")
    assert reasons(desk.order(1, SELL, "14", "5")) == ["INSUFFICIENT_FUNDS"]
    desk.order(2, BUY, "14", "1000", reduce_only=True)
    desk.order(1, SELL, "14")
    assert [desk.wallet(account).wallet for account in (1, 2, FUND)] == [
        "990.00000000",
        "1010.00000000",
        "1000.00000000",
    ]
    assert (lots(desk, 1), lots(desk, 2), desk.engine.open_orders(2)) == (0, 0, [])


# --- frozen ----------------------------------------------------------------------------------


def test_a_freeze_cancels_what_could_open_and_keeps_exits_and_stops(desk):
    desk.order(1, BUY, "1", "990", name="adds")
    desk.order(1, SELL, "0.6", "1010", name="closes")
    desk.order(1, SELL, "0.6", "1020", name="reverses")
    desk.order(1, SELL, "", stop_price="950", close_position=True, name="stop")
    assert [(row.text_id, row.reason) for row in desk.freeze(1)] == [
        ("adds", "ACCOUNT_FROZEN"),
        ("reverses", "ACCOUNT_FROZEN"),
    ]
    assert len(desk.engine.open_orders(1)) == 2
    assert reasons(replace(desk, "closes", "1.1", "1010")) == ["ACCOUNT_FROZEN"]
    assert reasons(replace(desk, "closes", "1", "1015")) == []
    desk.order(MAKER, SELL, "1", "1012")
    for side, quantity, terms in (BUY, "0.1", {}), (SELL, "1.1", {"price": "1010"}), (BUY, "1", {"stop_price": "1100"}):
        assert reasons(desk.order(1, side, quantity, **terms)) == ["ACCOUNT_FROZEN"]
    desk.fill(1, SELL, "1", "1000")
    assert lots(desk) == 0
    assert [order.stop_price for order in desk.engine.open_orders(1)] == [9500]
    desk.freeze(1, is_frozen=False)
    assert reasons(desk.order(1, BUY, "1", "990")) == []


@pytest.mark.parametrize("quantity", ["1", "2"])
def test_the_stop_of_a_frozen_account_closes_its_position_and_no_more(desk, quantity):
    desk.order(1, SELL, quantity, stop_price="980", by_mark=True)
    desk.freeze(1)
    desk.order(MAKER, BUY, "5", "975")
    desk.set_mark("980")
    assert lots(desk) == 0


def test_a_frozen_account_gives_nothing_away_at_an_absurd_price(desk):
    desk.order(1, SELL, "0.5", "1100", name="exit")
    desk.freeze(1)
    assert reasons(desk.order(1, SELL, "0.5", "200", reduce_only=True)) == ["ACCOUNT_FROZEN"]
    desk.order(2, BUY, "1", "200")
    assert reasons(desk.order(1, SELL, "0.5", "200")) == ["BEYOND_COLLAR"]
    assert reasons(replace(desk, "exit", "0.5", "200")) == ["BEYOND_COLLAR"]
    assert reasons(desk.order(1, SELL, "0.5", "950")) == []
    assert reasons(desk.set_mark("1001")) == ["ACCOUNT_FROZEN"]
    assert lots(desk) == 1000


def test_a_frozen_account_in_hedge_mode_only_closes(desk):
    desk.hedge(2)
    desk.fill(2, BUY, "1", "1000", position_side=int(LONG))
    desk.freeze(2)
    assert reasons(desk.order(2, BUY, "1", "990", position_side=int(LONG))) == ["ACCOUNT_FROZEN"]
    desk.fill(2, SELL, "1", "1000", position_side=int(LONG))
    assert lots(desk, 2) == 0


def test_a_block_and_a_freeze_end_independently(desk):
    def block(value):
        desk.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, Limit.BLOCKED, value, 0, 1), KIND_RULES))

    desk.order(1, SELL, "1", stop_price="950")
    desk.freeze(1)
    desk.execute(pack_batch(pack_setting(CommandType.SET_LIMIT, Limit.MAX_ORDERS, 9, 0, 1), KIND_RULES))
    assert len(desk.engine.open_orders(1)) == 1
    block(1)
    block(0)
    assert reasons(desk.order(1, BUY, "1", "990")) == ["ACCOUNT_FROZEN"]
    block(1)
    desk.freeze(1, is_frozen=False)
    assert reasons(desk.order(1, SELL, "1", "1010")) == ["ACCOUNT_BLOCKED"]


@pytest.mark.parametrize("is_restored", [False, True])
def test_an_account_that_was_frozen_below_the_level_is_restricted_from_it_on(build, is_restored):
    desk = funded(build, levels.FROZEN_POSITIONS - 1)
    desk.set_mark("1000")
    desk.freeze(1)
    assert reasons(desk.order(1, BUY, "1", "990")) == []
    desk.engine.raise_level(levels.FROZEN_POSITIONS)
    if is_restored:
        desk.engine.restore(desk.engine.snapshot())
    desk.order(MAKER, SELL, "1", "990")
    assert (lots(desk), desk.engine.open_orders(1)) == (0, [])
