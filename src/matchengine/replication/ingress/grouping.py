"""Decides when the small commands that wait go to the backend, as one group.

A round of appends, syncs and answers costs the same for one command as for many.  While there are few clients, commands
go at the end of the turn in which they came, unless two groups are in flight.  The backend would not have begun with
them earlier.  A crowd of clients has one group in flight.  When it is done, the next one waits a moment for the clients
that have just been answered.  Otherwise a few late ones would take a round for themselves, and all others would wait
for it.  Clients that send at their own pace do not come back so soon, and after a few such waits the node seldom waits.

Rules of this file.  Commands wait only for the end of the turn, of a group or of that moment.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Protocol

import msgspec


class Scheduler(Protocol):
    """Calls actions later, on the same thread, as an event loop does."""

    def soon(self, action: Callable[[], None]) -> None:
        """Call ``action`` when the node has read what has arrived by now."""
        ...

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Call ``action`` after ``delay_s``."""
        ...

    def worked_s(self) -> float:
        """The processor time that the thread has used."""
        ...

    def is_urgent(self) -> bool:
        """Whether a client goes before others, which send nothing meanwhile and must not be awaited."""
        ...

    def begin_group(self) -> None:
        """The next work of the thread is for the clients of a group together."""
        ...


class GroupingLimits(msgspec.Struct, frozen=True):
    """So many ``groups`` may be in flight while fewer clients than a ``crowd`` have commands without an outcome.

    A crowd is awaited for ``pause_s``.  If the node has worked for ``busy_s`` per pause, it is still sending answers
    and reading commands, and another pause follows, up to so many ``pauses``.

    A wait has failed if less than a quarter of the answered clients have sent again.  After so many ``failures`` in a
    row, the next ``unawaited`` groups do not wait.
    """

    groups: int = 2
    crowd: int = 6
    pause_s: float = 0.002
    busy_s: float = 0.0009
    pauses: int = 5
    failures: int = 3
    unawaited: int = 15


class Grouping:
    """Calls ``send()`` when the waiting commands are due; that has to :meth:`begin` a group."""

    def __init__(self, send: Callable[[], None], scheduler: Scheduler, limits: GroupingLimits) -> None:
        self._send = send
        self._scheduler = scheduler
        self._limits = limits
        self._waiting: set[Hashable] = set()
        #: The groups in flight, and the sum of their clients.
        self._groups = 0
        self._clients = 0
        #: How many clients the next group waits for; 0 if it waits for none.
        self._expected = 0
        #: The answered clients among them, the waits that have failed in a row, and the last group that does not wait.
        self._awaited: set[Hashable] = set()
        self._failures = 0
        self._last_unawaited = 0
        #: Counts the groups, so that a timer does not end the wait of a later one.
        self._begun = 0
        self._is_turn_ending = False

    @property
    def is_open(self) -> bool:
        """Whether the commands that wait may go."""
        waiting, limits = len(self._waiting), self._limits
        most = limits.groups if self._clients + waiting < limits.crowd else 1
        return self._groups < most and (waiting >= self._expected or self._scheduler.is_urgent())

    def add(self, client: Hashable) -> None:
        """A command of ``client`` has begun to wait."""
        self._waiting.add(client)
        # Not at once: the first two commands of a turn would be two groups, and all others would wait for them.
        if not self._is_turn_ending and self.is_open:
            self._is_turn_ending = True
            self._scheduler.soon(self._end_turn)

    def _end_turn(self) -> None:
        self._is_turn_ending = False
        self._send_if_due()

    def _send_if_due(self) -> None:
        if self._waiting and self.is_open:
            self._send()

    def begin(self) -> set[Hashable]:
        """The commands that wait are sent, due or not; returns their clients."""
        clients, self._waiting = self._waiting, set()
        self._groups += 1
        self._clients += len(clients)
        self._expected = 0
        self._begun += 1
        if self._awaited:
            self._judge_wait(clients)
        self._scheduler.begin_group()
        return clients

    def _judge_wait(self, clients: set[Hashable]) -> None:
        awaited, self._awaited = self._awaited, set()
        self._failures = self._failures + 1 if 4 * len(awaited & clients) < len(awaited) else 0
        if self._failures >= self._limits.failures:
            self._last_unawaited = self._begun + self._limits.unawaited

    def end(self, clients: set[Hashable], answer: Callable[[], None]) -> None:
        """The group of these clients is done; ``answer()`` tells them, and they may add commands meanwhile."""
        self._groups -= 1
        self._clients -= len(clients)
        crowd = len(clients | self._waiting)
        if crowd >= self._limits.crowd and not self._groups and self._begun >= self._last_unawaited:
            self._expected, self._awaited = crowd, clients
        answer()
        self._send_if_due()
        # Only now, because the answers may have taken as long as a pause.
        if self._expected:
            self._pause(1, self._scheduler.worked_s())

    def _pause(self, number: int, before_s: float) -> None:
        """Wait for the crowd; ``before_s`` is the processor time before the first pause."""
        begun, limits = self._begun, self._limits

        def look() -> None:
            if begun != self._begun:
                return
            if number < limits.pauses and self._scheduler.worked_s() - before_s >= number * limits.busy_s:
                self._pause(number + 1, before_s)
            else:
                self._expected = 0
                self._send_if_due()

        self._scheduler.later(limits.pause_s, look)
