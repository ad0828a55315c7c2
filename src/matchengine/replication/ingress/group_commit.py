"""Group commit: small commands that arrive while a group is in flight go to the backend together, as the next group.

A round of appends, syncs and answers costs the same for one command as for many.

Rules of this file.  A command waits only for the end of the event loop's turn, or for the group in flight.  Commands
are proposed in the order in which they came.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, TypeAlias

from matchengine.replication.contracts.backend import Done, Failure, Outcome

#: Calls an action when the node has read what has arrived by now, as ``call_soon`` of an event loop does.
Soon: TypeAlias = Callable[[Callable[[], None]], object]
#: See :meth:`matchengine.replication.contracts.backend.LocalReplica.propose`.
ProposeEntry: TypeAlias = Callable[[bytes, Done, bytes], None]

#: A command of so many bytes costs more than a round, and waits for no others.
LARGE_BYTES: Final = 4 * 1024
#: So many entries fill an append.
_MAX_WAITING: Final = 64


class GroupCommit:
    """Calls ``send()`` when a group is due; that has to :meth:`begin` one if commands wait."""

    def __init__(self, send: Callable[[], None], soon: Soon) -> None:
        self._send = send
        self._soon = soon
        #: Proposals without an outcome.  Those of a full group do not wait for the ones before them.
        self.in_flight = 0
        self._is_turn_ending = False

    def request(self) -> None:
        """A command has begun to wait."""
        # Not at once: the first command of a turn would be a group, and all others would wait for it.
        if not self._is_turn_ending and not self.in_flight:
            self._is_turn_ending = True
            self._soon(self._end_turn)

    def _end_turn(self) -> None:
        self._is_turn_ending = False
        self._send_if_due()

    def _send_if_due(self) -> None:
        if not self.in_flight:
            self._send()

    def begin(self, proposals: int) -> None:
        """A group of so many proposals is sent, due or not."""
        self.in_flight += proposals

    def end(self, done: Done, outcome: Outcome | Failure) -> None:
        """A proposal has its outcome, which ``done`` gets."""
        self.in_flight -= 1
        # The answers come first, so that commands which are sent on an answer join the next group.
        done(outcome)
        self._send_if_due()


class GroupedProposals:
    """Group commit for commands without a session, each of which is an entry of its own."""

    def __init__(self, propose: ProposeEntry, soon: Soon) -> None:
        self._propose = propose
        self._group_commit = GroupCommit(self.send_waiting, soon)
        self._waiting: list[tuple[bytes, Done, bytes]] = []

    def propose(self, data: bytes, done: Done, extensions: bytes) -> None:
        """Replicate one command; ``done`` gets the outcome."""
        if len(data) + len(extensions) >= LARGE_BYTES:
            self.send_waiting()
            self._propose(data, done, extensions)
            return
        self._waiting.append((data, done, extensions))
        self._group_commit.request()
        if len(self._waiting) >= _MAX_WAITING:
            self.send_waiting()

    def send_waiting(self) -> None:
        """Propose the commands that wait, so that an entry that is proposed next does not overtake them."""
        waiting, self._waiting = self._waiting, []
        self._group_commit.begin(len(waiting))
        for data, done, extensions in waiting:
            self._propose(data, partial(self._group_commit.end, done), extensions)
