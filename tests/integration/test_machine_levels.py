"""At each machine level today's exchange does exactly what the last program with that level did."""

from __future__ import annotations

import random

import pytest
from exchange_tools import instrument_batch
from log_writer import assert_equal, old
from play_entries import Request, play
from random_batches import random_batch
from test_level_1 import Writer1

from matchengine.exchange.layout import ANSWER_HEADER, REPORT
from matchengine.exchange.types import Reason
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.sessions import decode_answer, raise_levels_envelope
from matchengine.replication.sessions.snapshot import _FRAME

pytestmark = pytest.mark.integration


class Orders:
    """All that clients can send, with what only later levels accept."""

    def command(self, _chance, _client, number, _known):
        if number % 40 < 3:  # again and again, because some clients are refused
            return instrument_batch(b"S%d" % (number % 40))
        return random_batch(random.Random(number), most=12)


class OrderWriter(Writer1):
    """The same clients with other commands, and room for their answers."""

    limits = Writer1.limits | {"answer_bytes_per_session": 100_000, "answer_bytes": 300_000}

    def __init__(self, seed, level):
        super().__init__(seed)
        self.workload = Orders()
        self.level = level

    def _entry(self):
        return super()._entry() if self.entries else raise_levels_envelope(Levels(1, self.level))


def _unframed(snapshot):
    """The sessions, and the exchange without the frames of its chunks, whose bounds mean nothing."""
    at = snapshot.index(b"MEXCHNGE") - _FRAME.size
    parts = [snapshot[:at]]
    while at < len(snapshot):
        _, size = _FRAME.unpack_from(snapshot, at)
        at += _FRAME.size + size
        parts.append(snapshot[at - size : at])
    return b"".join(parts)


def _reasons(answers):
    for answer in answers:
        payload = decode_answer(answer).payload
        body = payload[ANSWER_HEADER.size :]
        if len(body) % REPORT.size == 0:
            yield from (Reason(fields[3]) for fields in REPORT.iter_unpack(body))


@pytest.mark.exhaustive(every=5)
@pytest.mark.long(every=8)
@pytest.mark.parametrize(
    ("level", "present", "later"),
    [
        (1, Reason.INVALID_TIME_IN_FORCE, {Reason.NOT_IN_THIS_PHASE}),
        (2, Reason.NOT_IN_THIS_PHASE, set()),
        (3, Reason.NOT_IN_THIS_PHASE, set()),
        (4, Reason.BEYOND_BAND, set()),
        (5, Reason.AMOUNT_OUT_OF_LIMITS, set()),
        (6, Reason.AMOUNT_OUT_OF_LIMITS, set()),
    ],
)
def test_every_order_has_the_answer_of_the_older_version(request, level, present, later):
    program = request.getfixturevalue(f"machine_level_{level}_program")
    limits, entries = OrderWriter.limits, OrderWriter(1, level).write(3_000)
    head, tail = entries[:1_500], entries[1_500:]
    ours, theirs = play(Request(limits, b"", head)), old(program, Request(limits, b"", head))
    assert_equal(head, ours, theirs)
    assert _unframed(ours.snapshot) == _unframed(theirs.snapshot)
    ours_behind = play(Request(limits, theirs.snapshot, tail))
    assert_equal(tail, ours_behind, old(program, Request(limits, ours.snapshot, tail)))
    seen = set(_reasons(ours.answers + ours_behind.answers))
    assert {Reason.NONE, Reason.MALFORMED_BATCH, Reason.UNKNOWN_COMMAND, present} <= seen
    assert not later & seen
