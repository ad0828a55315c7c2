"""The books give up the positions, balances and rules of what has ended, and reuse their memory."""

from itertools import product

from exchange_tools import instrument_batch, limits_batch, listed, rules_batch
from implementations import BUILDS, every_build, needs_kernel, restored
from money_tools import ACME, BUYER, OTHER, SELLER, USD, Venue, post, reserve, transfer

from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import Limit, Listing, Rule


def relist(engine, number, action):
    engine.execute(instrument_batch(b"S%d" % number, reserved=action), 0)


def limit(engine, account, instrument):
    engine.execute(limits_batch(account, (Limit.MAX_POSITION, account), instrument=instrument), 0)


def take(engine, instrument, most):
    taken = engine._books.take_positions(instrument, most)
    engine.check()
    assert all(position.max_position == account for account, position in taken)
    return [account for account, _ in taken]


def test_positions_leave_in_the_same_order_in_both_books_and_after_a_restore():
    snapshots = set()
    for build in BUILDS.values():
        engine = listed(build(), 3)
        for account, instrument in ((5, 1), (5, 2), (9, 1), (2, 3), (2, 1), (7, 1), (5, 3)):
            limit(engine, account, instrument)
        relist(engine, 1, Listing.CHANGE)
        relist(engine, 1, Listing.DELIST)
        for each in (restored(engine), engine):
            assert (take(each, 1, 9), take(each, 4, 3)) == ([], [7, 2, 9])
            assert each._books.has_positions(4)
            limit(each, 9, 2)
            assert take(each, 4, 3) == [5]
            assert not each._books.has_positions(4)
            assert [list(each.positions(account)) for account in (2, 5, 7, 9)] == [[3], [2, 3], [], [2]]
            snapshots.add(b"".join(each.snapshot()))
    assert len(snapshots) == 1


@every_build
def test_the_holders_of_an_asset_are_those_with_free_or_locked_units(build):
    venue = Venue(build)
    for account in (BUYER, SELLER, OTHER):
        venue.give(account, ACME, 5)
    venue.fund(reserve(BUYER, ACME, 5), transfer(OTHER, SELLER, ACME, 5))
    holders = venue.engine.holders
    assert (holders(ACME), holders(USD), holders(77)) == ([BUYER, SELLER], [], [])


@every_build
def test_holders_come_in_pages_in_the_order_of_their_accounts(build):
    venue = Venue(build)
    accounts = [2**32 - 1, 70, 3, 2**31, 0, 8, 71]
    for account in accounts:
        venue.give(account, ACME, 5)
    venue.give(9, USD, 5)
    venue.fund(transfer(8, 3, ACME, 5))
    for asset, owners in (ACME, {*accounts} - {8}), (0, {*accounts, 9} - {8}):
        for first, most in product((0, 4, 70, 2**32 - 1), range(1, 9)):
            assert venue.engine.holders(asset, first, most) == sorted(each for each in owners if each >= first)[:most]


@needs_kernel
def test_new_balances_take_the_rows_of_a_released_asset():
    venue = Venue(MatchingEngine)
    accounts = range(1, 21)
    for account in accounts:
        venue.give(account, ACME, 5)
        venue.fund(reserve(account, ACME, 5, account), post(account))
    size = venue.engine.bytes_to_copy()
    venue.engine._books.release_balances(ACME)
    for account in accounts:
        venue.give(account, USD, account)
    assert venue.engine.bytes_to_copy() == size
    venue.give(OTHER + 100, USD, 1)
    assert [venue.has(account) for account in accounts] == [(account, 0) for account in accounts]
    venue.restart()


@needs_kernel
def test_delisted_instruments_share_their_rules_also_after_a_restore():
    engine = listed(MatchingEngine(), 100)
    listed_size = engine.bytes_to_copy()
    for number in range(1, 100):
        engine.execute(rules_batch((Rule.MAX_QUANTITY, number), instrument=number + 1), 0)
        relist(engine, number, Listing.DELIST)
    for each in (engine, engine.clone(), restored(engine)):
        each.check()
        assert [each.rule(number, Rule.MAX_QUANTITY) for number in (99, 100)] == [0, 99]
        assert [each.is_delisted(number) for number in (99, 100)] == [True, False]
    assert restored(engine).bytes_to_copy() < 0.6 * listed_size
