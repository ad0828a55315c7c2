"""The content of the next ``Ready``, and messages that wait for a write.

Rules of this file.  A message is sent when every write that it relies on is durable, which may be at once.  If entries
are replaced before that, their acknowledgement is never sent.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.raft.proposals import RefusalReason
from matchengine.replication.raft.ready import Accepted, Finished, ReadReady, ReceiveSnapshot, Refused, Respond, Send
from matchengine.replication.raft.types import Index, Server, SnapshotMeta

#: How many messages may wait for one write; far more than a leader has in flight.
_MAX_HELD: Final = 1024


class _Held(msgspec.Struct, frozen=True, gc=False):
    """``upto``: the message acknowledges the log up to this index; 0: it acknowledges no entries."""

    message: Send | Respond
    upto: Index = 0


_ByWrite: TypeAlias = dict[int, list[_Held]]


class Outbox:
    """Collects until :meth:`Raft.ready` empties it."""

    __slots__ = (
        "_held",
        "accepted",
        "done",
        "notices",
        "reads",
        "receive",
        "refused",
        "requests",
        "responses",
        "restore",
        "wants_snapshot",
    )

    def __init__(self) -> None:
        #: Messages that wait, by the number of the write that they need.
        self._held: _ByWrite = {}
        #: From here on the fields are those of ``Ready``.
        self.requests: list[Send] = []
        self.responses: list[Respond] = []
        self.accepted: list[Accepted] = []
        self.refused: list[Refused] = []
        self.done: list[Finished] = []
        self.reads: list[ReadReady] = []
        self.receive: ReceiveSnapshot | None = None
        self.restore: SnapshotMeta | None = None
        self.wants_snapshot = False
        self.notices: list[str] = []

    def clear(self) -> None:
        """The driver has taken everything that was ready; held messages stay."""
        # The lists are kept, because making new ones after every ``Ready`` takes longer.
        self.requests.clear()
        self.responses.clear()
        self.accepted.clear()
        self.refused.clear()
        self.done.clear()
        self.reads.clear()
        self.receive = self.restore = None
        self.wants_snapshot = False
        self.notices.clear()

    @property
    def is_empty(self) -> bool:
        """Whether nothing is ready."""
        return not (
            self.requests
            or self.responses
            or self.accepted
            or self.refused
            or self.done
            or self.reads
            or self.receive
            or self.restore
            or self.wants_snapshot
            or self.notices
        )

    # --- messages --------------------------------------------------------------------------

    def send(self, to: Server, request: Request, after_write: int = 0) -> None:
        """Send ``request`` once the write with this number is durable (0: at once)."""
        message = Send(to, request)
        if after_write:
            self._held.setdefault(after_write, []).append(_Held(message))
        else:
            self.requests.append(message)

    def respond(self, token: int, response: Response, after_write: int = 0, upto: Index = 0) -> None:
        """Answer a call once the write with this number is durable (0: at once)."""
        message = Respond(token, response)
        if not after_write:
            self.responses.append(message)
            return
        held = self._held.setdefault(after_write, [])
        if len(held) < _MAX_HELD:
            held.append(_Held(message, upto))
        else:
            # The disk hangs.  Callers have given up long ago, but each of them asks again.
            self.fail(token, f"{len(held)} answers wait for the disk here")

    def fail(self, token: int, error: str) -> None:
        """Fail a call."""
        # At once, also while other answers wait for the disk: a failure claims nothing.
        self.responses.append(Respond(token, None, error))

    def release(self, number: int) -> None:
        """Writes up to ``number`` are durable."""
        # Writes finish in their order, so one completion stands for all earlier ones.
        for due in [n for n in self._held if n <= number]:
            for held in self._held.pop(due):
                self._emit(held.message)

    def _emit(self, message: Send | Respond) -> None:
        if isinstance(message, Send):
            self.requests.append(message)
        else:
            self.responses.append(message)

    def revoke(self, index: Index) -> None:
        """The log was truncated at ``index``: fail the calls whose acknowledgement of such entries still waits."""
        for number, held in list(self._held.items()):
            # The caller gets an error instead of a success: its entries may still be committed through another leader.
            lost = [h.message for h in held if h.upto >= index and isinstance(h.message, Respond)]
            if lost:
                self._held[number] = [h for h in held if h.upto < index]
                for message in lost:
                    self.fail(message.token, "entries were replaced by a newer leader's")

    # --- proposals -------------------------------------------------------------------------

    def refuse(self, key: int, reason: RefusalReason, detail: str = "") -> None:
        """The proposal ``key`` was refused or abandoned."""
        self.refused.append(Refused(key, reason, detail))
