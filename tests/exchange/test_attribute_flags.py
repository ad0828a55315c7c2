"""A further attribute flag changes the meaning of no other flag.

The tests make a spare bit valid.  That is impossible in the compiled kernel, whose source
``tests/lint/test_attribute_masks.py`` scans instead.
"""

from itertools import product

import pytest
from exchange_tools import BUY, SELL, batch, listed, new, reports, rules_batch
from futures_tools import Desk
from implementations import ReferenceEngine

from matchengine.exchange.codec import Attributes, CommandRecord, Conditions, FuturesTerms
from matchengine.exchange.futures import checks as futures_checks
from matchengine.exchange.reference import checks
from matchengine.exchange.types import (
    VALID_ATTRIBUTE_FLAGS,
    CommandType,
    ConditionFlag,
    FuturesFlag,
    OrdType,
    Phase,
    Reason,
    Rule,
    TimeInForce,
    Trail,
)

SPARE = 128
#: The last price is 100.
ORDERS = [
    (OrdType.MARKET, TimeInForce.GTC, 0, {}),
    (OrdType.LIMIT, TimeInForce.IOC, 100, {}),
    *((OrdType.STOP, TimeInForce.GTC, 0, {"stop_price": price}) for price in (95, 105)),
    *(
        (OrdType.STOP, TimeInForce.GTC, 0, {"trail": Trail.TICKS, "stop_price": 2, "min_quantity": activation})
        for activation in (0, 95, 105)
    ),
]


@pytest.fixture(autouse=True)
def _valid_spare_bit(monkeypatch):
    assert not VALID_ATTRIBUTE_FLAGS & SPARE
    monkeypatch.setattr(checks, "VALID_ATTRIBUTE_FLAGS", VALID_ATTRIBUTE_FLAGS | SPARE)
    monkeypatch.setattr(futures_checks, "_ACCEPTED_ATTRIBUTE_FLAGS", futures_checks._ACCEPTED_ATTRIBUTE_FLAGS | SPARE)


def every_order(further_flag, first_id=1, orders=ORDERS, quantity=200, futures=None):
    """Each order on each side, with each combination of the flags."""
    cases = product(orders, (BUY, SELL), range(VALID_ATTRIBUTE_FLAGS + 1))
    return [
        CommandRecord(
            CommandType.NEW,
            side=side,
            ord_type=ord_type,
            time_in_force=time_in_force,
            instrument=1,
            account=1,
            cl_ord_id=cl_ord_id,
            price=price,
            quantity=quantity,
            attributes=Attributes(flags=flags | further_flag, **attributes),
            conditions=Conditions(ConditionFlag.REJECT_IF_REACHED),
            futures=futures,
        ).pack()
        for cl_ord_id, ((ord_type, time_in_force, price, attributes), side, flags) in enumerate(cases, first_id)
    ]


def reasons(told):
    return {report.reason for report in told}


@pytest.mark.parametrize(
    ("phase", "reason"),
    [(Phase.CONTINUOUS, Reason.STOP_PRICE_REACHED), (Phase.OPENING_AUCTION, Reason.NOT_IN_THIS_PHASE)],
)
def test_spot_orders_get_the_same_reports_with_a_further_flag(phase, reason):
    def answer(further_flag):
        engine = listed(ReferenceEngine())
        engine.execute(batch(new(1, SELL, 10_000, 100, account=2), new(1, BUY, 1, 100, account=3)), 0)
        engine.execute(rules_batch((Rule.PHASE, phase)), 0)
        return reports(engine.execute(batch(*every_order(further_flag)), 0))

    assert answer(SPARE) == answer(0)
    assert {Reason.NONE, reason} <= reasons(answer(0))


def test_conditional_orders_of_a_contract_get_the_same_reports_with_a_further_flag():
    stops = [order for order in ORDERS if order[0] == OrdType.STOP]
    closing = {"orders": stops, "quantity": 0, "futures": FuturesTerms(FuturesFlag.CLOSE_POSITION)}

    def answer(further_flag):
        desk = Desk(tick="1", lot="1", build=ReferenceEngine)
        desk.set_mark("100")
        desk.trade_at("100")
        told = []
        for commands in (
            every_order(further_flag, orders=stops),
            every_order(further_flag, 1000, **closing),
            every_order(0, 2000, **closing),
        ):
            desk.execute(batch(*commands))
            told += reports(desk.answer)
        return told

    assert answer(SPARE) == answer(0)
    assert {Reason.NONE, Reason.STOP_PRICE_REACHED, Reason.DUPLICATE_CLOSE} <= reasons(answer(0))
