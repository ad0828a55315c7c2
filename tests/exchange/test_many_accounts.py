"""The number of accounts is bounded."""

import struct

import pytest
from exchange_tools import BUY, SELL, batch, listed, new, reports, rules_batch, terms
from implementations import every_build
from money_tools import deposit

from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.layout import COMMAND, MAX_ACCOUNTS
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.money_codec import pack_asset, pack_funding, unpack_outcomes
from matchengine.exchange.snapshot import ACCOUNT
from matchengine.exchange.types import CommandType, Reason, Rule

#: The count of accounts in a snapshot, and the only one.
ONE_ACCOUNT = struct.pack("<I", 1) + ACCOUNT.pack(1, 1)


def _cancel_all(account):
    return COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, account, *(5 * (0,)))


def _crowded(build, level, accounts):
    """An engine in which the first accounts have had a report, each of them."""
    engine = listed(build(level=level, is_recorded=True))
    engine.execute(batch(_cancel_all(1)), 0)
    before, after = b"".join(engine.snapshot()).split(ONE_ACCOUNT)
    records = b"".join([ACCOUNT.pack(account, 1) for account in range(1, accounts + 1)])
    engine.restore([before, struct.pack("<I", accounts), records, after])
    return engine


def _reasons(engine, *commands):
    return [Reason(report.reason).name for report in reports(engine.execute(batch(*commands), 0))]


@every_build
@pytest.mark.ci
def test_also_within_a_batch_and_for_a_cancellation(build):
    """Accounts that are known may go on, and a rejection does not count."""
    engine = _crowded(build, NEWEST_LEVEL, MAX_ACCOUNTS - 2)
    first, second, third = (MAX_ACCOUNTS + number for number in (1, 2, 3))
    engine.execute(pack_asset("USD", 2), 0)
    for accounts, reason in ((first, second, third), Reason.TOO_MANY_ACCOUNTS), ((7, 8, 9), Reason.NONE):
        group = pack_funding([deposit(account, 1, 5) for account in accounts], all_or_nothing=True)
        assert unpack_outcomes(engine.execute(group, 0))[0].reason == reason
    allowed = new(1, SELL, 1, 9, account=first), _cancel_all(second), new(2, SELL, 1, 9, account=first)
    refused = new(1, SELL, 1, 9, account=third), _cancel_all(third)
    told = _reasons(engine, new(1, SELL, 0, 9, account=third), *allowed, *refused, new(1, SELL, 1, 9, account=7))
    assert told == ["QUANTITY_ZERO", *3 * ["NONE"], *2 * ["TOO_MANY_ACCOUNTS"], "NONE"]


@every_build
@pytest.mark.ci
def test_accounts_that_level_1_has_let_in_beyond_the_limit_only_cancel(build):
    """They have no positions."""
    beyond = MAX_ACCOUNTS + 1
    engine = _crowded(build, 1, beyond)
    assert _reasons(engine, new(1, SELL, 2, 9, account=beyond + 1)) == ["TOO_MANY_ACCOUNTS"]
    engine.execute(batch(new(1, SELL, 2, 9, account=beyond), new(2, SELL, 2, 9, account=beyond)), 0)
    engine.raise_level(NEWEST_LEVEL)
    engine.execute(rules_batch((Rule.POSITIONS, 1)), 0)
    engine.execute(batch(new(1, BUY, 2, 9, account=MAX_ACCOUNTS)), 0)
    assert [each.position for each in unpack_full_reports(*engine.take_full_reports())] == [None, 2, None]
    assert (engine.position(MAX_ACCOUNTS, 1).bought, engine.position(beyond, 1), engine.position(1, 1)) == (
        2,
        None,
        None,
    )
    commands = new(3, SELL, 1, 9, account=beyond), terms(end=1) + _cancel_all(beyond), _cancel_all(beyond)
    assert _reasons(engine, *commands) == [*2 * ["TOO_MANY_ACCOUNTS"], "NONE", "NONE"]
