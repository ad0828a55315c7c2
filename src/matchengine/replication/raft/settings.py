"""The core's settings, and the two timing profiles."""

import msgspec

from matchengine.replication.raft.types import MAX_ENTRY_BYTES, ServerId


class Timing(msgspec.Struct, frozen=True):
    """Raft's timeouts in milliseconds.  An election timeout t is randomized within [t, 2t)."""

    name: str
    #: The time between two calls of ``tick()``.
    tick_ms: int
    heartbeat_interval_ms: int
    #: A follower starts an election after this time without a leader; a candidate retries after election_timeout_ms.
    heartbeat_timeout_ms: int
    election_timeout_ms: int
    #: A leader steps down after this time without responses from a majority.  The lease must not exceed the heartbeat
    #: timeout, so that the leader steps down before its followers elect a new one.
    leader_lease_timeout_ms: int
    #: If there are no entries to carry a new commit index, the leader sends it alone this long after the last append.
    #: While appends follow each other closely, it waits ``RaftConfig.max_lag_ticks`` if that is longer.
    commit_interval_ms: int


class Ticks(msgspec.Struct, frozen=True):
    """The timing profile in ticks, rounded up."""

    heartbeat_interval: int
    heartbeat_timeout: int
    election_timeout: int
    lease: int
    commit_interval: int

    @classmethod
    def of(cls, timing: Timing) -> Ticks:
        """Convert a profile."""
        return cls(
            *(
                -(-ms // timing.tick_ms)
                for ms in (
                    timing.heartbeat_interval_ms,
                    timing.heartbeat_timeout_ms,
                    timing.election_timeout_ms,
                    timing.leader_lease_timeout_ms,
                    timing.commit_interval_ms,
                )
            )
        )


#: For clusters on one computer or one local network.
FAST = Timing("fast", 10, 40, 200, 200, 200, 10)
#: HashiCorp Raft's defaults, for slow disks or networks, and for clusters with Go programs that use them.
HASHICORP = Timing("hashicorp", 10, 100, 1000, 1000, 500, 50)
PROFILES = {FAST.name: FAST, HASHICORP.name: HASHICORP}


class RaftConfig(msgspec.Struct, frozen=True):
    """One server's settings.  Most limits come in pairs: a count of entries or requests, and a size in bytes."""

    id: ServerId
    address: str
    timing: Timing = FAST
    #: Limits for one append.  The entries of an append share one sync on the follower, so larger appends mean fewer
    #: syncs but more latency.
    max_append_entries: int = 64
    max_append_bytes: int = 1024 * 1024
    #: The in-flight window: limits for the unanswered appends to one follower.
    max_inflight_requests: int = 32
    max_inflight_bytes: int = 8 * 1024 * 1024
    #: While this many appends are unanswered, an append that is not full waits until the tick after the last append,
    #: so that more entries can join it.  It does not wait if none of the unanswered appends carries entries.
    max_partial_requests: int = 1
    #: While small appends follow each other closely, work that no commit depends on is deferred for up to this many
    #: ticks and batched (see ``replication.py``).  At most ``max_lag_bytes`` of entries are deferred.
    max_lag_ticks: int = 0
    max_lag_bytes: int = 32 * 1024
    #: Limits beyond which a leader refuses proposals: on the uncommitted entries, on the size of one entry, and on the
    #: number of queued membership changes.
    max_uncommitted_entries: int = 64 * 1024
    max_uncommitted_bytes: int = 64 * 1024 * 1024
    max_entry_bytes: int = MAX_ENTRY_BYTES
    max_waiting_changes: int = 16
    #: Limits for committed but unapplied entries, at which a follower refuses new entries (backpressure).
    max_unapplied_entries: int = 64 * 1024
    max_unapplied_bytes: int = 64 * 1024 * 1024
    #: How much of the log is kept after a snapshot, for followers that lag a little.
    trailing_entries: int = 10240
    trailing_bytes: int = 8 * 1024 * 1024
    #: How much of the log is kept at most if a follower that is catching up needs more than the trailing entries.  It
    #: must cover the entries that are appended while the follower installs a snapshot.
    max_trailing_bytes: int = 48 * 1024 * 1024

    def __post_init__(self) -> None:
        if not self.id:
            raise ValueError("id: '' is empty; a server needs an id")
        if not self.address:
            raise ValueError("address: '' is empty; peers must be able to reach this server")
        t = self.timing
        for name in Timing.__struct_fields__[1:]:
            _check_at_least(1, f"timing.{name}", getattr(t, name))
        for name in self.__struct_fields__[3:]:
            # 0 is valid for the trailing and lag limits.  Most other limits would block progress if they were 0.
            _check_at_least(0 if "trailing" in name or "lag" in name else 1, name, getattr(self, name))
        # The leader resends its commit index every half heartbeat timeout.  With a tick longer than the heartbeat
        # interval, that period could round down to 0 ticks, and the leader would resend without a pause.
        if t.tick_ms > t.heartbeat_interval_ms:
            raise ValueError(
                f"timing.tick_ms: {t.tick_ms} is above the heartbeat interval of {t.heartbeat_interval_ms}"
            )
        # A single lost heartbeat must not begin an election.
        if t.heartbeat_timeout_ms < 2 * t.heartbeat_interval_ms:
            raise ValueError(
                f"timing.heartbeat_timeout_ms: {t.heartbeat_timeout_ms} is below twice the "
                f"heartbeat interval of {t.heartbeat_interval_ms}"
            )
        # An election takes longer than a heartbeat, because votes are written to disk.
        if t.election_timeout_ms < t.heartbeat_timeout_ms:
            raise ValueError(
                f"timing.election_timeout_ms: {t.election_timeout_ms} is below the heartbeat "
                f"timeout of {t.heartbeat_timeout_ms}"
            )
        if t.leader_lease_timeout_ms > t.heartbeat_timeout_ms:
            raise ValueError(
                f"timing.leader_lease_timeout_ms: {t.leader_lease_timeout_ms} is above the "
                f"heartbeat timeout of {t.heartbeat_timeout_ms}"
            )


def _check_at_least(lowest: int, name: str, value: int) -> None:
    if value < lowest:
        raise ValueError(f"{name}: {value} is below {lowest}")
