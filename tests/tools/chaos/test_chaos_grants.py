"""What becomes of calls while accounts are revoked is judged by their times."""

from itertools import count
from random import Random

import pytest

from matchengine.exchange.types import CommandType
from matchengine.tools.chaos.call_history import BookCommand, Depth, Record, Submit
from matchengine.tools.chaos.grants import GrantChanges, Revocation, is_refused

#: Asked for at 10, in force at 20, to end at 30, ended at 40.
REVOCATION = Revocation(7, 10, 20, 30, 40)


def call(account: int, start: int, end: int, what=None) -> Record:
    """A call from one time to another."""
    times = count(start, end - start)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("time.monotonic_ns", lambda: next(times))
        record = Record("A", account, what or Submit((BookCommand(CommandType.CANCEL_ALL, account),)))
        record.end(())
    return record


@pytest.mark.parametrize(
    ("account", "start", "end", "may_be_executed", "may_be_refused"),
    [
        (7, 1, 9, True, False),
        (7, 1, 11, True, True),
        (7, 19, 25, True, True),
        (7, 21, 29, False, True),
        (7, 25, 31, True, True),
        (7, 39, 50, True, True),
        (7, 41, 50, True, False),
        (8, 21, 29, True, False),
    ],
)
def test_a_call_is_judged_by_its_times(account, start, end, may_be_executed, may_be_refused) -> None:
    grants = GrantChanges([], {7: "", 8: ""}, Random(1), "")
    grants.revocations.append(REVOCATION)
    assert (not list(grants.problems([call(account, start, end)]))) == may_be_executed
    grants.refused.append(call(account, start, end))
    assert (not list(grants.problems([]))) == may_be_refused


def test_reads_and_unanswered_calls_need_no_grant() -> None:
    grants = GrantChanges([], {7: ""}, Random(1), "")
    grants.revocations.append(REVOCATION)
    unanswered = Record("A", 7, Submit(()))
    assert not list(grants.problems([call(7, 21, 29, Depth(1)), unanswered]))


def test_an_account_is_revoked_only_while_its_trader_can_do_without() -> None:
    grants = GrantChanges([], {7: ""}, Random(1), "")
    assert grants.reserve(7)
    assert not grants.reserve(7)
    grants.release(7)
    assert grants.reserve(7)


def test_which_calls_are_refused() -> None:
    assert is_refused(["ACCOUNT_NOT_GRANTED", "ACCOUNT_NOT_GRANTED"])
    assert not is_refused(["", "UNKNOWN_ORDER"])
