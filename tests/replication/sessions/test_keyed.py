"""Commands with an idempotency key take effect once, in whichever session, and however much has been forgotten."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from journal import GatheringLog, Journal

from matchengine.replication.contracts.levels import KEY_SHARES, KEYED_COMMANDS, LASTING_IDS, OWNED_KEYS, Levels
from matchengine.replication.sessions import (
    SessionCommand,
    SessionLimits,
    SessionMachine,
    SessionStatus,
    compressed_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.envelopes import encode_answer, repair_time_envelope
from matchengine.replication.sessions.keyed import ID_KEPT_NS, KEPT_NS, KEY_BYTES, IdempotencyKey, second_name, with_key

SECOND = 10**9
NOON = 1_800_000_000 * SECOND
#: Room for three keys.
SMALL = SessionLimits(first_answer_bytes=100, first_answers_bytes=1000)


class Gateways(GatheringLog):
    """Each command comes in a session of its own."""

    level = KEYED_COMMANDS

    def keyed(self, request, made_ns=NOON):
        key = IdempotencyKey(request[:KEY_BYTES].ljust(KEY_BYTES), made_ns)
        return with_key(SessionCommand(self.open(), 1, 0, request), key)

    def send(self, request, made_ns=NOON, at=NOON):
        return self.put(self.keyed(request, made_ns).envelope(), at)


class OwnedJournal(Journal):
    def owner_of(self, command):
        return int(command[:1]) if command else None


class Owners(GatheringLog):
    """Commands begin with the digit of their owner, and by default all have the same key."""

    level = KEYED_COMMANDS

    def __init__(self, level=OWNED_KEYS, limits=None):
        super().__init__(limits)
        self.put(raise_levels_envelope(Levels(level, 0)))
        self.restart()

    def restart(self):
        snapshot, self.journal = self.machine.snapshot(), OwnedJournal()
        self.machine = SessionMachine(self.journal, self.limits)
        self.machine.restore(snapshot)

    def send(self, command, name=bytes(KEY_BYTES), made_ns=NOON, at=NOON):
        keyed = with_key(SessionCommand(self.open(), 1, 0, command), IdempotencyKey(name, made_ns))
        return self.put(keyed.envelope(), at)


class InSteps(Journal):
    def begin(self, entry):
        steps = iter([None, tuple(self.apply([entry]))])
        return type("Execution", (), {"step": steps.__next__})()


def test_a_repetition_gets_the_first_answer_in_every_envelope():
    log, request = Gateways(), b"buy" * 2000
    first, second = log.put_all(log.keyed(request), log.keyed(request))
    assert first == second == log.put(compressed_envelope(log.keyed(request))) == log.send(request)
    assert (first.payload, log.journal.seen) == (b"1:" + request, [request])


def test_an_answer_that_took_several_steps_is_kept():
    log = Gateways()
    snapshot, log.journal = log.machine.snapshot(), InSteps()
    log.machine = SessionMachine(log.journal)
    log.machine.restore(snapshot)
    assert log.send(b"buy") == log.send(b"buy")
    assert log.journal.seen == [b"buy"]


@pytest.mark.parametrize(("later_ns", "status"), [(KEPT_NS, SessionStatus.OK), (KEPT_NS + 1, SessionStatus.FORGOTTEN)])
def test_a_key_is_kept_for_a_time_and_refused_afterwards(later_ns, status):
    log = Gateways()
    log.send(b"buy")
    log.send(b"sell", NOON + later_ns, NOON + later_ns)
    log.restart()
    repeated = log.keyed(b"buy")
    assert log.put(repeated.envelope()).status is status
    assert log.command(repeated.session_id, 2, b"next").payload == b"3:next", "its session goes on"


def test_a_large_answer_displaces_no_others():
    log = Gateways(SMALL)
    first = log.send(b"buy")
    assert log.send(b"sweep" * 1000).payload.endswith(b"sweep")
    assert (log.send(b"sweep" * 1000).status, log.send(b"buy")) == (SessionStatus.FORGOTTEN, first)


def test_a_gateway_whose_clock_is_ahead_does_not_lock_out_the_others():
    log, later = Gateways(), NOON + 2 * KEPT_NS
    log.send(b"next year", NOON + 365 * 86_400 * SECOND)
    assert [log.send(request, later, later).payload for request in (b"a", b"b")] == [b"2:a", b"3:b"]


def test_below_the_level_a_key_is_part_of_the_command():
    """As for programs that know no keys."""
    log = GatheringLog()
    command = with_key(SessionCommand(log.open(), 1, 0, b"buy"), IdempotencyKey(bytes(KEY_BYTES), NOON))
    log.put(command.envelope())
    assert log.journal.seen == [command.payload]


@settings(max_examples=100)
@given(st.lists(st.tuples(st.integers(0, 7), st.sampled_from([0, 1, 50, -100]), st.booleans()), max_size=25))
@pytest.mark.ci
def test_no_request_is_executed_twice(steps):
    """One replica is restored from snapshots now and then, and the leaders' clocks go both ways."""
    steady, restarted = Gateways(SMALL), Gateways(SMALL)
    now_ns, made, firsts = NOON, {}, {}
    for number, seconds, restarts in steps:
        now_ns += seconds * SECOND
        request = b"%d" % number
        is_latest = all(made_ns < now_ns for made_ns in made.values()) and request not in made
        made_ns = made.setdefault(request, now_ns)
        answer = steady.send(request, made_ns, now_ns)
        assert answer == restarted.send(request, made_ns, now_ns)
        if answer.status is SessionStatus.OK:
            assert answer == firsts.setdefault(request, answer)
        else:
            assert (answer.status, is_latest) == (SessionStatus.FORGOTTEN, False)
        assert steady.journal.seen == list(firsts)
        if restarts:
            restarted.restart()
    snapshot = b"".join(steady.machine.snapshot())
    assert snapshot == b"".join(restarted.machine.snapshot())
    assert sum(request.ljust(KEY_BYTES) in snapshot for request in firsts) <= 3


