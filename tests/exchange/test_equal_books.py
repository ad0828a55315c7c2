"""The kernel and the reference book tell the same, byte for byte."""

from itertools import product
from random import Random

import pytest
from compared_histories import compare, on_kernel
from damaged_snapshots import damaged_snapshot, outcome
from exchange_tools import BUY, SELL, batch, cancel, limits_batch, listed, new, reports, rules_batch
from funded_flow import ACCOUNTS, COIN, FEE_ACCOUNT, SETUP, USD, executed, funded_flow
from implementations import BUILDS, ReferenceEngine, every_build, needs_kernel, restored
from large_history import large_history
from told_events import difference, play
from worked_examples import Market

from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming, pack_naming
from matchengine.exchange.types import NO_OWN_RATE, CommandType, ExecType, Limit, Phase, Reason, Rule
from tiers import ci

SEEDS = range(96)
#: In these histories, a market buy from its own account was endless.
FOUND_SEEDS = (749130861, 749131401, 749133021)


@needs_kernel
@pytest.mark.parametrize("seed", [*SEEDS[:12], *FOUND_SEEDS, *ci(SEEDS[12:])])
def test_in_a_random_history(seed):
    compare(seed)


def sweeps_through_stops(chance):
    """Commands for a deep book with stops of all kinds, some of them OCO legs, and for sweeps in both directions."""
    for number in range(1, 13):
        yield f"A{number} buys 1 at {20 - number}"
        yield f"B{number} sells 1 at {20 + number}"
    for number in range(1, 20):
        side = chance.choice(("buys", "sells"))
        for name, partner in (f"C{number}", ""), (f"C{number + 20}", chance.choice(("", f", or C{number}"))):
            price = chance.randrange(8, 33)
            trail = f"trailing {chance.choice((1, 2, 3, 12))}"
            kinds = f"stop {price}", f"stop {price}, take profit", f"{trail}, active from {price}"
            kind = chance.choice((*kinds, *3 * [f"{trail}, stop {price}"]))
            yield f"{name} {side} 1 at {1 if side == 'buys' else 99}, {kind}, day{partner}"
    for number in range(1, 4):
        yield f"D{number} {chance.choice(('buys', 'sells'))} {chance.randrange(2, 8)}"
    yield "at 24:00"


@needs_kernel
@pytest.mark.parametrize("seed", range(20))
def test_where_sweeps_activate_stops(seed):
    kernel = Market(MatchingEngine())
    reference = Market(ReferenceEngine())
    for command in sweeps_through_stops(Random(seed)):
        assert kernel.execute(command) == reference.execute(command), command
        assert b"".join(kernel.engine.snapshot()) == b"".join(reference.engine.snapshot()), command
        if command.startswith("D1"):
            kernel.engine = restored(kernel.engine)
            reference.engine = restored(reference.engine)


def changing_rates(seed):
    """A funded flow in which own rates change after every batch, and the maximum rate and the fee mode now and then."""
    chance = Random(seed)
    yield from SETUP
    for number, packed in enumerate(funded_flow(seed)[len(SETUP) :], 1):
        yield packed
        maker = Limit.MAKER_FEE, chance.choice((NO_OWN_RATE, -3333, -500, 0, 3333))
        taker = Limit.TAKER_FEE, chance.choice((NO_OWN_RATE, 0, 100, 3333))
        yield limits_batch(chance.choice(ACCOUNTS), maker, taker, instrument=chance.choice((1, 1, 2)))
        if number % 30 == 0:
            max_fee, is_fee_received = chance.choice(((1000, False), (3333, False), (0, True)))
            yield batch(*(CommandRecord(CommandType.CANCEL_ALL, account=account).pack() for account in ACCOUNTS))
            yield rules_batch((Rule.MAKER_FEE, 200), (Rule.TAKER_FEE, 700))
            yield pack_naming(AssetNaming(1, COIN, USD, FEE_ACCOUNT, max_fee, is_fee_received))


@needs_kernel
@pytest.mark.parametrize("seed", range(6))
def test_where_own_rates_change_under_resting_orders(seed):
    kernel = MatchingEngine(is_recorded=True)
    reference = ReferenceEngine(is_recorded=True)
    for index, packed in enumerate(changing_rates(seed), 1):
        assert executed(kernel, packed, index) == executed(reference, packed, index), index
        kernel.check()
        if index % 40 == 0:
            assert b"".join(kernel.snapshot()) == b"".join(reference.snapshot()), index
            # A snapshot is refused if money is not conserved, or if a balance is negative.
            kernel = restored(kernel, is_recorded=True)


@needs_kernel
@pytest.mark.ci
def test_where_texts_are_forgotten():
    compare(0, batches=16, forgets_texts=True)


