"""At library level 1 today's program does exactly what the last one with that level did, whatever is in the log."""

from __future__ import annotations

from collections import Counter

import pytest
from log_writer import LIMITS, OPEN, Writer, assert_equal, old
from play_entries import Request, play

from matchengine.replication.contracts.levels import Levels
from matchengine.replication.sessions import (
    ENVELOPE,
    EnvelopeKind,
    LastEntry,
    SessionCommand,
    SessionStatus,
    commands_envelope,
    decode_answer,
    end_named_envelope,
    end_session_envelope,
    expire_sessions_envelope,
    raise_levels_envelope,
)

pytestmark = pytest.mark.integration


class Writer1(Writer):
    """The same clients at level 1, operators and idle sessions, and commands gathered as only level 2 can read them."""

    limits = LIMITS | {"sessions": 9, "sessions_per_name": 3, "endings": 5}

    def _entry(self):
        if not self.entries:
            return raise_levels_envelope(Levels(1, 0))
        chance = self.random.random()
        if chance < 0.01:
            return self._gathered()
        if chance < 0.02:
            return self._end()
        data = super()._entry()
        if (
            data[1:2] == bytes([OPEN]) and self.random.random() < 0.9
        ):  # with an id that is free, and a name that is valid
            return self._envelope(OPEN, self.random.getrandbits(64)) + self.random.choice([b"", b"a", b"b", b"c", b"d"])
        return data

    def _gathered(self):
        commands = [self._command() for _ in range(3)]
        return commands_envelope(
            [SessionCommand(*ENVELOPE.unpack_from(each)[3:], each[ENVELOPE.size :]) for each in commands]
        )

    def _end(self):
        """An operator ends sessions, or the leader those that are idle."""
        info = self.random.choice([*self.machine.listing(), None])
        if info is None or self.random.random() < 0.1:
            return end_named_envelope(self.random.choice(["", "a"]))
        if self.random.random() < 0.5:
            return end_session_envelope(info.number)
        last = dict(self.machine.last_entries())[info.id]
        return expire_sessions_envelope([LastEntry(info.id, last - self.random.randrange(2)), LastEntry(1, 1)])


@pytest.mark.long
def test_every_entry_has_the_answer_of_the_older_version_and_either_restores_the_others_snapshot(level_1_program):
    limits, entries = Writer1.limits, Writer1(2).write(6_000)
    head, tail = entries[:3_000], entries[3_000:]
    ours, theirs = play(Request(limits, b"", head)), old(level_1_program, Request(limits, b"", head))
    assert_equal(head, ours, theirs)
    assert ours.snapshot == theirs.snapshot
    crossed = play(Request(limits, theirs.snapshot, tail)), old(level_1_program, Request(limits, ours.snapshot, tail))
    assert_equal(tail, *crossed)
    seen = Counter(decode_answer(answer).status for answer in ours.answers + crossed[0].answers)
    assert all(seen[status] >= 5 for status in SessionStatus if status < SessionStatus.FORGOTTEN), seen
    gathered = [data for _, _, data in entries if data[1:2] == bytes([EnvelopeKind.COMMANDS]) and len(data) > 100]
    assert len(gathered) >= 20