def test_keys_of_a_clock_that_was_ahead_refuse_nothing_after_the_repair():
    log, ahead = Gateways(), NOON + 10**7 * SECOND
    log.send(b"forgotten", ahead, at=ahead)
    first = log.send(b"kept", ahead + 2 * KEPT_NS, at=ahead + 2 * KEPT_NS)
    assert log.send(b"right", NOON).status is SessionStatus.FORGOTTEN
    log.put(repair_time_envelope(), NOON)
    assert (log.machine.time, log.send(b"kept", ahead + 2 * KEPT_NS)) == (NOON, first)
    for number in (1, 2, 3):
        now = NOON + 2 * number * KEPT_NS
        assert log.send(b"%d" % number, now, at=now).status is SessionStatus.OK


def test_each_owner_of_a_key_gets_its_own_first_answer():
    log, commands = Owners(), [b"0 buy", b"1 buy", b"2 buy"]
    firsts = [log.send(command) for command in commands]
    log.put(repair_time_envelope(), NOON - SECOND)
    log.restart()
    assert [log.send(command[:1] + b" sell") for command in commands] == firsts
    assert log.journal.seen == commands
    assert [log.send(b""), log.send(b"", second_name(bytes(KEY_BYTES), 1))] == firsts[:2], "asked without a command"


def test_a_second_name_that_another_owner_has_taken_tells_nothing():
    log = Owners()
    log.send(b"1 buy")
    log.send(b"3 buy", second_name(bytes(KEY_BYTES), 2))
    assert log.send(b"2 buy").status is SessionStatus.FORGOTTEN


def test_keys_from_below_the_level_of_owners_keep_their_answers_and_their_bytes():
    log = Owners(KEYED_COMMANDS)
    first, second = log.send(b"1 buy"), log.send(b"2 buy", second_name(bytes(KEY_BYTES), 2))
    assert log.send(b"2 buy") == first
    record = [bytes(KEY_BYTES), NOON, NOON, encode_answer(first.status, first.value, first.payload)]
    assert msgspec.msgpack.encode(record) in b"".join(log.machine.snapshot())
    log.put(raise_levels_envelope(Levels(OWNED_KEYS, 0)))
    assert [log.send(b"1 buy"), log.send(b"2 buy")] == [first, second]


