"""A rejection says the field, its value and the rule, for what a real exchange rejects."""

import pytest

from command_line import run_here
from matchengine.exchange.types import Reason
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.rejections import RejectionFacts, explain_listing, explain_rejection

#: The instrument has the tick 0.05 and the lot 0.1.
MISTAKES = [
    ("submit acme buy 1 1", "UNKNOWN_INSTRUMENT: symbol acme is not listed; did you mean ACME?"),
    ("submit X buy 1 1", "UNKNOWN_INSTRUMENT: symbol X is not listed; there is ACME"),
    ("submit ACME buy 1 1.005", "PRICE_TOO_PRECISE: price 1.005 is not a multiple of the tick 0.05"),
    ("submit ACME buy 1 1.01", "PRICE_OFF_TICK: price 1.01 is not a multiple of the tick 0.05"),
    ("submit ACME buy 1 1 --stop 1.01", "PRICE_OFF_TICK: stop price 1.01 is not a multiple of the tick 0.05"),
    ("submit ACME buy 1 .5", "PRICE_MALFORMED: price '.5' is not a decimal number such as 1000 or 0.5"),
    ("submit ACME buy 1,000 1", "QUANTITY_MALFORMED: quantity '1,000' is not a decimal number such as 1000 or 0.5"),
    ("submit ACME buy 0 1", "QUANTITY_ZERO: quantity 0 is not above 0"),
    (
        "submit ACME buy 2 1 --display 0.25",
        "QUANTITY_TOO_PRECISE: display quantity 0.25 is not a multiple of the lot 0.1",
    ),
    ("submit ACME buy 1 3", "PRICE_OUT_OF_LIMITS: price 3 is outside the limits of ACME (low 0.50, high 2.00)"),
    (
        "submit ACME buy 8 1",
        "QUANTITY_OUT_OF_LIMITS: quantity 8 is outside the limits of ACME or account 1 (max 9.0, account max 7.0)",
    ),
    ("submit ACME buy 1 1 --id 7", "DUPLICATE_CL_ORD_ID: id 7 already belongs to an open order of account 1"),
    ("replace 7 --price 1.51", "PRICE_OFF_TICK: price 1.51 is not a multiple of the tick 0.05"),
    ("reduce 7 0.01", "QUANTITY_TOO_PRECISE: quantity 0.01 is not a multiple of the lot 0.1"),
    ("cancel-all acme", "UNKNOWN_INSTRUMENT: symbol acme is not listed; did you mean ACME?"),
    ("instrument add ACME", "ACME is listed already; `matchengine instrument change` gives it other sizes"),
]


@pytest.fixture
def run():
    with Venue('instruments.ACME = { tick = "0.05", lot = "0.1" }') as venue:
        yield lambda command: run_here(*command.split(), "--addresses", venue.address)


@pytest.mark.ci
def test_a_rejected_command_says_what_is_wrong(run):
    assert run("instrument set ACME --low-price 0.50 --high-price 2.00 --max-quantity 9").code == 0
    assert run("account set 1 ACME --max-order-quantity 7").code == 0
    assert run("submit ACME sell 1 1.50 --id 7").code == 0
    for command, words in MISTAKES:
        done = run(command)
        assert (done.code, done.err[-len(words) - 1 :]) == (1, f"{words}\n")
    assert run("submit ACME buy 1 1.01 --json").last["reason"] == "PRICE_OFF_TICK"
    other = run("instrument add acme")
    assert other.code == 0 and "ACME is listed as well" in other.err


@pytest.mark.parametrize(
    ("phase", "kind", "time_in_force", "words"),
    [
        ("OPENING_AUCTION", "MARKET", "IOC", "opening auction: its time in force is ioc; choose another, such as day"),
        ("CONTINUOUS", "MARKET", "AT_THE_CLOSE", "its time in force is at the close; choose another, such as day"),
        ("CONTINUOUS", "LIMIT", "AT_THE_CLOSE", "in the phase continuous"),
        ("HALTED", "LIMIT", "GTC", "in the phase halted"),
    ],
)
def test_a_time_in_force_is_named_if_the_phase_takes_others(phase, kind, time_in_force, words):
    order = pb.NewOrder(symbol="ACME", ord_type=f"ORD_TYPE_{kind}", time_in_force=f"TIME_IN_FORCE_{time_in_force}")
    facts = RejectionFacts(status=pb.InstrumentStatusResponse(rules={"phase": f"PHASE_{phase}"}))
    assert explain_rejection(pb.Command(new_order=order), "NOT_IN_THIS_PHASE", facts).endswith(words)


def test_every_reason_for_a_rejection_has_words_even_without_facts():
    of_cancellations = {*range(Reason.IOC_REMAINDER, Reason.AUCTION + 1), Reason.BEYOND_BAND, Reason.NONE}
    of_cancellations |= {Reason.CLOSING_TIME, Reason.LIQUIDATED, Reason.POSITION_CLOSED}
    # The commands cannot make these, or a node refuses the request with words of its own before.
    of_programs = {"UNKNOWN_COMMAND", "MALFORMED_BATCH", "INVALID_INSTRUMENT", "INVALID_RULE", "INVALID_LIMIT"}
    command = pb.Command(new_order=pb.NewOrder(symbol="ACME", price="{x}", quantity="1"))
    without_words = {
        reason.name
        for reason in Reason
        if reason not in of_cancellations
        and not explain_rejection(command, reason.name, RejectionFacts())
        and not explain_listing("ACME", reason.name)
    }
    # The node has the words for these.
    of_money = {reason.name for reason in Reason if Reason.UNKNOWN_ASSET <= reason <= Reason.TOO_MANY_FREEZES}
    of_redemptions = {"ASSET_IN_USE", "WITHDRAWALS_ARE_OPEN", "OTHER_TERMS"}
    expected = {*of_programs, *of_money, *of_redemptions, "TOO_MANY_GRANTS", "INVALID_CONTRACT"}
    assert without_words == expected - {"INVALID_AMOUNT", "ACCOUNT_FROZEN"}
