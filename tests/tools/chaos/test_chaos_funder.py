"""The balances at the end of a run have to be those that the funder and the subscribers were told of."""

from random import Random

import pytest

from matchengine.tools.chaos.funder import Funder, expected_balances, misfits_of_balances
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings

EXECUTED = [
    fundings.deposit(1, "CASH", "1000"),
    fundings.deposit(2, "COIN", "9"),
    fundings.transfer(1, 2, "CASH", "100"),
    *(fundings.withdraw(1, "CASH", str(10 * number), source="bank", number=number) for number in (4, 5, 6)),
    fundings.post_withdrawal("bank", 4),
    fundings.void_withdrawal("bank", 5),
]
FILLS = [
    pb.Report(account=1, side=pb.SIDE_BUY, last_qty="2", last_px="100.00", fee="0.25", fee_asset="COIN"),
    pb.Report(account=2, side=pb.SIDE_SELL, last_qty="2", last_px="100.00", fee="0.5", fee_asset="CASH"),
]
RIGHT = {
    (0, "CASH"): ("0.5", "0"),
    (0, "COIN"): ("0.25", "0"),
    (1, "CASH"): ("600", "60"),
    (1, "COIN"): ("1.75", "0"),
    (2, "CASH"): ("299.5", "0"),
    (2, "COIN"): ("7", "0"),
}


def misfits(found):
    balances = [
        pb.Balance(account=account, asset=asset, free=free, locked=locked)
        for (account, asset), (free, locked) in found.items()
    ]
    return list(misfits_of_balances(expected_balances(EXECUTED, FILLS), balances))


def test_right_balances_fit():
    assert misfits(RIGHT) == []


@pytest.mark.parametrize(
    ("place", "wrong"),
    [((1, "CASH"), ("599.9999", "60")), ((1, "CASH"), ("599", "61")), ((3, "COIN"), ("0.00000001", "0"))],
    ids=["lost", "stranded", "made"],
)
def test_one_wrong_unit_is_found(place, wrong):
    (misfit,) = misfits(RIGHT | {place: wrong})
    assert misfit.startswith(f"account {place[0]} has of {place[1]} {wrong[0]} free and {wrong[1]} locked")


@pytest.mark.parametrize(
    ("first", "second", "problems"),
    [
        ({}, {"repeated": True}, []),
        ({}, {}, ["number 1 of the funder was executed, and then executed"]),
        ({"reason": "INSUFFICIENT_FUNDS"}, {}, ["number 1 of the funder was INSUFFICIENT_FUNDS, and then executed"]),
    ],
)
def test_an_instruction_that_is_sent_again_gets_its_first_outcome(first, second, problems):
    funder = Funder([], [1], list, Random(1))
    for outcome in (first, second):
        funder._next = 0
        funder._take(pb.FundingOutcome(number=1, **outcome))
    assert funder.problems == problems
