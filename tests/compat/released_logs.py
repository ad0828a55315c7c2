"""Logs as clients of every kind may fill them, and digests of what the exchange with its sessions makes of them.

Each digest in released_logs.txt is that of the last program with that feature level.  As a program, this prints those
of the installed version; if the logs change, let a release compute them: released_logs.py > released_logs.txt
"""

import random
from hashlib import sha256

from exchange_tools import instrument_batch
from random_batches import random_batch

from matchengine.replication.contracts.levels import DEADLINES, OWNED_KEYS, REQUEST_TABLES, Levels
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import (
    ENVELOPE,
    LastEntry,
    SessionCommand,
    SessionLimits,
    SessionMachine,
    SessionStatus,
    commands_envelope,
    decode_answer,
    end_named_envelope,
    end_session_envelope,
    expire_sessions_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.deadlines import with_deadline
from matchengine.replication.sessions.keyed import KEY_BYTES, IdempotencyKey, with_key
from matchengine.replication.sessions.request_table import NO_DEADLINE, NO_OWNER, RequestTable, with_table
from matchengine.replication.sessions.snapshot import _FRAME
from matchengine.venue.exchange_machine import ExchangeStateMachine

LEVELS = [
    Levels(),
    *(Levels(1, machine) for machine in range(7)),
    Levels(2, 0),
    Levels(3, 6),
    Levels(4, 7),
    Levels(5, 8),
    Levels(6, 9),
    Levels(7, 10),
    Levels(7, 11),
    Levels(7, 12),
    Levels(8, 13),
    Levels(9, 14),
    Levels(10, 15),
]
SECOND_NS = 1_000_000_000
OPEN, COMMAND, CLOSE, KEEP_ALIVE, EXPIRE = range(1, 6)
#: Kinds of later levels among them, which level 0 does not know.
LATER = range(6, 12)
DAMAGED = 0
USE_UP_A_SEQUENCE = (SessionStatus.OK, SessionStatus.LATE)
#: What a client may put into the fields of an envelope or of a command.
BYTES = [0, 1, 2, 3, 4, 7, 8, 16, 127, 255]


def limits_at(level):
    """Tight ones for the library's levels, and room for the answers where the machine's level matters."""
    limits = {"sessions": 6, "answers_per_session": 8, "answer_bytes_per_session": 6_000, "answer_bytes": 20_000}
    if level.library:
        limits |= {"sessions": 9, "sessions_per_name": 3, "endings": 5}
    return limits | ({"answer_bytes_per_session": 100_000, "answer_bytes": 300_000} if level.machine else {})


def machine_at(level):
    return SessionMachine(ExchangeStateMachine(), SessionLimits(**limits_at(level)))


class Writer:
    """A log at ``level``: commands in order, repeated, with gaps, too many, malformed, and of later levels."""

    def __init__(self, level):
        self.level = level
        self.random = random.Random(1)
        self.machine = machine_at(level)
        self.stamp = 1_700_000_000 * SECOND_NS
        self.entries = []
        #: The open sessions, each with its last sequence and what it has acknowledged.
        self.clients = {}
        self.commands = 0

    def write(self):
        # With tables and deadlines, fewer commands are plain orders that trade.
        is_short = self.level.machine > 0 and self.level.library < REQUEST_TABLES
        for index in range(1, 3_001 if is_short else 6_001):
            self.stamp += self.random.choice([0, 1, SECOND_NS, -SECOND_NS])
            data = self._entry_with_levels() if self.level.library else self._entry()
            self.entries.append(Entry(index, 1, data=data, appended_at=self.stamp))
            self._learn(data, *answers_of(self.machine, self.entries[-1:]))
        return self.entries

    def _learn(self, data, answer):
        """What a client reads out of its answer."""
        outcome = decode_answer(answer)
        if len(data) < ENVELOPE.size or outcome.status is SessionStatus.MALFORMED:
            return
        _, kind, _, session, sequence, acknowledged = ENVELOPE.unpack_from(data)
        if kind == OPEN and outcome.status is SessionStatus.OK:
            self.clients[outcome.value] = [0, 0]
        elif kind == CLOSE or outcome.status is SessionStatus.UNKNOWN_SESSION:
            self.clients.pop(session, None)
        elif kind == COMMAND and outcome.status in USE_UP_A_SEQUENCE and session in self.clients:
            last, known = self.clients[session]
            self.clients[session] = [max(last, sequence), max(known, min(acknowledged, last))]

    def _entry(self):
        kinds = {OPEN: 20, COMMAND: 400, CLOSE: 3, KEEP_ALIVE: 10, EXPIRE: 1, DAMAGED: 20, **dict.fromkeys(LATER, 1)}
        kind = self.random.choices(list(kinds), list(kinds.values()))[0]
        if kind == DAMAGED:
            return self._damaged(self._command())
        if kind == COMMAND:
            return self._command()
        if kind == OPEN:
            name = bytes(self.random.choices(b"abc\xff", [9, 9, 9, 1], k=self.random.choice([0, 5, 64, 65])))
            return self._envelope(OPEN, self.random.choice([0, self.random.getrandbits(64)])) + name
        return self._envelope(kind, self._session(), 20 * SECOND_NS if kind == EXPIRE else 0)

    def _entry_with_levels(self):
        """Also operators, idle sessions, and commands gathered as only library level 2 can read them."""
        if not self.entries:
            return raise_levels_envelope(self.level)
        chance = self.random.random()
        if chance < 0.01:
            commands = [self._command() for _ in range(3)]
            return commands_envelope(
                [SessionCommand(*ENVELOPE.unpack_from(each)[3:], each[ENVELOPE.size :]) for each in commands]
            )
        if chance < 0.02:
            return self._end()
        data = self._entry()
        if data[1:2] == bytes([OPEN]) and self.random.random() < 0.9:  # with a free id and a valid name
            return self._envelope(OPEN, self.random.getrandbits(64)) + self.random.choice([b"", b"a", b"b", b"c", b"d"])
        return data

    def _end(self):
        """An operator ends sessions, or the leader those that are idle."""
        info = self.random.choice([*self.machine.listing(), None])
        if info is None or self.random.random() < 0.1:
            return end_named_envelope(self.random.choice(["", "a"]))
        if self.random.random() < 0.5:
            return end_session_envelope(info.number)
        last = dict(self.machine.last_entries())[info.id]
        return expire_sessions_envelope([LastEntry(info.id, last - self.random.randrange(2)), LastEntry(1, 1)])

    def _command(self):
        session = self._session()
        last, known = self.clients.get(session, (0, 0))
        sequence = max(0, last + self.random.choices([1, 0, -1, -5, 2], [80, 8, 5, 4, 3])[0])
        acknowledged = self.random.choices([known, sequence - 1, sequence + 1], [80, 19, 1])[0]
        self.commands += 1
        if self.commands % 40 < 3:  # again and again, because some clients are refused
            batch = instrument_batch(b"S%d" % (self.commands % 40))
        else:
            batch = random_batch(random.Random(self.commands), most=12)
        # Gateways stamp the least version that serves, and level 0 knows the first one only.
        payload = b"\x01" + batch[1:]
        if self.random.random() < 0.2:
            payload = self._damaged(payload, len(payload))
        command = SessionCommand(session, sequence, max(0, acknowledged), payload)
        command = self._as_gateways_send(command)
        return self._envelope(COMMAND, session, sequence, command.acknowledged) + command.payload

    def _as_gateways_send(self, command):
        """Some commands get a table of requests, and others a key, a deadline or both."""
        if self.level.library >= REQUEST_TABLES and self.random.random() < 0.3:
            return with_table(command, self._table())
        if self.level.library >= OWNED_KEYS and self.random.random() < 0.3:
            command = with_key(command, self._key())
        if self.level.library >= DEADLINES and self.random.random() < 0.3:
            command = with_deadline(command, self._deadline())
        return command

    def _table(self):
        """Its requests may have more or fewer parts than the command."""
        requests = range(self.random.randint(1, 4))
        sizes = [self.random.randint(0, 5) for _ in requests]
        deadlines = [self._deadline() for _ in requests]
        if self.random.random() < 0.3:
            return RequestTable(sizes, deadlines)
        keys = [self._key() for _ in requests]
        owners = [self.random.choice([NO_OWNER, 1, 2]) for _ in requests]
        return RequestTable(sizes, deadlines, [key.name for key in keys], [key.made_ns for key in keys], owners)

    def _deadline(self):
        return self.random.choice([self.stamp - 1, self.stamp, self.stamp + SECOND_NS, NO_DEADLINE])

    def _key(self):
        """There are few keys at a time, so that an account repeats its own and uses those of others."""
        number = self.commands // 10 + self.random.randrange(3)
        return IdempotencyKey(number.to_bytes(KEY_BYTES), self.stamp)

    def _session(self):
        return self.random.choice([*self.clients, *self.clients, *self.clients, 0, 999_999])

    def _envelope(self, kind, session=0, sequence=0, acknowledged=0):
        return ENVELOPE.pack(1, kind, 0, session, sequence, acknowledged)

    def _damaged(self, data, until=ENVELOPE.size):
        """A byte behind the version, before ``until``, is another one; or the end is missing."""
        if self.random.random() < 0.2:
            return data[: self.random.randrange(1, len(data))]
        damaged = bytearray(data)
        damaged[self.random.randrange(1, until)] = self.random.choice(BYTES)
        return bytes(damaged)


def answers_of(machine, entries):
    return [answer if isinstance(answer, bytes) else b"".join(answer) for answer in machine.apply(entries)]


def unframed(snapshot):
    """The sessions, and the exchange without the frames of its chunks, whose bounds mean nothing."""
    at = snapshot.index(b"MEXCHNGE") - _FRAME.size
    parts = [snapshot[:at]]
    while at < len(snapshot):
        _, size = _FRAME.unpack_from(snapshot, at)
        at += _FRAME.size + size
        parts.append(snapshot[at - size : at])
    return b"".join(parts)


def play(level):
    """All answers, and a line with the digests of the log and of the answers, state hashes and snapshots.

    A new machine plays the second half, from the snapshot of the first.
    """
    entries, answers, told, snapshot = Writer(level).write(), [], sha256(), b""
    for half in entries[: len(entries) // 2], entries[len(entries) // 2 :]:
        machine = machine_at(level)
        if snapshot:
            machine.restore(iter([snapshot]))
        answers += answers_of(machine, half)
        snapshot = b"".join(machine.snapshot())
        told.update(b"".join(answers[-len(half) :]) + machine.state_hash() + unframed(snapshot))
    log = sha256(b"".join(entry.data for entry in entries))
    return answers, f"{level} log {log.hexdigest()[:16]} told {told.hexdigest()[:16]}"


if __name__ == "__main__":
    for each in LEVELS:
        print(play(each)[1])
