"""Applies the commands of a machine's timers when they are due.

Rule of this file: the commands go through the log in an ordinary session, so replicas need not know about timers, and a
new leader needs nothing but the machine's state.
"""

from collections.abc import Callable
from itertools import count
from typing import Final

from matchengine.errors import SessionRefusedError
from matchengine.replication.ingress.contracts import TimerNode
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.machines.timers import Alarm, Alarms
from matchengine.replication.sessions import SESSION_OK, SessionCommand, SessionMachine, decode_answer

#: The name of the session, which a machine finds in ``entry.client``.
CLIENT_NAME: Final = "timers"
#: How often to call :meth:`Timers.poll`.
INTERVAL_S: Final = 0.02


class Timers:
    """Sends the commands of the ``alarms`` of the machine inside ``machine``, on one node.

    ``now_ns`` is the clock that stamps entries, and ``draw_id`` gives ids for sessions.
    """

    def __init__(
        self,
        node: TimerNode,
        machine: SessionMachine,
        alarms: Alarms,
        now_ns: Callable[[], int],
        draw_id: Callable[[], int],
    ) -> None:
        self._node = node
        self._requests = SessionRequests(node, machine)
        self._alarms = alarms
        self._now_ns = now_ns
        self._draw_id = draw_id
        #: The applied index at which the timers were last asked for their alarms.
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
            self._alarms.note_sent(alarm, self._now_ns())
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
            self._alarms.refresh()
        return self._alarms.due_at(self._now_ns())