@needs_kernel
@pytest.mark.ci
def test_with_thousands_of_orders_of_each_kind():
    engines, longest = [build(is_recorded=True) for build in BUILDS.values()], 0
    for index, event in enumerate(large_history()):
        one, other = (play(engine, event, index) for engine in engines)
        assert not difference(one, other)
        longest = max(longest, len(one.get("full reports", b"")))
    engines[0].check()
    assert longest > 2**20


@needs_kernel
@pytest.mark.ci
def test_the_histories_reach_every_report_about_an_order():
    chunks = (told.get("full reports", b"") for seed in SEEDS for *_, told in on_kernel(seed))
    seen = {(report.exec_type, report.reason) for chunk in chunks for report in unpack_full_reports(chunk)}
    assert {kind for kind, _ in seen} == set(ExecType)
    of_gateways = {
        "PRICE_MALFORMED",
        "PRICE_OVERFLOW",
        "QUANTITY_MALFORMED",
        "QUANTITY_TOO_PRECISE",
        "QUANTITY_OFF_LOT",
    }
    of_definitions = {"DUPLICATE_INSTRUMENT", "INVALID_INSTRUMENT", "ORDERS_ARE_OPEN", "UNITS_DO_NOT_FIT"}
    of_millions = {"TOO_MANY_ACCOUNTS", "TOO_MANY_INSTRUMENTS", "TOO_MANY_GRANTS"}
    of_the_treasury = {each.name for each in Reason if Reason.UNKNOWN_ASSET <= each <= Reason.TOO_MANY_FREEZES}
    of_the_treasury |= {each.name for each in Reason if Reason.ASSET_RETIRED <= each <= Reason.OTHER_TERMS}
    of_the_clearing_house = {each for each in Reason if Reason.INSUFFICIENT_MARGIN <= each <= Reason.NO_MARK}
    missing = set(Reason) - of_the_clearing_house - {reason for _, reason in seen}
    assert {reason.name for reason in missing} <= of_gateways | of_definitions | of_millions | of_the_treasury


def compare_after_damage(seed):
    """Returns whether both have accepted the snapshot."""
    snapshot = damaged_snapshot(seed)
    told = outcome(MatchingEngine, snapshot)
    assert told == outcome(ReferenceEngine, snapshot), f"seed {seed}"
    return told is not None


@needs_kernel
@pytest.mark.parametrize("part", range(4))
@pytest.mark.ci
def test_after_a_damaged_snapshot(part):
    accepted = sum(map(compare_after_damage, range(240 * part, 240 * (part + 1))))
    assert 20 < accepted < 220


@needs_kernel
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("check", "seconds"), [(compare, 300), (test_where_sweeps_activate_stops, 30), (compare_after_damage, 30)]
)
def test_with_fresh_seeds(search, check, seconds):
    for seed in search(seconds=seconds, at_least=100):
        check(seed)


def _collecting(build, last_price, *rules):
    engine = listed(build())
    if last_price:
        engine.execute(batch(new(1, BUY, 1, last_price), new(2, SELL, 1, last_price)), 0)
    engine.execute(rules_batch(*rules, (Rule.PHASE, Phase.PRE_OPEN)), 0)
    return engine


@needs_kernel
@pytest.mark.parametrize(("last_price", "step"), [*product((15, 0, 11, 30), (0, 2))])
def test_in_every_auction_of_a_small_book(last_price, step):
    """Random quantities seldom leave an equal surplus on both sides, and only then does the last price count."""
    engines = [_collecting(build, last_price, (Rule.PRICE_STEP, step, 0)) for build in BUILDS.values()]
    places, there = list(product((BUY, SELL), (10, 18, 19, 20, 26))), set()
    # As in a Gray code, each book differs from the one before by one order.
    for number in range(1, 2 ** len(places)):
        name = (number & -number).bit_length()
        side, price = places[name - 1]
        there ^= {name}
        for engine in engines:
            engine.execute(batch(new(name, side, 1, price) if name in there else cancel(name)), 0)
        assert engines[0].auction_result(1) == engines[1].auction_result(1), engines[0].depth(1, 9)


@every_build
def test_an_auction_leaves_no_better_bid_unfilled_for_the_last_price(build):
    engine = _collecting(build, 195)
    orders = ((BUY, 210), (BUY, 199), (SELL, 190), (SELL, 200))
    engine.execute(batch(*(new(price, side, 100, price) for side, price in orders)), 0)
    fills = reports(engine.execute(rules_batch((Rule.PHASE, Phase.CONTINUOUS)), 0))
    assert [(fill.cl_ord_id, fill.last_qty, fill.last_px) for fill in fills] == [(210, 100, 199), (190, 100, 199)]
