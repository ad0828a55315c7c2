"""Library level 2: the commands of several sessions in one entry take effect as if each had an entry of its own."""

from random import Random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from journal import BoundedLog, GatheringLog, Journal, Log

from matchengine.replication.contracts.levels import Levels
from matchengine.replication.contracts.state_machine import finish
from matchengine.replication.raft.types import MAX_ENTRY_BYTES, Entry
from matchengine.replication.sessions import (
    ENVELOPE,
    EnvelopeKind,
    SessionAnswer,
    SessionCommand,
    SessionLimits,
    SessionMachine,
    SessionStatus,
    close_envelope,
    commands_envelope,
    decode_answer,
    encode_answer,
    keep_alive_envelope,
    open_envelope,
    raise_levels_envelope,
    split_answers,
)
from matchengine.replication.sessions.grouped import COMMAND_ROW, MAX_COMMANDS
from matchengine.testing.simulator.witness import ExecutionWitness
from matchengine.util.answers import CHUNK_BYTES, from_chunks, whole

S = SessionStatus
C = SessionCommand


# --- the envelope ---------------------------------------------------------------------------


def test_a_single_command_has_the_envelope_of_an_entry_of_its_own():
    log = GatheringLog()
    session = log.open()
    assert log.put_all(C(session, 1, 0, b"a")) == [SessionAnswer(S.OK, log.index, b"1:a")]


def test_commands_are_executed_in_their_order_and_each_gets_its_answer():
    log = GatheringLog()
    one, other = log.open(), log.open()
    answers = log.put_all(C(one, 1, 0, b"a"), C(other, 1, 0, b""), C(one, 2, 0, b"ccc"))
    assert answers == [
        SessionAnswer(S.OK, log.index, b"%d:%b" % (n + 1, d), n) for n, d in enumerate((b"a", b"", b"ccc"))
    ]
    assert log.command(other, 1) == answers[1], "a retry in another entry"


GOOD = commands_envelope([C(1000, 1, 0, b"a"), C(1001, 1, 0, b"b")])
ROWS = GOOD[ENVELOPE.size :]


def entry_of(count: int, body: bytes, session: int = 0, acknowledged: int = 0) -> bytes:
    return ENVELOPE.pack(1, EnvelopeKind.COMMANDS, 0, session, count, acknowledged) + body


@pytest.mark.parametrize(
    "data",
    [
        entry_of(0, b""),
        entry_of(0, ROWS),
        entry_of(1, ROWS),
        entry_of(3, ROWS),
        entry_of(2, ROWS[: COMMAND_ROW.size]),
        entry_of(2, ROWS[:-1]),
        entry_of(2, ROWS + b"c"),
        entry_of(2, ROWS, session=1000),
        entry_of(2, ROWS, acknowledged=1),
        entry_of(2**64 - 1, ROWS),
        entry_of(MAX_COMMANDS + 1, COMMAND_ROW.pack(1000, 1, 0, 0) * (MAX_COMMANDS + 1)),
    ],
)
def test_an_entry_that_contradicts_itself_executes_nothing(data):
    log = GatheringLog()
    log.open()
    log.open()
    before = b"".join(log.machine.snapshot())
    assert log.put(data) == SessionAnswer(S.MALFORMED, 0, b"")
    assert b"".join(log.machine.snapshot()) == before
    assert log.put(entry_of(2, ROWS)).status is S.OK


@pytest.mark.parametrize("log", [Log, BoundedLog])
def test_below_level_2_the_entry_is_malformed(log):
    log = log()
    session = log.open()
    data = commands_envelope([C(session, 1, 0, b"a"), C(session, 2, 0, b"b")])
    assert log.put(data).status is S.MALFORMED
    assert log.journal.seen == []
    log.put(raise_levels_envelope(Levels(2, 0)))
    assert log.put(data).status is S.OK
    log.restart()
    assert log.command(session, 2).payload == b"2:b"


def test_a_refused_entry_refuses_each_of_its_commands():
    refusal = encode_answer(S.MALFORMED)
    assert split_answers(refusal, 3) == [refusal] * 3


def test_an_entry_holds_as_many_of_the_smallest_commands_as_fit():
    assert (MAX_ENTRY_BYTES - ENVELOPE.size) // COMMAND_ROW.size < MAX_COMMANDS


# --- each command in its turn ---------------------------------------------------------------


