"""At level 0.0 today's program does exactly what the last one without levels did, whatever is in the log."""

from __future__ import annotations

from collections import Counter

import pytest
from log_writer import LIMITS, Writer, assert_equal, old
from play_entries import Request, play

from matchengine.replication.sessions import SessionStatus, decode_answer

pytestmark = pytest.mark.integration


def test_every_entry_has_the_answer_of_the_older_version_and_either_restores_the_others_snapshot(old_program):
    entries = Writer(1).write(6_000)
    head, tail = entries[:3_000], entries[3_000:]
    ours, theirs = play(Request(LIMITS, b"", head)), old(old_program, Request(LIMITS, b"", head))
    assert_equal(head, ours, theirs)
    crossed = play(Request(LIMITS, theirs.snapshot, tail)), old(old_program, Request(LIMITS, ours.snapshot, tail))
    assert_equal(tail, *crossed)
    seen = Counter(decode_answer(answer).status for answer in ours.answers + crossed[0].answers)
    statuses = [status for status in SessionStatus if status <= SessionStatus.MALFORMED]
    assert all(seen[status] >= 20 for status in statuses), seen
