"""Rules of sessions: those in use last, idle ones end, and the bytes of their answers are counted correctly."""

from collections import Counter, defaultdict, deque
from typing import Final

from matchengine.errors import MatchEngineError, SessionExpiredError, SessionRolledBackError
from matchengine.replication.contracts.scheduler import MAX_WAIT_S
from matchengine.replication.ingress import timers
from matchengine.replication.machines.machine import REFUSAL
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionCommand, decode_answer
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.gateway_requests import KEYED_SESSIONS
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.oracle import Oracle, Sent, answers_in, commands_in
from matchengine.testing.simulator.simulated_process import LATE_TURN_US, SimulatedProcess
from matchengine.testing.simulator.timeline import SECOND
from matchengine.util.answers import whole

#: Once in this many indexes, and after every restore, what the sessions hold is counted.
_COUNTED: Final = 8
#: Faults after which neither stamps nor a leader's own clock say how much time has passed.
_CLOCKS: Final = ("clock-jump", "drift")
#: The wait for the entry in flight, and for the end of a turn.
_MAX_WAIT_US: Final = round(MAX_WAIT_S * SECOND) + max(LATE_TURN_US)


class LivingSessions(Checker):
    """A session that its client has used lately does not expire, and none is rolled back."""

    name = "living sessions"

    def over(self, client: SimulatedClient, error: MatchEngineError) -> None:
        """See :class:`Checker`."""
        context = self.context
        if isinstance(error, SessionRolledBackError):
            self.broken(f"a session of {client.id} was rolled back, although no membership was forced")
        if type(error) is not SessionExpiredError or any(context.counts[kind] for kind in _CLOCKS):
            return
        silent_us = context.timeline.now - client.used_at
        if silent_us <= context.session_idle_us:
            self.broken(
                f"a session of {client.id} has expired {silent_us / 1e6:.3f} s after it was used, "
                f"not {context.session_idle_us / 1e6:.0f} s"
            )


class HeldAnswers(Checker):
    """A node counts the bytes of answers that its sessions hold as they are, and frees what clients acknowledge."""

    name = "held answers"

    def applied(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        del answer
        for command in commands_in(entry.data):
            session = process.sessions._table.sessions.get(command.session)
            if session is not None and session.acknowledged < min(command.acknowledged, session.last):
                self.broken(
                    f"{process.id} holds answer {command.acknowledged}, which was acknowledged at {entry.index}"
                )
        if not entry.index % _COUNTED:
            self._count(process)

    def restored(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        self._count(process)

    def _count(self, process: SimulatedProcess) -> None:
        table = process.sessions._table
        total = 0
        for number, session in table.sessions.items():
            held = sum(len(whole(answer)) for answer in session.answers.values())
            if session.answer_bytes != held:
                self.broken(
                    f"{process.id} counts {session.answer_bytes} bytes for session {number}, which holds {held}"
                )
            total += held
        if table.answer_bytes != total:
            self.broken(f"{process.id} counts {table.answer_bytes} bytes of answers, and its sessions hold {total}")


class OrderOfCommands(Checker):
    """A node proposes the commands of one session in the order in which they came, each of them once."""

    name = "order of commands"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: The commands that each process has not proposed yet.
        self._asked: dict[SimulatedProcess, list[Sent]] = {}

    def asked(self, process: SimulatedProcess, command: SessionCommand) -> None:
        """See :class:`Checker`."""
        sent = Sent(command.session_id, command.acknowledged, command.payload)
        self._asked.setdefault(process, []).append(sent)

    def proposed(self, process: SimulatedProcess, data: bytes) -> None:
        """See :class:`Checker`."""
        asked = self._asked[process]
        for command in commands_in(data):
            if command != next((each for each in asked if each.session == command.session), None):
                self.broken(f"{process.id} proposes a command of session {command.session} out of turn")
            asked.remove(command)


class ShortWaits(Checker):
    """A command waits for company for a few milliseconds at most, however long the entry before it takes."""

    name = "short waits"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: When each process got the commands that it has not proposed yet, by their sessions.
        self._asked_at: defaultdict[tuple[SimulatedProcess, int], deque[int]] = defaultdict(deque)

    def asked(self, process: SimulatedProcess, command: SessionCommand) -> None:
        """See :class:`Checker`."""
        self._asked_at[process, command.session_id].append(self.context.timeline.now)

    def proposed(self, process: SimulatedProcess, data: bytes) -> None:
        """See :class:`Checker`; no timer runs in a paused process, so the wait counts from the end of a pause."""
        for command in commands_in(data):
            since = max(self._asked_at[process, command.session].popleft(), process.host.resumed_at)
            waited_us = self.context.timeline.now - since
            if waited_us > _MAX_WAIT_US:
                self.broken(f"{process.id} proposes a command of session {command.session} after {waited_us} us")


class OwnAnswers(Checker):
    """The commands of an entry are executed in their order, and each gets the machine's answer to it.

    Commands with keys or tables may be executed in part or not at all, and have rules of their own.
    """

    name = "own answers"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: What the machine of each process has answered since the last entry that was applied.
        self._executed: dict[SimulatedProcess, list[tuple[bytes, bytes]]] = {}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        if not entry.client.startswith(KEYED_SESSIONS):
            self._executed.setdefault(process, []).append((entry.data, answer))

    def restored(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; an entry that was executed in part is abandoned."""
        self._executed.pop(process, None)

    def applied(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        commands = commands_in(entry.data)
        answers = map(decode_answer, answers_in(answer, len(commands)))
        here = [
            (command.data, own.payload)
            for place, (command, own) in enumerate(zip(commands, answers, strict=True))
            if (own.value, own.place) == (entry.index, place)  # otherwise it was refused, or executed before
            and not command.has_requests
        ]
        if here != self._executed.pop(process, []):
            self.broken(f"{process.id} answers the commands of entry {entry.index} otherwise than it has executed them")


class RefusedCommands(Checker):
    """A command that was refused for overload is never executed, neither before the refusal nor after it."""

    name = "refused commands"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._issued = Counter[bytes]()
        self._refused = Counter[bytes]()
        self._executions = Executions()

    def issued(self, _client: SimulatedClient, command: bytes) -> None:
        """See :class:`Checker`."""
        self._issued[command] += 1

    def turned_away(self, client: SimulatedClient, ticket: Ticket) -> None:
        """See :class:`Checker`."""
        self._refused[ticket.command] += 1
        if self._is_executed_too_often(ticket.command):
            self.broken(f"{client.id} is told that its command {ticket.number} is refused, but it was executed")

    def executed(self, process: SimulatedProcess, entry: Entry, _answer: bytes) -> None:
        """See :class:`Checker`; a timer may send the same command as a client."""
        if entry.client == timers.CLIENT_NAME or entry.data == REFUSAL:
            return
        if self._executions.add(process, entry) and self._is_executed_too_often(entry.data):
            self.broken(f"{process.id} executes a refused command at {entry.index}")

    def _is_executed_too_often(self, command: bytes) -> bool:
        refused = self._refused[command]
        return refused > 0 and self._executions.count(command) > self._issued[command] - refused


def idle_longer_than(process: SimulatedProcess, duration_us: int) -> list[int]:
    """Sessions whose last entry is older than that by the wall clock of the node."""
    oldest_ns = process.host.now_ns() - 1000 * duration_us
    return [number for number, session in process.sessions._table.sessions.items() if session.last_active < oldest_ns]
