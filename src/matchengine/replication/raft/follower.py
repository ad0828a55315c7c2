"""How a follower answers AppendEntries (section 5.3).

Rules of this file.  A committed entry is never replaced: an append that would do so is refused, and stops the server.
The commit index follows ``leader_commit`` only as far as this request proves that the logs match.
"""

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.membership import configurations_in
from matchengine.replication.raft.messages import AppendEntries, AppendEntriesResponse, Received
from matchengine.replication.raft.terms import follow_sender
from matchengine.replication.raft.types import Entry, EntryType, Index, Term

#: The entry types that a follower accepts.  The deprecated peer types of HashiCorp Raft's protocol before version 3 are
#: left out: no cluster that we can join writes them.
_KNOWN_TYPES = frozenset((EntryType.COMMAND, EntryType.NOOP, EntryType.BARRIER, EntryType.CONFIGURATION))


def receive_append(core: Core, received: Received, request: AppendEntries) -> None:
    """Answer an AppendEntries call."""
    if not follow_sender(core, received, request):
        return
    if request.is_heartbeat:
        # A heartbeat says nothing about the log, so it is answered without the consistency check.
        core.hear()
        core.respond(received.token, AppendEntriesResponse(core.term, core.log.last_index, True))
    else:
        _receive_entries(core, received.token, request)


def _receive_entries(core: Core, token: int, request: AppendEntries) -> None:
    log = core.log
    # The response reports the last index from before the append, as in HashiCorp Raft.
    last = log.last_index
    try:
        # Validate before changing the log, because a configuration takes effect as soon as it is appended.
        _check(request)
        configurations = configurations_in(request.entries)
    except ValueError as error:
        core.contradict(token, str(error))
        return
    if not _agrees(core, request):
        if log.contradicts_committed(request.prev_log_index, request.prev_log_term):
            core.refuse_history(token, request.prev_log_index, request.prev_log_term)
            return
        # ``no_retry_backoff`` is set: the leader may send earlier entries at once.
        core.respond(token, AppendEntriesResponse(core.term, last, False, True))
        return
    conflict = _first_conflict(core, request)
    #: The request proves that our log matches the leader's up to this index; later entries may be an older leader's.
    proven = request.prev_log_index + len(request.entries)
    if conflict and log.contradicts_committed(conflict, _term_at(request, conflict)):
        core.refuse_history(token, conflict, _term_at(request, conflict))
        return
    if core.is_flooded and proven > log.last_index:
        # Backpressure: fail the call as if it had been lost, so that the leader retries with backoff while heartbeats
        # continue.  A rejection would wrongly tell the leader that the logs do not match.
        core.hear()
        core.outbox.fail(token, f"{log.commit - log.applied} committed entries wait for the state machine here")
        return
    if conflict:
        # Truncate only at a conflict: a delayed duplicate of an older append must not remove newer entries.
        core.truncate_from(conflict)
    fresh = _after(request.entries, log.last_index)
    log.extend(fresh)
    for index, configuration in configurations:
        # Configurations that the log already held have been recorded before.
        if fresh and index >= fresh[0].index:
            core.membership.append(index, configuration)
    core.hear()
    # After ``proven`` our log may still hold entries of an older leader, which must not be committed.
    advance_commit(core, min(request.leader_commit, proven))
    core.respond(token, AppendEntriesResponse(core.term, last, True), proven)


def _agrees(core: Core, request: AppendEntries) -> bool:
    """The consistency check: whether our log has the entry at ``prev_log_index`` with ``prev_log_term``."""
    prev = request.prev_log_index
    term = core.log.term(prev)
    # Entries that a snapshot has replaced are committed, so the leader has the same ones.
    return term == request.prev_log_term or (term is None and prev < core.log.first_index)


def advance_commit(core: Core, index: Index) -> None:
    """Commit up to ``index``, which the leader has committed and this log holds."""
    if index > core.log.commit:
        core.commit_to(index)


def _check(request: AppendEntries) -> None:
    """Raise ValueError unless the entries are contiguous after ``prev_log_index``, with valid types and terms."""
    # Terms start at 1 and never decrease within a log.
    index, term = request.prev_log_index, max(request.prev_log_term, 1)
    for entry in request.entries:
        index += 1
        if entry.index != index:
            raise ValueError(f"expected entry {index}, got entry {entry.index}")
        if not term <= entry.term <= request.term:
            raise ValueError(f"entry {index} has term {entry.term}, expected {term} to {request.term}")
        if entry.type not in _KNOWN_TYPES:
            raise ValueError(f"entry {index} has unknown type {entry.type}")
        term = entry.term


def _first_conflict(core: Core, request: AppendEntries) -> Index:
    """The first index from ``prev_log_index`` on at which our log's term conflicts with the request; 0 if none."""
    log, prev = core.log, request.prev_log_index
    if prev >= log.last_index:
        return 0
    # Entries that a snapshot has replaced are compared as well: after a recovery from a lost quorum two nodes may have
    # snapshots of different histories, and only the terms show it.
    if not log.may_hold(prev, request.prev_log_term):
        return prev
    for entry in request.entries:
        if entry.index > log.last_index:
            break
        if not log.may_hold(entry.index, entry.term):
            return entry.index
    return 0


def _term_at(request: AppendEntries, index: Index) -> Term:
    """The leader's term at ``index``, which is ``prev_log_index`` or the index of one of the entries."""
    offset = index - request.prev_log_index
    return request.entries[offset - 1].term if offset else request.prev_log_term


def _after(entries: tuple[Entry, ...], index: Index) -> tuple[Entry, ...]:
    """The entries whose index is greater than ``index``."""
    if not entries or entries[0].index > index:
        return entries
    return entries[index - entries[0].index + 1 :]
