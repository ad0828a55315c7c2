"""The content of the next ``Ready``, and messages that wait for a write.

Rules of this file.  A message is held back until every write that it relies on is durable.  If entries are truncated in
the meantime, their acknowledgement is never sent.
"""

from typing import Final

import msgspec

from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.raft.proposals import RefusalReason
from matchengine.replication.raft.ready import Accepted, Finished, ReadReady, ReceiveSnapshot, Refused, Respond, Send
from matchengine.replication.raft.types import Index, Server, SnapshotMeta

#: How many responses may wait for one write; far more than the requests that a leader has in flight to one follower.
_MAX_HELD: Final = 1024


class _Held(msgspec.Struct, frozen=True, gc=False):
    """A message that waits for a write.  It acknowledges the log up to ``upto``, or no entries if that is 0."""

    message: Send | Respond
    upto: Index = 0


type _ByWrite = dict[int, list[_Held]]


class Outbox:
    """Accumulates the core's output until :meth:`Raft.ready` takes it."""

    __slots__ = (
        "_held",
        "accepted",
        "contradiction",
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
        #: Held messages, keyed by the number of the write that they wait for.
        self._held: _ByWrite = {}
        #: The remaining fields mirror the fields of ``Ready``.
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
        self.contradiction = ""

    def clear(self) -> None:
        """The driver has taken everything that was ready; held messages stay."""
        # Reusing the lists is faster than allocating new ones after every ``Ready``.
        self.requests.clear()
        self.responses.clear()
        self.accepted.clear()
        self.refused.clear()
        self.done.clear()
        self.reads.clear()
        self.receive = self.restore = None
        self.wants_snapshot = False
        self.notices.clear()
        self.contradiction = ""

    @property
    def is_empty(self) -> bool:
        """Whether there is no output for the driver; held messages do not count."""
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
            # The disk has stalled.  Callers time out and retry, so the held responses would grow without bound.
            self.fail(token, f"{len(held)} answers wait for the disk here")

    def fail(self, token: int, error: str) -> None:
        """Fail a call."""
        # Sent at once, even while other responses wait for the disk: a failure promises nothing about durable state.
        self.responses.append(Respond(token, None, error))

    def release(self, number: int) -> None:
        """Release the messages that waited for writes up to ``number``, which are now durable."""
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
        """Fail the calls whose held response acknowledges entries at ``index`` or later, which were truncated."""
        for number, held in list(self._held.items()):
            # Success would acknowledge entries that are gone from this log.  The caller gets an error, which leaves the
            # outcome open: another leader may still commit the entries.
            lost = [h.message for h in held if h.upto >= index and isinstance(h.message, Respond)]
            if lost:
                self._held[number] = [h for h in held if h.upto < index]
                for message in lost:
                    self.fail(message.token, "entries were replaced by a newer leader's")

    # --- proposals -------------------------------------------------------------------------

    def refuse(self, key: int, reason: RefusalReason, detail: str = "") -> None:
        """The proposal ``key`` was refused or abandoned."""
        self.refused.append(Refused(key, reason, detail))
