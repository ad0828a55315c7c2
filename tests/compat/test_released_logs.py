"""At each feature level, today's program does exactly what the last one with that level did, whatever is in the log."""

from collections import Counter
from pathlib import Path

import pytest
from released_logs import LEVELS, play

from matchengine.exchange.layout import ANSWER_HEADER, REPORT
from matchengine.exchange.types import ExecType, Reason
from matchengine.replication.contracts.levels import DEADLINES
from matchengine.replication.sessions import SessionStatus, decode_answer

pytestmark = pytest.mark.ci

DIGESTS = Path(__file__).with_name("released_logs.txt").read_text().splitlines()
#: By machine level: a rejection that shows that the log reaches what the level has added.
REACHED = {
    1: Reason.INVALID_TIME_IN_FORCE,
    **dict.fromkeys((2, 3), Reason.NOT_IN_THIS_PHASE),
    4: Reason.BEYOND_BAND,
    **dict.fromkeys(range(5, 16), Reason.AMOUNT_OUT_OF_LIMITS),
}


@pytest.mark.parametrize(("level", "digests"), [*zip(LEVELS, DIGESTS, strict=True)], ids=map(str, LEVELS))
def test_answers_state_hashes_and_snapshots_are_those_of_the_older_program(level, digests):
    answers, found = play(level)
    assert found == digests
    outcomes = [*map(decode_answer, answers)]
    bodies = (each.payload[ANSWER_HEADER.size :] for each in outcomes)
    reports = [report for body in bodies if len(body) % REPORT.size == 0 for report in REPORT.iter_unpack(body)]
    assert sum(report[0] == ExecType.TRADE for report in reports) >= 100
    if level.machine:
        seen = {report[3] for report in reports}
        assert {Reason.NONE, Reason.MALFORMED_BATCH, Reason.UNKNOWN_COMMAND, REACHED[level.machine]} <= seen
        if level.library >= DEADLINES:
            assert sum(each.status is SessionStatus.LATE for each in outcomes) >= 3
    else:
        statuses = Counter(each.status for each in outcomes)
        last = SessionStatus.FORGOTTEN - 1 if level.library else SessionStatus.MALFORMED
        assert all(statuses[status] >= 3 for status in SessionStatus if status <= last), statuses
