"""How a follower installs a snapshot (section 7).

    step                                                          by
    1. the call is accepted, and its bytes are received           receive, then Ready.receive
    2. the bytes are durable; all checks are repeated             received
    3. the log is reset to begin after the snapshot              _install, then Ready.write
    4. the state machine is restored                              Ready.restore, then settle
    5. the call is answered                                       settle

Rules of this file.  One snapshot at a time.  A snapshot never takes the state machine back, and never leaves a log that
contradicts it.
"""

from __future__ import annotations

import msgspec

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.follower import advance_commit
from matchengine.replication.raft.membership_rules import check_members
from matchengine.replication.raft.messages import InstallSnapshot, InstallSnapshotResponse, Received
from matchengine.replication.raft.ready import ReceiveSnapshot
from matchengine.replication.raft.terms import follow_sender


class _Running(msgspec.Struct, frozen=True, gc=False):
    """``write`` is the number of the write that resets the log; 0 while the bytes are being received."""

    token: int
    request: InstallSnapshot
    write: int = 0


class Installer:
    """The snapshot that is being received or restored, if any."""

    __slots__ = ("_core", "_running", "_written")

    def __init__(self, core: Core) -> None:
        self._core = core
        self._running: _Running | None = None
        #: Whether the log has been reset on disk.  That and the restore go on at the same time and may end in any
        #: order.
        self._written = False

    def receive(self, received: Received, request: InstallSnapshot) -> None:
        """Answer an InstallSnapshot call at once, or have its bytes received first."""
        if follow_sender(self._core, received, request):
            self._core.hear()
            self._consider(received.token, request)

    def _consider(self, token: int, request: InstallSnapshot) -> None:
        core, snapshot = self._core, request.snapshot
        try:
            _check(request)
        except ValueError as error:
            core.contradict(token, f"snapshot {snapshot.index}: {error}")
            return
        if snapshot.index <= core.log.commit:
            # Restoring it would take the state machine back, and with it answers that clients have already seen.
            self._answer_stale(token, request)
        elif not self._gives_way(request):
            core.outbox.fail(token, "another snapshot is being installed")
        else:
            self._running = _Running(token, request)
            core.outbox.receive = ReceiveSnapshot(token, snapshot)

    def _gives_way(self, request: InstallSnapshot) -> bool:
        """Whether the running snapshot, if any, is given up for ``request``."""
        running = self._running
        if running is None:
            return True
        # That of a deposed leader is, because its bytes may never arrive in full.  But once the log is being reset, the
        # restore will end by itself, and the new leader tries again.
        if running.write or running.request.term >= request.term:
            return False
        self._core.outbox.fail(running.token, "the leader of a later term sends a snapshot")
        return True

    def received(self, token: int, error: str) -> None:
        """The bytes are durable, or (``error``) could not be received."""
        running, core = self._running, self._core
        # It may have been given up for the snapshot of a later leader.
        if running is None or running.token != token or running.write:
            return
        self._running = None
        request = running.request
        # Receiving may have taken minutes.  Meanwhile the term may have changed, and appends may have brought the log
        # beyond the snapshot, so everything is compared again.
        if error:
            core.outbox.fail(token, error)
        elif request.term < core.term:
            self._answer(token, success=False)
        elif request.snapshot.index <= core.log.commit:
            self._answer_stale(token, request)
        else:
            # The leader was busy sending: the election timer must not fire on the first tick after that.
            core.hear()
            self._install(token, request)

    def _install(self, token: int, request: InstallSnapshot) -> None:
        """Keep a log that holds the snapshot's last entry, and replace any other."""
        core, snapshot = self._core, request.snapshot
        # Then the entries up to there are the leader's (log matching), and those behind may be needed for a majority.
        if core.log.matches(snapshot.index, snapshot.term):
            advance_commit(core, snapshot.index)
            core.respond(token, InstallSnapshotResponse(core.term, True), snapshot.index)
            return
        # Nothing proves that any part of this log belongs to the leader's history.
        core.reset_log(snapshot)
        # The reset of the log is in the write that is being gathered.
        self._running = _Running(token, request, core.writes.current)
        self._written = False

    def written(self, number: int) -> None:
        """Writes up to ``number`` are durable."""
        if self._running is not None and 0 < self._running.write <= number:
            self._written = True
            self.settle()

    def settle(self) -> None:
        """Answer once the log is reset and the state machine restored."""
        running = self._running
        if running is not None and self._written and not self._core.log.restoring:
            self._running = None
            self._written = False
            # The term may have advanced since.  A deposed leader will step down on seeing it, which is correct.
            self._answer(running.token, success=True)

    def _answer_stale(self, token: int, request: InstallSnapshot) -> None:
        """Answer a snapshot that ends at or before our commit index: success, unless the log has another term there."""
        snapshot = request.snapshot
        # An entry that is compacted away was committed, so the leader has it too, unless its term shows that it cannot.
        # Refusing would make the leader send the same snapshot for ever.
        self._answer(token, success=self._core.log.may_hold(snapshot.index, snapshot.term))

    def _answer(self, token: int, *, success: bool) -> None:
        self._core.respond(token, InstallSnapshotResponse(self._core.term, success))


def _check(request: InstallSnapshot) -> None:
    """Raise ValueError for a request that no correct leader sends."""
    snapshot = request.snapshot
    if not 1 <= snapshot.term <= request.term:
        raise ValueError(f"its term {snapshot.term} is not from 1 to the leader's term {request.term}")
    if snapshot.configuration_index > snapshot.index:
        raise ValueError(f"its configuration is of a later index, {snapshot.configuration_index}")
    check_members(snapshot.configuration)
