"""How a follower installs a snapshot (section 7).

    step                                                          by
    1. the call is accepted, and its bytes are received           receive, then Ready.receive
    2. the bytes are durable; term and index are checked again    received
    3. the log is reset to begin after the snapshot               _install, then Ready.write
    4. the state machine is restored                              Ready.restore, then settle
    5. the call is answered                                       settle

Steps 3 and 4 are skipped if the log already contains the snapshot's last entry.

Rules of this file.  Only one snapshot is installed at a time.  A snapshot never rolls the state machine back, and no
log that conflicts with an installed snapshot is kept.
"""

import msgspec

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.follower import advance_commit
from matchengine.replication.raft.membership_rules import check_members
from matchengine.replication.raft.messages import InstallSnapshot, InstallSnapshotResponse, Received
from matchengine.replication.raft.ready import ReceiveSnapshot
from matchengine.replication.raft.terms import follow_sender


class _Running(msgspec.Struct, frozen=True, gc=False):
    """An installation in progress.  ``write`` is the number of the write that resets the log; 0 while bytes arrive."""

    token: int
    request: InstallSnapshot
    write: int = 0


class Installer:
    """The snapshot that is being received or restored, if any."""

    __slots__ = ("_core", "_running", "_written")

    def __init__(self, core: Core) -> None:
        self._core = core
        self._running: _Running | None = None
        #: Whether the log has been reset on disk.  The reset and the state machine's restore run concurrently, and
        #: either may finish first.
        self._written = False

    def receive(self, received: Received, request: InstallSnapshot) -> None:
        """Handle InstallSnapshot: respond at once, or ask the driver to receive the snapshot's bytes."""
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
        if core.log.contradicts_committed(snapshot.index, snapshot.term):
            core.refuse_history(token, snapshot.index, snapshot.term)
        elif snapshot.index <= core.log.commit:
            # Restoring this snapshot could roll the state machine back, and undo results that clients have seen.
            # Refusing it would make the leader resend it forever.
            self._answer(token, success=True)
        elif not self._gives_way(request):
            core.outbox.fail(token, "another snapshot is being installed")
        else:
            self._running = _Running(token, request)
            core.outbox.receive = ReceiveSnapshot(token, snapshot)

    def _gives_way(self, request: InstallSnapshot) -> bool:
        """Whether ``request`` may proceed: no installation is running, or the running one is aborted in its favor."""
        running = self._running
        if running is None:
            return True
        # A deposed leader's snapshot is abandoned, because its bytes may never arrive in full.  But once the log is
        # being reset, the installation finishes without that leader, so the new leader has to retry.
        if running.write or running.request.term >= request.term:
            return False
        self._core.outbox.fail(running.token, "the leader of a later term sends a snapshot")
        return True

    def received(self, token: int, error: str) -> None:
        """Continue once the snapshot's bytes are durable, or fail the call with ``error`` if the transfer failed."""
        running, core = self._running, self._core
        # This transfer may have been aborted in favor of a later leader's snapshot.
        if running is None or running.token != token or running.write:
            return
        self._running = None
        request = running.request
        # Receiving may have taken minutes.  Meanwhile the term may have changed, and appends may have brought the log
        # beyond the snapshot, so the term and the commit index are checked again.
        if error:
            core.outbox.fail(token, error)
        elif request.term < core.term:
            self._answer(token, success=False)
        elif request.snapshot.index <= core.log.commit:
            self._consider(token, request)
        else:
            # The transfer counts as contact with the leader, so that no election starts right after a long transfer.
            core.hear()
            self._install(token, request)

    def _install(self, token: int, request: InstallSnapshot) -> None:
        """Keep the log if it contains the snapshot's last entry; otherwise replace it with the snapshot."""
        core, snapshot = self._core, request.snapshot
        # If our log has the snapshot's last entry, it equals the leader's up to there (Log Matching Property).  Later
        # entries must then be kept, because they may have been counted towards a quorum.
        if core.log.matches(snapshot.index, snapshot.term):
            advance_commit(core, snapshot.index)
            core.respond(token, InstallSnapshotResponse(core.term, True), snapshot.index)
            return
        # Our log ends before the snapshot's last entry or conflicts with it, so none of its entries is needed.
        core.reset_log(snapshot)
        # The log's reset is part of the current write, which has not been handed to the disk yet.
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