def test_a_retry_in_the_same_entry_gets_the_first_answer():
    log = GatheringLog()
    session = log.open()
    first, again, behind_a_gap, second = log.put_all(*(C(session, n, 0, b"x") for n in (1, 1, 3, 2)))
    assert first == again == SessionAnswer(S.OK, log.index, b"1:x")
    assert behind_a_gap == SessionAnswer(S.SEQUENCE_GAP, 0, b"")
    assert second == SessionAnswer(S.OK, log.index, b"2:x", 3)


def test_an_acknowledgement_counts_for_the_next_command_of_the_entry():
    log = GatheringLog(SessionLimits(answers_per_session=1))
    session = log.open()
    answers = log.put_all(
        C(session, 1, 0, b"a"), C(session, 2, 0, b"b"), C(session, 2, 1, b"b"), C(session, 1, 1, b"a")
    )
    assert [answer.status for answer in answers] == [S.OK, S.SESSION_FULL, S.OK, S.ALREADY_ACKNOWLEDGED]


def test_a_session_that_an_earlier_command_has_evicted_executes_nothing():
    log = GatheringLog(SessionLimits(sessions=4, answer_bytes_per_session=1000, answer_bytes=2000))
    silent, large = log.open(), log.open()
    log.command(silent, 1, b"y" * 500)
    answers = log.put_all(C(silent, 2, 0, b"a"), C(large, 1, 0, b"y" * 5000), C(silent, 3, 0, b"b"))
    assert [answer.status for answer in answers] == [S.OK, S.OK, S.EVICTED]


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_of_two_answers_in_one_entry_the_one_that_was_made_first_is_the_older(order):
    """Also on a replica that was restored meanwhile."""
    log = GatheringLog(SessionLimits(sessions=4, answer_bytes_per_session=1000, answer_bytes=2000))
    sessions = [log.open(), log.open(), log.open()]
    log.put_all(*(C(sessions[n], 1, 0, b"y" * 800) for n in order))
    log.restart()
    log.command(sessions[2], 1, b"y" * 800)
    standings = [log.machine.standing(sessions[n]) for n in order]
    assert standings == [S.EVICTED, S.OK]


# --- steps ----------------------------------------------------------------------------------


def machine_in_steps(steps: int) -> SessionMachine:
    """Each of its commands takes so many steps."""
    machine = SessionMachine(ExecutionWitness(Journal(), lambda _entry, _answer: None, lambda _: steps))
    machine.apply([Entry(1, 1, data=raise_levels_envelope(Levels(2, 0)))])
    return machine


@pytest.mark.parametrize("steps", [1, 3])
def test_an_entry_of_many_commands_takes_several_steps_of_bounded_work(steps):
    machine = machine_in_steps(steps)
    machine._step_commands = 800  # only bytes end a step, as in the exchange
    log = GatheringLog()
    log.machine = machine
    session = log.open()
    entry = Entry(9, 1, data=commands_envelope([C(session, n, 0, b"x" * 40) for n in range(1, 801)]))
    execution, taken = machine.begin(entry), 1
    while (chunks := execution.step()) is None:
        taken += 1
        assert len(machine._table.sessions[session].answers) <= taken * 400
    assert 3 <= taken <= 5 if steps == 1 else taken > 1600
    answers = [decode_answer(answer) for answer in split_answers(from_chunks(chunks), 800)]
    assert [answer.place for answer in answers] == list(range(800))
    assert [whole(answer.payload)[:4] for answer in answers[8:10]] == [b"9:xx", b"10:x"]


class Sweeps(Journal):
    """Answers a number n with n bytes."""

    def apply(self, entries):
        return [bytes(int(entry.data)) for entry in entries]


def test_a_large_answer_is_neither_copied_nor_joined_with_its_neighbours():
    machine = SessionMachine(Sweeps())
    log = GatheringLog()
    log.machine = machine
    log.put(raise_levels_envelope(Levels(2, 0)))
    session = log.open()
    commands = [C(session, n, 0, b"%d" % size) for n, size in enumerate((3, 2 * CHUNK_BYTES, 5), 1)]
    chunks = finish(machine.begin(Entry(9, 1, data=commands_envelope(commands))))
    held = list(machine._table.sessions[session].answers.values())
    for cut in (chunks, (b"".join(chunks),)):
        answers = split_answers(from_chunks(cut), 3)
        assert [whole(answer) for answer in answers] == [whole(answer) for answer in held]
    assert split_answers(from_chunks(chunks), 3)[1][1] is held[1][1]


# --- any entries ----------------------------------------------------------------------------

SMALL = SessionLimits(sessions=6, answers_per_session=4, answer_bytes_per_session=300, answer_bytes=600, endings=3)


