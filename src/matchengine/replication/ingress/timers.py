"""Applies the commands of a machine's timers when they are due.

Rule of this file: the commands go through the log in an ordinary session, so replicas need not know about timers, and a
new leader needs nothing but the machine's state.
"""

from collections.abc import Callable, Mapping
from itertools import count
from typing import Final

from matchengine.errors import SessionRefusedError
from matchengine.replication.ingress.contracts import TimerNode
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.machines.timers import Alarm
from matchengine.replication.sessions import SESSION_OK, SessionCommand, SessionMachine, decode_answer

#: The name of the session, which a machine finds in ``entry.client``.
CLIENT_NAME: Final = "timers"
#: How often to call :meth:`Timers.poll`.
INTERVAL_S: Final = 0.02
#: If a timer still returns the same alarm after its command was applied, the command is repeated after this time.
REPEAT_NS: Final = 1_000_000_000


class Timers:
    """The ``timers`` of the machine inside ``machine``, on one node.

    ``now_ns`` is the clock that stamps entries, and ``draw_id`` gives ids for sessions.  ``on_fault(name, error)`` is
    called when a timer begins to fail.
    """

    def __init__(
        self,
        node: TimerNode,
        machine: SessionMachine,
        timers: Mapping[str, Callable[[], Alarm | None]],
        now_ns: Callable[[], int],
        draw_id: Callable[[], int],
        on_fault: Callable[[str, Exception], None],
    ) -> None:
        self._node = node
        self._requests = SessionRequests(node, machine)
        self._timers = timers
        self._context = machine.context
        self._now_ns = now_ns
        self._draw_id = draw_id
        self._on_fault = on_fault
        self._failing = set[str]()
        #: When each alarm is next due, and the applied index at which the timers were last asked for their alarms.
        self._due_ns: dict[Alarm, int] = {}
        self._applied = -1

    async def poll(self) -> None:
        """On the leader, apply the commands that are due.  After a MatchEngineError, a later poll tries again.

        Raises SessionRefusedError if the cluster has no room for a session.
        """
        if self._next_due() is None:
            return
        # Open a session only while commands are due.  A long-lived one would expire, or outlive this leadership.
        opened = await self._requests.open(CLIENT_NAME, self._draw_id)
        if opened.status is not SESSION_OK:
            raise SessionRefusedError("too many sessions are open (`matchengine session list`)")
        for sequence in count(1):
            if (alarm := self._next_due()) is None:
                break
            self._due_ns[alarm] = self._now_ns() + REPEAT_NS
            outcome = await self._node.propose_command(SessionCommand(opened.value, sequence, sequence - 1, alarm[1]))
            if decode_answer(outcome.result).status is not SESSION_OK:
                break
        await self._requests.close(opened.value)

    def _next_due(self) -> Alarm | None:
        node = self._node
        if not (node.is_leader and node.machine_is_readable):
            return None
        if self._applied != node.applied:
            self._applied = node.applied
            alarms = filter(None, map(self._ask, self._timers))
            self._due_ns = {alarm: self._due_ns.get(alarm, alarm[0]) for alarm in alarms}
        now_ns = self._now_ns()
        return min((alarm for alarm, due_ns in self._due_ns.items() if due_ns <= now_ns), default=None)

    def _ask(self, name: str) -> Alarm | None:
        try:
            alarm = self._context.run(self._timers[name])
        except Exception as error:  # noqa: BLE001 - as in a query, the state is unchanged and the node can continue
            if name not in self._failing:
                self._failing.add(name)
                self._on_fault(name, error)
            return None
        self._failing.discard(name)
        return alarm