@settings(max_examples=100)
@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 1), st.sampled_from([0, 1, 50])), max_size=20))
@pytest.mark.ci
def test_no_owner_is_served_twice_or_gets_the_answer_of_another(steps):
    log, now_ns, made = Owners(limits=SMALL), NOON, {}
    for owner, key, seconds in steps:
        now_ns += seconds * SECOND
        command = b"%d %d" % (owner, key)
        answer = log.send(command, bytes([key]) * KEY_BYTES, made.setdefault(command, now_ns), now_ns)
        assert answer.status is SessionStatus.FORGOTTEN or answer.payload.endswith(command)
        assert log.journal.seen.count(command) <= 1


def test_the_memory_grows_with_its_level_and_keeps_its_keys_also_in_a_restored_node():
    log = Owners(KEY_SHARES - 1)
    first = log.send(b"1 buy")
    assert log.machine.first_answers.limits.first_answers_bytes == 32 * 2**20
    log.put(raise_levels_envelope(Levels(KEY_SHARES, 0)))
    for _ in range(2):
        assert log.machine.first_answers.limits == log.machine.limits
        assert log.machine.limits.first_answers_bytes == 256 * 2**20
        assert log.send(b"1 buy") == first
        log.restart()


def test_a_command_after_a_quiet_time_forgets_only_some_keys_also_in_a_restored_node():
    log = Owners(KEY_SHARES, SessionLimits(aged_keys_at_once=3))
    for number in range(7):
        log.send(b"1", name=bytes([number]) * KEY_BYTES)
    later_ns = NOON + KEPT_NS + 1
    counts = []
    for number in range(7, 11):
        log.send(b"1", name=bytes([number]) * KEY_BYTES, made_ns=later_ns, at=later_ns)
        counts.append(len(log.machine.first_answers.in_order))
        log.restart()
    assert counts == [5, 3, 3, 4]


@pytest.mark.parametrize(
    ("level", "later_ns", "is_kept"),
    [(LASTING_IDS, ID_KEPT_NS, True), (LASTING_IDS, ID_KEPT_NS + 1, False), (LASTING_IDS - 1, KEPT_NS + 1, False)],
)
def test_a_machines_id_stays_for_a_day_from_its_level_on(level, later_ns, is_kept):
    log = Owners(level)
    first = log.send(b"1 buy")
    for number, at in enumerate((NOON + KEPT_NS + 1, NOON + max(later_ns, 2 * KEPT_NS + 2)), 1):
        log.send(b"1", name=bytes([number]) * KEY_BYTES, made_ns=at, at=at)
        log.restart()
    assert (log.send(b"1 buy", made_ns=at + 1, at=at) == first) == is_kept


def test_given_limits_keep_no_old_ids_below_their_level():
    log = Owners(LASTING_IDS - 1, SessionLimits(old_ids_bytes=1000))
    for number in range(3):
        at = NOON + number * 2 * KEPT_NS
        log.send(b"1", name=bytes([number]) * KEY_BYTES, made_ns=at, at=at)
        log.restart()
    assert not list(log.machine.first_answers.old_ids)


def test_old_ids_stay_within_their_memory_and_expire_after_a_repair_of_time():
    log = Owners(LASTING_IDS, SessionLimits(old_ids_bytes=1000))
    ahead_ns = NOON + 10 * ID_KEPT_NS
    for number in range(10):
        at = ahead_ns + number * 2 * KEPT_NS
        log.send(b"1", name=bytes([number]) * KEY_BYTES, made_ns=at, at=at)
    assert [kept.name[0] for kept in log.machine.first_answers.old_ids] == [6, 7, 8]
    log.put(repair_time_envelope(), NOON)
    at = NOON + ID_KEPT_NS + 1
    log.send(b"1", made_ns=at, at=at)
    assert not list(log.machine.first_answers.old_ids)


def test_the_keys_in_a_snapshot_share_their_chunks():
    log = Owners(KEY_SHARES)
    session = log.open()
    for sequence in range(1, 101):
        key = IdempotencyKey(bytes([sequence]) * KEY_BYTES, NOON)
        log.put(with_key(SessionCommand(session, sequence, sequence - 1, b"1"), key).envelope(), NOON)
    assert len(log.machine.first_answers.in_order) == 100
    names = [kept.name for kept in log.machine.first_answers.in_order]
    assert any(all(name in chunk for name in names) for chunk in log.machine.snapshot())
