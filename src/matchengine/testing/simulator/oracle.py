"""The reference for all nodes: one machine that executes every command once and never restarts."""

import zlib
from collections.abc import Iterable
from itertools import accumulate, pairwise
from struct import Struct
from typing import Final, NamedTuple

import lz4.block
import msgspec

from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.machines.machine import REFUSAL, Machine
from matchengine.replication.machines.ordering import result_json
from matchengine.replication.raft.types import Entry, Index
from matchengine.replication.sessions import SessionMachine
from matchengine.testing.simulator.context import Context

#: An entry's kind, session, sequence or number of commands, and acknowledgement; then the session, the acknowledgement
#: and the size of a grouped command.
_ENVELOPE: Final = Struct("<xBxxQQQ")
_ROW: Final = Struct("<Q8xQI")
_COMMAND: Final = 2
_COMMANDS: Final = 9
_COMPRESSED_COMMAND: Final = 10
_FIRST_FLAG: Final = 1 << 61
#: Of an answer: its header, the status that says that the entry was executed, and the size of a command's answer.
_ANSWER_BYTES: Final = 12
_OK: Final = 1
_SIZE: Final = Struct("<Q")


class Oracle:
    """Executes each committed entry once and in order, and keeps every answer."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._machine = self._new_machine()
        context.program.capture()  # as on a real node, after the machine's constructor has run
        self._answers: dict[Index, tuple[Entry, bytes]] = {}
        self._digests: dict[Index, int] = {}
        self._reads: dict[Index, tuple[object, ...]] = {}
        self._last: Index = 0

    @property
    def user(self) -> StateMachine:
        """The workload's machine, which has executed everything once."""
        return self._machine.inner

    def logged(self, command: bytes) -> bytes:
        """What the log has for a client's command: itself, or a refusal if the machine cannot read it."""
        codec = self._machine.codec
        return command if codec is None or self._context.program.run(codec.refusal_of, command) is None else REFUSAL

    @property
    def last_index(self) -> Index:
        """The index of the newest entry."""
        return self._last

    @property
    def time(self) -> int:
        """The greatest stamp of any entry."""
        return self._machine.time

    def execute(self, entry: Entry) -> None:
        """Execute ``entry``, which a node has applied, unless that was done before."""
        if entry.index <= self._last:
            return
        (answer,) = self._machine.apply((entry,))
        self._last = entry.index
        self._answers[entry.index] = (entry, answer)
        workload, inner = self._context.workload, self._machine.inner
        self._reads[entry.index] = tuple(self._context.read(inner, query) for query in range(workload.queries))

    def digest(self, index: Index) -> int | None:
        """The right state at ``index``; None if no node has applied that entry."""
        at = self._command_at(index)
        if at and at not in self._digests:
            machine = self._machine_at(at)
            self._digests[at] = digest(machine, machine.inner)
        return self._digests.get(at)

    def read(self, index: Index, query: int) -> object:
        """The right answer to a query at ``index``."""
        at = self._command_at(index)
        return self._reads[at][query] if at else self._context.read(self._context.workload.machine(), query)

    def executed(self, index: Index) -> tuple[Entry, bytes] | None:
        """The command at ``index`` and its answer."""
        return self._answers.get(index)

    def command(self, index: Index, place: int) -> tuple[bytes, bytes] | None:
        """The client's command at this place of the entry at ``index``, and its answer."""
        if index not in self._answers:
            return None
        entry, answer = self._answers[index]
        commands = commands_in(entry.data)
        return (commands[place].data, answers_in(answer, len(commands))[place]) if place < len(commands) else None

    def _new_machine(self) -> SessionMachine:
        context = self._context
        machine = SessionMachine(context.workload.machine(), context.session_limits, context=context.program)
        context.set_first_levels(machine, machine.inner)
        return machine

    def _machine_at(self, command: Index) -> SessionMachine:
        """A machine that has executed everything up to ``command``: of the past only restored nodes are asked."""
        if command == self._last:
            return self._machine
        machine = self._new_machine()
        machine.apply([entry for index, (entry, _) in self._answers.items() if index <= command])
        return machine

    def _command_at(self, index: Index) -> Index:
        """The newest command up to ``index``."""
        while index > 0 and index not in self._answers:
            index -= 1
        return index


class Sent(NamedTuple):
    """A command as its client has sent it; ``flagged`` is its acknowledgement together with its flags."""

    session: int
    flagged: int
    data: bytes

    @property
    def acknowledged(self) -> int:
        """The last answer that its client has."""
        return self.flagged % _FIRST_FLAG

    @property
    def has_requests(self) -> bool:
        """Whether ``data`` begins with a key, a deadline or a table of requests."""
        return self.flagged >= _FIRST_FLAG


def commands_in(data: bytes) -> list[Sent]:
    """The clients' commands in an entry, read without the product's code, which is what is tested."""
    if len(data) < _ENVELOPE.size:
        return []
    kind, session, count, acknowledged = _ENVELOPE.unpack_from(data)
    if kind == _COMMAND:
        return [Sent(session, acknowledged, data[_ENVELOPE.size :])]
    if kind == _COMPRESSED_COMMAND:
        return [Sent(session, acknowledged, lz4.block.decompress(data[_ENVELOPE.size :]))]
    if kind != _COMMANDS:
        return []
    end = _ENVELOPE.size + count * _ROW.size
    rows = list(_ROW.iter_unpack(data[_ENVELOPE.size : end]))
    parts = _cut(data[end:], [size for _, _, size in rows])
    return [Sent(session, acknowledged, part) for (session, acknowledged, _), part in zip(rows, parts, strict=True)]


def answers_in(answer: bytes, count: int) -> list[bytes]:
    """The answers to this number of commands in an entry, also read without the product's code."""
    if count == 1 or answer[1] != _OK:
        return [answer] * count
    end = _ANSWER_BYTES + count * _SIZE.size
    return _cut(answer[end:], [size for (size,) in _SIZE.iter_unpack(answer[_ANSWER_BYTES:end])])


def _cut(data: bytes, sizes: Iterable[int]) -> list[bytes]:
    ends = list(accumulate(sizes))
    return [data[start:end] for start, end in pairwise((0, *ends))]


def digest(sessions: SessionMachine, user: StateMachine) -> int:
    """The full state of the workload's machine ``user`` and of the sessions around it, as a number."""
    # A snapshot has the members of a set in any order.
    has_fields = type(user).snapshot is Machine.snapshot
    state = iter([result_json(user)]) if has_fields else sessions.context.snapshot(user.snapshot)
    # What a snapshot leaves out, it leaves out of both sides of a comparison, and few answers tell why a session ended.
    return zlib.crc32(msgspec.msgpack.encode(sessions.endings()), zlib.crc32(b"".join(sessions.snapshot_around(state))))
