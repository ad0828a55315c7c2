"""Which commands share an entry, in which order they are proposed, and what each of them is told."""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manual_scheduler import ManualScheduler
from matchengine.errors import BusyError, MatchEngineError, NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.contracts.state_machine import finish
from matchengine.replication.ingress.grouped_commands import GROUP_LIMITS, GroupedCommands, GroupLimits
from matchengine.replication.raft.types import MAX_ENTRY_BYTES, Entry
from matchengine.replication.sessions import (
    COMMAND_ROW,
    ENVELOPE,
    EnvelopeKind,
    SessionCommand,
    SessionMachine,
    SessionStatus,
    commands_envelope,
    compressed_envelope,
    decode_answer,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.deadlines import with_deadline
from matchengine.replication.sessions.work import WorkCost
from matchengine.util.answers import from_chunks


class Echo:
    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        return [entry.data for entry in entries]

    def snapshot(self) -> Iterator[bytes]:
        return iter(())

    def restore(self, chunks: Iterable[bytes]) -> None:
        assert list(chunks) == []


class Node:
    """Its entries are committed when the test says so; sessions 1 to 300 are open."""

    def __init__(self, limits: GroupLimits = GROUP_LIMITS) -> None:
        self.machine = SessionMachine(Echo())
        self.index = 0
        self.refusal: MatchEngineError | None = None
        self.in_flight: deque[tuple[bytes, Done]] = deque()
        #: What was proposed, and the outcome of each command by its session and sequence.
        self.proposed: list[bytes] = []
        self.told: dict[tuple[int, int], Outcome | Failure] = {}
        self.at_end_of_turn = []
        self.grouped_commands = GroupedCommands(self.propose, ManualScheduler(self.at_end_of_turn.append), limits)
        self.apply(raise_levels_envelope(self.machine.newest_levels))
        for session in range(1, 301):
            self.apply(open_envelope(f"{session % 2}", session))

    def apply(self, data: bytes) -> Outcome:
        self.index += 1
        return Outcome(self.index, from_chunks(finish(self.machine.begin(Entry(self.index, 1, data=data)))))

    def propose(self, data: bytes, done: Done) -> None:
        """See :class:`contracts.backend.LocalReplica`; a backend that has stopped calls back at once."""
        self.proposed.append(data)
        if self.refusal is None:
            self.in_flight.append((data, done))
        else:
            done(Failure(self.refusal))

    def send(self, session: int, sequence: int, payload: bytes = b"x") -> bytes:
        """A client's command that is alone in its turn; returns the envelope that it has in an entry of its own."""
        envelope = self.arrive(session, sequence, payload)
        self.end_turn()
        return envelope

    def end_turn(self) -> None:
        while self.at_end_of_turn:
            self.at_end_of_turn.pop(0)()

    def arrive(self, session: int, sequence: int, payload: bytes = b"x") -> bytes:
        command = SessionCommand(session, sequence, 0, payload)

        def done(outcome: Outcome | Failure) -> None:
            assert (session, sequence) not in self.told
            self.told[session, sequence] = outcome

        self.grouped_commands.propose(command, done)
        is_large = len(payload) >= GROUP_LIMITS.large_bytes
        return compressed_envelope(command) if is_large else command.envelope()

    def commit(self) -> None:
        data, done = self.in_flight.popleft()
        done(self.apply(data))

    def fail(self, error: MatchEngineError) -> None:
        _, done = self.in_flight.popleft()
        done(Failure(error))


def grouped(*commands: tuple[int, int]) -> bytes:
    return commands_envelope([SessionCommand(session, sequence, 0, b"x") for session, sequence in commands])


def test_what_comes_while_an_entry_is_in_flight_goes_together_when_that_is_done():
    node = Node()
    first = node.send(1, 1)
    for session in (3, 4, 5):
        node.send(session, 1)
    assert (node.proposed, node.grouped_commands.has_waiting) == ([first], True)
    node.commit()
    assert (node.proposed[1:], node.grouped_commands.has_waiting) == ([grouped((3, 1), (4, 1), (5, 1))], False)


def test_the_commands_of_one_turn_share_an_entry():
    node = Node()
    for session in (1, 2, 3):
        node.arrive(session, 1)
    assert (node.proposed, len(node.at_end_of_turn)) == ([], 1)
    node.end_turn()
    assert node.proposed == [grouped((1, 1), (2, 1), (3, 1))]


def test_the_end_of_a_turn_adds_no_second_entry():
    node = Node()
    node.arrive(2, 1)
    node.grouped_commands.send_waiting()
    node.arrive(3, 1)
    node.end_turn()
    assert len(node.proposed) == 1
    node.commit()
    assert node.proposed[1:] == [grouped((3, 1))]


def test_a_client_alone_waits_for_nothing_but_its_own_entry():
    node = Node()
    for sequence in range(1, 5):
        assert node.send(7, sequence) == node.proposed[-1]
        node.commit()
        assert node.told[7, sequence] == Outcome(node.index, node.machine._table.sessions[7].answers[sequence])


def test_each_command_gets_its_own_answer_and_the_index_of_the_entry():
    node = Node()
    for session in range(1, 6):
        node.send(session, 1, b"%d" % session)
    node.send(4, 3, b"behind a gap")
    while node.in_flight:
        node.commit()
    answers = [decode_answer(node.told[session, 1].result) for session in range(1, 6)]
    assert [answer.payload for answer in answers] == [b"1", b"2", b"3", b"4", b"5"]
    assert node.told[5, 1].index == node.told[3, 1].index == answers[2].value == node.index
    assert decode_answer(node.told[4, 3].result).status is SessionStatus.SEQUENCE_GAP


# --- large commands -------------------------------------------------------------------------

LARGE = bytes(GROUP_LIMITS.large_bytes)


def test_large_commands_go_at_once_however_many_are_in_flight():
    node = Node()
    envelopes = [node.send(1, sequence, LARGE) for sequence in range(1, 33)]
    assert node.proposed == envelopes
    assert node.send(2, 1) == node.proposed[-1], "they do not count for small ones"


def test_large_commands_are_compressed():
    node = Node()
    node.send(1, 1, LARGE)
    node.send(2, 1, LARGE[1:])
    assert [data[1] for data in node.proposed] == [EnvelopeKind.COMPRESSED_COMMAND, EnvelopeKind.COMMAND]
    node.commit()
    assert decode_answer(node.told[1, 1].result).payload == LARGE


def test_a_large_command_does_not_overtake_a_small_one_of_its_session():
    node = Node()
    for session in (1, 3, 4):
        node.send(session, 1)
    assert node.send(5, 1, LARGE) == node.proposed[-1]
    assert len(node.proposed) == 2, "commands of other sessions wait on"
    large = node.send(4, 2, LARGE)
    assert node.proposed[2:] == [grouped((3, 1), (4, 1)), large]


# --- full entries ---------------------------------------------------------------------------


def test_commands_that_fill_an_entry_go_at_once():
    """And none is above the limit of the backend."""
    node = Node()
    size = 1000
    room = (MAX_ENTRY_BYTES - ENVELOPE.size) // (COMMAND_ROW.size + size)
    for session in range(1, room + 2):
        node.send(session, 1, bytes(size))
    assert len(node.proposed) == 1
    node.send(room + 2, 1, bytes(size))
    assert len(node.proposed) == 2
    assert MAX_ENTRY_BYTES - COMMAND_ROW.size - size < len(node.proposed[1]) <= MAX_ENTRY_BYTES
    assert node.grouped_commands.has_waiting


def test_an_entry_may_be_filled_to_the_last_byte():
    node = Node(limits=GroupLimits(large_bytes=100, entry_bytes=ENVELOPE.size + 2 * (COMMAND_ROW.size + 10)))
    for session in (1, 2, 3):
        node.send(session, 1, bytes(10))
    assert len(node.proposed) == 1
    node.send(5, 1, b"")
    assert len(node.proposed[1]) == ENVELOPE.size + 2 * (COMMAND_ROW.size + 10)


def test_while_full_entries_are_in_flight_commands_wait_for_all_of_them():
    node = Node(limits=GroupLimits(large_bytes=100, entry_bytes=200))
    for session in range(1, 12):
        node.send(session, 1, bytes(30))
    assert len(node.in_flight) > 3
    while len(node.in_flight) > 1:
        node.commit()
        assert node.grouped_commands.has_waiting
    node.commit()
    assert not node.grouped_commands.has_waiting


def test_an_entry_that_must_not_overtake_commands_sends_them_before():
    node = Node()
    node.grouped_commands.send_waiting()
    assert node.proposed == []
    for session in (1, 3, 4):
        node.send(session, 1)
    node.grouped_commands.send_waiting()
    assert node.proposed[1:] == [grouped((3, 1), (4, 1))]


def test_the_number_of_commands_without_an_outcome_is_bounded():
    node = Node(limits=GroupLimits(commands=5))
    for session in range(1, 7):
        node.send(session, 1)
    assert isinstance(node.told[6, 1], Failure)
    assert isinstance(node.told[6, 1].error, BusyError)
    node.send(7, 1, LARGE)
    assert len(node.proposed) == 2, "large commands are bounded by the engine"
    node.commit()
    node.send(6, 2)
    assert (6, 2) not in node.told


# --- failures -------------------------------------------------------------------------------


@pytest.mark.parametrize("error", [NotLeaderError(), BusyError(), UnknownOutcomeError(), StoppedError()])
def test_the_error_of_an_entry_reaches_each_of_its_commands(error):
    node = Node()
    for session in (1, 3, 4):
        node.send(session, 1)
    node.commit()
    node.fail(error)
    assert node.told[3, 1] == node.told[4, 1] == Failure(error)


def test_what_waits_when_leadership_is_lost_is_refused_by_the_backend():
    """The entries in flight may still take effect; what has waited never does."""
    node = Node()
    for session in (1, 3, 4):
        node.send(session, 1)
    node.fail(UnknownOutcomeError())
    node.fail(NotLeaderError())
    errors = [type(node.told[session, 1].error) for session in (1, 3, 4)]
    assert errors == [UnknownOutcomeError, NotLeaderError, NotLeaderError]
    node.send(1, 2)
    assert len(node.in_flight) == 1


def test_a_node_that_stops_leaves_nothing_waiting():
    node = Node()
    for sequence in range(1, 6):
        node.send(1, sequence)
    node.refusal = StoppedError()
    while node.in_flight:
        node.fail(UnknownOutcomeError())
    errors = [type(node.told[1, sequence].error) for sequence in range(1, 6)]
    assert errors == [UnknownOutcomeError] + [StoppedError] * 4
    node.send(1, 6)
    assert isinstance(node.told[1, 6], Failure)


def test_a_command_that_is_sent_on_an_answer_does_not_overtake_those_that_wait():
    node = Node()
    for session in (1, 3):
        node.send(session, 1)
    node.grouped_commands.propose(SessionCommand(4, 1, 0, b"x"), lambda _: None)
    data, done = node.in_flight.popleft()
    outcome = node.apply(data)
    original = node.told

    class Answering(dict):
        def __setitem__(self, key, value):
            original[key] = value
            if key == (1, 1):
                node.send(3, 2)

    node.told = Answering()
    done(outcome)
    assert node.proposed[1:] == [grouped((3, 1), (4, 1), (3, 2))]


# --- any course -----------------------------------------------------------------------------


@given(st.integers(0, 2**32))
@pytest.mark.ci
def test_every_command_is_proposed_once_in_the_order_of_its_session_and_told_its_answer(seed):
    random = Random(seed)
    limits = GroupLimits(random.choice([20, 100]), random.choice([200, 500]))
    node = Node(limits)
    last = dict.fromkeys(range(1, 6), 0)
    payloads = {}
    for _ in range(100):
        chance = random.random()
        if chance < 0.7:
            session = random.choice(list(last))
            last[session] += 1
            payloads[session, last[session]] = payload = random.randbytes(random.randrange(limits.large_bytes + 20))
            node.arrive(session, last[session], payload)
        elif node.in_flight:
            node.commit()
        if random.random() < 0.7:
            node.end_turn()
        assert node.grouped_commands.has_waiting <= bool(node.in_flight or node.at_end_of_turn)
    node.end_turn()
    while node.in_flight:
        node.commit()
    assert node.told.keys() == payloads.keys()
    assert {key: decode_answer(outcome.result).payload for key, outcome in node.told.items()} == payloads
    assert all(len(data) <= limits.entry_bytes for data in node.proposed)


@pytest.mark.parametrize("size_bytes", [56, 120, 1016])
def test_a_command_is_as_much_work_when_it_is_timed_as_when_it_waits(size_bytes):
    node = Node()
    seconds = iter((0, 1))
    node.machine.work = work = WorkCost(lambda: next(seconds), is_by_size=True)
    command = with_deadline(SessionCommand(1, 1, 0, bytes(size_bytes)), 2**62)
    node.apply(commands_envelope([command]))
    assert work.units_of(len(command.payload)) * work.mean_s == pytest.approx(1)
