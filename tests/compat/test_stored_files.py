"""What users have stored with any release opens, and gives the answers that the release gave.

The cluster then reaches the newest level by itself.  New commands follow today's rules, and continue the stored state.
"""

import re
from decimal import Decimal

import pytest
import stored_files
import stored_format_1
import stored_machines
from exchange_under_test import ENVIRONMENT, Exchange, must
from newest_level import wait_for_newest_level
from stored_answers import END_OF_READING, answers, given_answers, unpack, without

from git_history import PREVIOUS, RELEASES
from matchengine.exchange.levels import MIN_LEVEL
from matchengine.replication.contracts.levels import MIN_LIBRARY_LEVEL

pytestmark = pytest.mark.ci

KINDS = stored_format_1.KINDS | stored_files.KINDS
GIVEN = {version: given_answers(commit) for version, commit in RELEASES.items()}
#: CI opens these of every release.  It opens the other kinds of the first release that has them, and of the newest.
ALWAYS_IN_CI = {"data directory", "backup with a journal", "directory with futures", "settings", *stored_machines.KINDS}
#: The stored settings have these keys.  They are accepted, and not printed.
SETTINGS_WITHOUT_EFFECT = {"feed_batches", "quiet_share"}
#: These releases round the fee of each fill.  Today's rules round an order's running total.
WITH_FEES_BY_FILL = ("0.2.0", "0.3.0")
#: A position's cash includes its fees, and so do the funds that the text of a rejection names.
ABOUT_FEES = {"fee", "fees", "cash", "text"}
#: In these releases, a pause of the cluster ends leases.  By today's rules it ends none, as in 0.6.0.
WITH_LEASES_ENDING_IN_PAUSES = ("0.4.0", "0.5.0")
#: The releases up to 0.11.0 froze the two accounts that trade in the stored venue.  Today's rules stop their trading.
FROZEN_TRADERS = [1, 2]
WITH_FROZEN_TRADERS = {
    *("directory of up", "directory of up on hashicorp", "backup with a journal"),
    *("archive of the whole exchange", "tables in PostgreSQL", "topics in Kafka"),
}
ABOUT_TRADING = ("submit ", "bust ", "then balances", "then book", "then orders", "then account")


def as_known_to(old, new):
    """``new`` without the keys that were added after ``old``, and without the zeros that fill up Binance's numbers."""
    if isinstance(old, str) and re.fullmatch(r"-?\d+(\.\d+)?", old) and new == f"{Decimal(old):.8f}":
        return old if Decimal(old) == Decimal(new) else new
    if isinstance(old, dict) and isinstance(new, dict):
        return {key: as_known_to(old[key], value) for key, value in new.items() if key in old}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return list(map(as_known_to, old, new, strict=True))
    return new


def is_in_ci(version, kind):
    first, *_ = (each for each in GIVEN if kind in GIVEN[each])
    # Kafka's broker takes longer to start than all the rest.
    is_cheap = "Kafka" not in kind
    return kind in ALWAYS_IN_CI or version == PREVIOUS or (version == first and is_cheap)


def cases():
    for version, kinds in GIVEN.items():
        for kind in kinds:
            yield pytest.param(version, kind, marks=[] if is_in_ci(version, kind) else [pytest.mark.nightly])


def expected_answers(version, kind):
    if kind == "settings":
        return without(SETTINGS_WITHOUT_EFFECT, GIVEN[version][kind])
    if kind == "store with leases" and version in WITH_LEASES_ENDING_IN_PAUSES:
        return GIVEN["0.6.0"][kind]
    return GIVEN[version][kind]


def read(told, *, is_held):
    """The answers in ``told`` before any new command.  If commands follow, this waits for the newest level."""
    found = {}
    for name, value in told:
        if name == END_OF_READING:
            if is_held:
                must(value.call("cluster upgrade"))
            wait_for_newest_level(value)
            break
        found[name] = value
    return found


def has_frozen_traders(before):
    return "asset status" in before and before["asset status"][1][0].get("frozen_accounts") == FROZEN_TRADERS


def check_frozen_traders(after):
    """Their stored orders have ended, their holds are free, and their new orders are rejected."""
    rows = [row for row in after["then balances --all-accounts"][1] if row["account"] in FROZEN_TRADERS]
    assert {Decimal(row["locked"]) for row in rows} == {0}
    reports = [each for name in after if name.startswith("submit ") for each in after[name][1]]
    assert [each["reason"] for each in reports] == ["ACCOUNT_FROZEN"] * 2


@pytest.mark.parametrize(("version", "kind"), [*cases()])
@pytest.mark.filterwarnings("ignore:.* has no effect:DeprecationWarning")  # see SETTINGS_WITHOUT_EFFECT
def test_stored_files_give_the_answers_of_their_release(version, kind, tmp_path, request, monkeypatch):
    if "hashicorp" in kind:
        request.getfixturevalue("go_programs")
    expected = expected_answers(version, kind)
    assert expected
    unpack(RELEASES[version], tmp_path)
    # The newest level ends the orders of frozen accounts, which must not happen before they are read.
    is_held = kind in WITH_FROZEN_TRADERS
    if is_held:
        monkeypatch.setitem(ENVIRONMENT, "MATCHENGINE_NODE_FEATURE_LEVEL", f"{MIN_LIBRARY_LEVEL}.{MIN_LEVEL}")
    with Exchange(tmp_path) as exchange:
        told = answers(KINDS[kind], exchange)
        before = read(told, is_held=is_held)
        expected_before = {name: each for name, each in expected.items() if name in before}
        assert as_known_to(expected_before, before) == expected_before
        assert SETTINGS_WITHOUT_EFFECT.isdisjoint(before)
        after = dict(told)
    changed = ABOUT_FEES if version in WITH_FEES_BY_FILL else ()
    expected_after = without(changed, {name: each for name, each in expected.items() if name not in before})
    if has_frozen_traders(before):
        check_frozen_traders(after)
        expected_after = {name: each for name, each in expected_after.items() if not name.startswith(ABOUT_TRADING)}
        after = {name: each for name, each in after.items() if not name.startswith(ABOUT_TRADING)}
    assert as_known_to(expected_after, after) == expected_after