def some_commands(random: Random, sessions: list[int]) -> list[SessionCommand | bytes]:
    """Commands of several sessions with retries, gaps and acknowledgements; other entries are among them."""
    last = dict.fromkeys(sessions, 0)
    found: list[SessionCommand | bytes] = []
    for _ in range(60):
        session = random.choice(sessions)
        if random.random() < 0.05:
            found.append(random.choice([keep_alive_envelope, keep_alive_envelope, close_envelope])(session))
            continue
        sequence = max(1, last[session] + random.choice((1, 1, 1, 1, 0, -1, 2)))
        last[session] = max(last[session], sequence)
        acknowledged = max(0, sequence - random.randrange(1, 6))
        found.append(C(session, sequence, acknowledged, random.randbytes(random.randrange(180))))
    return found


def put_single(log: GatheringLog, commands: list[SessionCommand | bytes]) -> tuple[list[SessionAnswer], list[int]]:
    """The answers, and the index of each entry."""
    answers = [log.put(each) if isinstance(each, bytes) else log.put_all(each)[0] for each in commands]
    return answers, list(range(log.index - len(commands) + 1, log.index + 1))


def put_in_groups(
    log: GatheringLog, commands: list[SessionCommand | bytes], random: Random
) -> tuple[list[SessionAnswer], list[tuple[int, int]]]:
    """The answers, and the index and place of each command; the log is restored now and then."""
    answers: list[SessionAnswer] = []
    places: list[tuple[int, int]] = []
    while len(answers) < len(commands):
        at = len(answers)
        group = []
        for each in commands[at : at + random.randrange(1, 12)]:
            if isinstance(each, bytes):
                break
            group.append(each)
        answers += log.put_all(*group) if group else [log.put(commands[at])]
        places += [(log.index, place) for place in range(max(1, len(group)))]
        if random.random() < 0.1:
            log.restart()
    return answers, places


def moved(log: GatheringLog, to: dict[int, tuple[int, int]]) -> bytes:
    """The snapshot of ``log`` if its commands had been executed at the indexes and places in ``to``."""
    log.restart()
    table = log.machine._table
    for session in table.sessions.values():
        session.last_entry = to.get(session.last_entry, (session.last_entry, 0))[0]
        for sequence, answer in session.answers.items():
            status, value, payload, _ = msgspec.structs.astuple(decode_answer(answer))
            session.answers[sequence] = encode_answer(status, to[value][0], payload, to[value][1])
    for ended, ending in table.endings.items():
        table.endings[ended] = msgspec.structs.replace(ending, index=to[ending.index][0])
    return b"".join(log.machine.snapshot())


@given(st.integers(0, 2**32))
@pytest.mark.ci
def test_it_does_not_matter_how_commands_are_cut_into_entries(seed):
    random = Random(seed)
    single, gathered = GatheringLog(SMALL), GatheringLog(SMALL)
    sessions = [single.open() for _ in range(5)]
    assert [gathered.open() for _ in range(5)] == sessions
    commands = some_commands(random, sessions)
    alone, indexes = put_single(single, commands)
    together, places = put_in_groups(gathered, commands, random)
    to = dict(zip(indexes, places, strict=True))
    expected = [
        SessionAnswer(a.status, to[a.value][0], a.payload, to[a.value][1]) if a.status is S.OK and a.value else a
        for a in alone
    ]
    assert together == expected
    assert gathered.journal.seen == single.journal.seen
    assert b"".join(gathered.machine.snapshot()) == moved(single, to)


def test_these_commands_meet_every_rule():
    statuses = set()
    for seed in range(30):
        log, random = GatheringLog(SMALL), Random(seed)
        commands = some_commands(random, [log.open() for _ in range(5)])
        statuses |= {answer.status for answer in put_in_groups(log, commands, random)[0]}
    assert statuses >= {S.OK, S.UNKNOWN_SESSION, S.SEQUENCE_GAP, S.ALREADY_ACKNOWLEDGED, S.SESSION_FULL, S.EVICTED}


def test_the_machine_learns_which_client_sent_each_command():
    class Clients(Journal):
        def apply(self, entries):
            return [entry.client.encode() for entry in entries]

    log = GatheringLog()
    log.machine = SessionMachine(Clients())
    log.put(raise_levels_envelope(Levels(log.level, 0)))
    one = log.open()
    other = log.put(open_envelope("trader tom", 17)).value
    assert [answer.payload for answer in log.put_all(C(one, 1, 0, b""), C(other, 1, 0, b""))] == [
        b"tester",
        b"trader tom",
    ]
    assert log.command(other, 2).payload == b"trader tom"
