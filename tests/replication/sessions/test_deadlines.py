"""A command with a deadline is executed by then, or never."""

import pytest
from journal import GatheringLog

from matchengine.replication.contracts.levels import DEADLINES
from matchengine.replication.sessions import SessionCommand, SessionMachine, SessionStatus, compressed_envelope
from matchengine.replication.sessions.deadlines import with_deadline
from matchengine.replication.sessions.keyed import KEY_BYTES, IdempotencyKey, with_key

SECOND = 10**9
NOON = 1_800_000_000 * SECOND
KEY = IdempotencyKey(bytes(KEY_BYTES), NOON - SECOND)


class Log(GatheringLog):
    level = DEADLINES

    def timed(self, payload, deadline_ns=NOON, key=None):
        command = SessionCommand(self.open(), 1, 0, payload)
        return with_deadline(with_key(command, key) if key else command, deadline_ns)


@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "keyed"])
@pytest.mark.parametrize("envelope", [SessionCommand.envelope, compressed_envelope])
@pytest.mark.parametrize(("stamp", "status"), [(NOON, SessionStatus.OK), (NOON + 1, SessionStatus.LATE)])
def test_the_stamp_of_the_entry_decides(stamp, status, envelope, key):
    log, payload = Log(), b"buy" * 2000
    assert log.put(envelope(log.timed(payload, key=key)), stamp).status is status
    assert log.journal.seen == ([payload] if status is SessionStatus.OK else [])


def test_each_command_of_an_entry_has_its_own_deadline():
    log = Log()
    log.put(log.timed(b"first").envelope(), NOON)
    answers = log.put_all(log.timed(b"late", NOON - 1), log.timed(b"in time"), SessionCommand(log.open(), 1, 0, b"any"))
    assert [each.status for each in answers] == [SessionStatus.LATE, SessionStatus.OK, SessionStatus.OK]
    assert log.journal.seen == [b"first", b"in time", b"any"]


def test_a_late_retry_or_repetition_gets_the_first_answer():
    log = Log()
    command = log.timed(b"buy", key=KEY)
    first = log.put(command.envelope(), NOON)
    assert log.put(command.envelope(), NOON + SECOND) == first
    assert log.put(log.timed(b"buy", key=KEY).envelope(), NOON + SECOND) == first
    assert log.journal.seen == [b"buy"]


def test_a_late_command_stays_late_at_a_leader_whose_clock_is_behind_and_the_session_continues():
    log = Log()
    command = log.timed(b"late")
    refused = log.put(command.envelope(), NOON + 1)
    snapshot = list(log.machine.snapshot())
    log.machine = SessionMachine(log.journal, log.limits)
    log.machine.restore(snapshot)
    assert log.put(command.envelope(), NOON - 1) == refused
    assert log.put(SessionCommand(command.session_id, 2, 1, b"next").envelope()).status is SessionStatus.OK
    assert log.journal.seen == [b"next"]


def test_one_stamp_from_a_fast_clock_makes_no_later_command_late():
    log = Log()
    command = log.timed(b"buy")
    log.put(log.timed(b"other").envelope(), NOON + 86_400 * SECOND)
    assert log.put(command.envelope(), NOON).status is SessionStatus.OK


def test_below_its_level_the_mark_is_the_acknowledgement_that_older_versions_read():
    class Older(Log):
        level = DEADLINES - 1

    log = Older()
    command = log.timed(b"buy")
    assert log.put(command.envelope(), NOON + 1).status is SessionStatus.OK
    assert log.journal.seen == [command.payload]
