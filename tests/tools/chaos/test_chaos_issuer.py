"""After a run, the holders must have exactly what their deposits, their fills and the redemptions imply."""

import pytest

from matchengine.tools.chaos.issuer import AMPLE, BUYER, CURRENCY, PAYER, SELLER, Question, misfits
from matchengine.v1 import exchange_pb2 as pb

HOLDER = 3003
CLOSES_AT = 1000
#: The buyer has paid 1.50 for three units.  At 0.333, the 3, 7 and 5 units are paid 0.99, 2.33 and 1.66.
RIGHT = {
    (PAYER, CURRENCY): f"{AMPLE - 5}.02",
    (BUYER, CURRENCY): f"{AMPLE - 1}.49",
    (SELLER, CURRENCY): f"{AMPLE + 3}.83",
    (HOLDER, CURRENCY): "1.66",
}


def found(balances=None, time=CLOSES_AT - 1, **repetition):
    first = {"holders": 3, "paid": "4.98"}
    outcomes = [pb.RedemptionStatus(**first), pb.RedemptionStatus(**first | {"repeated": True} | repetition)]
    question = Question("YES1", CLOSES_AT, "0.333", {SELLER: 10, HOLDER: 5}, outcomes=outcomes)
    fill = {"symbol": "YES1", "exec_type": "F", "last_qty": "3", "last_px": "0.50", "order_id": 7}
    record = [
        pb.Report(account=BUYER, side=pb.SIDE_BUY, exchange_time=time, **fill),
        pb.Report(account=SELLER, side=pb.SIDE_SELL, **fill),
    ]
    rows = [
        pb.Balance(account=account, asset=asset, free=free, locked="0")
        for (account, asset), free in (RIGHT | (balances or {})).items()
    ]
    return [*misfits([question], record, rows)]


def test_right_payments_pass():
    assert found() == []


@pytest.mark.parametrize(
    ("fault", "saying"),
    [
        ({"balances": {(HOLDER, CURRENCY): "3.32"}}, "account 3003 has of STAKE 3.32 free"),
        ({"balances": {(HOLDER, CURRENCY): "1.67"}}, "account 3003 has of STAKE 1.67 free"),
        ({"balances": {(HOLDER, "YES1"): "5"}}, "account 3003 has of YES1 5 free"),
        ({"time": CLOSES_AT}, "order 7 was accepted or filled after the closing time of YES1"),
        ({"repeated": False}, "YES1 was redeemed twice"),
        ({"paid": "9.96"}, "YES1 is said to have paid 9.96 to 3 holders, not 4.98 to 3"),
    ],
    ids=["paid twice", "rounded up", "units left", "late trade", "decided twice", "other outcome"],
)
def test_a_fault_is_found(fault, saying):
    (misfit,) = found(**fault)
    assert misfit.startswith(saying)
