"""Tracks the configuration in effect: the latest one in the log, committed or not (section 6).

A server cannot wait for a configuration to commit before using it, because the commit itself needs the new quorum.  So
truncating the log may remove the configuration in effect, and the server then falls back to the previous one.
"""

from collections import deque

from matchengine.replication.raft.configuration import decode_configuration, encode_configuration
from matchengine.replication.raft.membership_rules import check_members
from matchengine.replication.raft.types import Configuration, Entry, EntryType, Index, Restored, ServerId


class Membership:
    """The committed configuration and those that follow it in the log.

    ``voters`` are the voters of the latest configuration.  ``latest_index`` and ``committed_index`` are the log indexes
    of the latest and the committed configuration (0: none).
    """

    __slots__ = ("_history", "latest", "latest_index", "voters")

    def __init__(self, restored: Restored) -> None:
        snapshot = restored.snapshot
        self.reset(
            snapshot.configuration_index if snapshot else 0, snapshot.configuration if snapshot else Configuration()
        )
        start = snapshot.index if snapshot else 0
        for entry in restored.entries:
            # Skip the entries that the snapshot covers: it already holds the latest configuration among them.
            if entry.type is EntryType.CONFIGURATION and entry.index > start:
                self.append(entry.index, decode_configuration(entry.data))

    def reset(self, index: Index, configuration: Configuration) -> None:
        """Discard the history and start from a snapshot's configuration."""
        #: The committed configuration first, then those that may still be truncated.
        self._history: deque[tuple[Index, Configuration]] = deque([(index, configuration)])
        self._choose_latest()

    def append(self, index: Index, configuration: Configuration) -> None:
        """The log has a new configuration at ``index``, which is in force at once."""
        self._history.append((index, configuration))
        self._choose_latest()

    def truncate_from(self, index: Index) -> None:
        """Forget the configurations at ``index`` and later, which were truncated from the log."""
        # The oldest configuration always stays: it is committed, or it is the empty one that precedes the log.
        while len(self._history) > 1 and self._history[-1][0] >= index:
            self._history.pop()
        self._choose_latest()

    def commit(self, index: Index) -> None:
        """Everything up to ``index`` is committed."""
        # A committed configuration is never truncated, so those before it cannot come into force again.
        while len(self._history) > 1 and self._history[1][0] <= index:
            self._history.popleft()

    def _choose_latest(self) -> None:
        self.latest_index, self.latest = self._history[-1]
        self.voters = self.latest.voters()

    @property
    def committed(self) -> Configuration:
        """The newest configuration known to be committed."""
        return self._history[0][1]

    @property
    def committed_index(self) -> Index:
        """The log index of the committed configuration."""
        return self._history[0][0]

    @property
    def is_settled(self) -> bool:
        """Whether the latest configuration is known to be committed."""
        return len(self._history) == 1

    def previous(self, committed: Index) -> Configuration:
        """The configuration before the latest one; empty if the entries up to ``committed`` include the latest."""
        is_open = len(self._history) > 1 and self.latest_index > committed
        return self._history[-2][1] if is_open else Configuration()

    def knows(self, server_id: ServerId) -> bool:
        """Whether this id is a member; True for any id while this server has no configuration."""
        # A new server cannot tell members from strangers until it has received a log or a snapshot.
        return not self.latest.servers or self.latest.get(server_id) is not None

    def at(self, address: str) -> ServerId:
        """The id of the member at ``address``, or ``""``."""
        return next((server.id for server in self.latest.servers if server.address == address), "")

    def may_stand(self, server_id: ServerId) -> bool:
        """Whether this id may start an election.

        It must be a voter in the latest configuration or, until that is known to be committed, in the previous one.  A
        server that an uncommitted change removes may be the only one whose log is recent enough to win (thesis section
        4.2.2).  Older configurations do not matter, because a leader appends a change only after the previous one is
        committed.
        """
        return any(self._history[at][1].is_voter(server_id) for at in range(-min(2, len(self._history)), 0))


def configurations_in(entries: tuple[Entry, ...]) -> list[tuple[Index, Configuration]]:
    """The configurations among ``entries``; raises ValueError if one is malformed or breaks a rule for members.

    Entries are replicated to other servers byte for byte, and HashiCorp Raft crashes on some configurations that our
    decoder accepts.  So only the exact encoding that HashiCorp Raft writes is accepted.
    """
    return [(e.index, _configuration_in(e)) for e in entries if e.type is EntryType.CONFIGURATION]


def _configuration_in(entry: Entry) -> Configuration:
    configuration = decode_configuration(entry.data)
    try:
        check_members(configuration)
    except ValueError as error:
        raise ValueError(f"entry {entry.index}: {error}") from None
    if encode_configuration(configuration) != entry.data:
        raise ValueError(f"entry {entry.index}: the configuration is not encoded as HashiCorp Raft encodes it")
    return configuration
