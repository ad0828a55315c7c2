"""Every error that a user of the library can meet, all under :class:`MatchEngineError`.

Arguments that are wrong by themselves raise TypeError or ValueError instead, before anything is sent or stored.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any


class MatchEngineError(Exception):
    """Base of all errors of this package that a caller may want to handle."""


# --- commands and requests -----------------------------------------------------------------


class NotLeaderError(MatchEngineError):
    """This node does not lead; nothing was executed.

    ``leader_id`` and ``leader_address`` are empty when no leader is known.
    """

    def __init__(self, leader_id: str = "", leader_address: str = "") -> None:
        hint = f"the leader is {leader_id} at {leader_address}" if leader_address else "no leader is known"
        super().__init__(f"node is not the leader; {hint}")
        self.leader_id = leader_id
        self.leader_address = leader_address


class UnknownOutcomeError(MatchEngineError):
    """The command may or may not take effect; with a session, retry the same sequence."""


class RefusedError(MatchEngineError):
    """The request was refused before anything was executed; the text says why."""


class FundingError(MatchEngineError):
    """The exchange has refused deposits, transfers or withdrawals, and executed the others of the same call.

    ``outcomes`` has a ``FundingOutcome`` for each instruction, and ``reason`` is that of the first refusal.
    """

    def __init__(self, outcomes: Sequence[Any]) -> None:
        super().__init__(outcomes)
        self.outcomes = outcomes
        self._refused = [each for each in outcomes if each.reason]
        self.reason: str = self._refused[0].reason

    def __str__(self) -> str:
        first, count = self._refused[0], len(self.outcomes)
        others = f" ({len(self._refused)} of {count} were refused)" if count > 1 else ""
        return f"{first.reason}: {first.text}{others}"


class BusyError(RefusedError):
    """Too much is waiting already; retry later."""


class ForbiddenError(RefusedError):
    """The caller may not do this; the text says which role or grant it lacks."""


class NothingNewError(RefusedError):
    """Nothing was applied since the last snapshot, or ever."""

    def __init__(self) -> None:
        super().__init__("nothing new to snapshot")


class GapError(RefusedError):
    """No node keeps what a feed or a query asks for.  The text says from when on the record is complete.

    ``complete_since`` is that time, in nanoseconds since the epoch; 0 if the nodes do not tell it.
    """

    def __init__(self, text: str = "", complete_since: int = 0) -> None:
        super().__init__(text)
        self.complete_since = complete_since


class HistoryChangedError(RefusedError):
    """The cluster no longer has what a feed has delivered, as after a recovery from a lost majority.

    Its positions now stand for other events, so the subscriber has to read the state again.
    """


class RejectedError(MatchEngineError):
    """The state machine rejected the command; the text is the machine's own.

    ``Machine.execute`` raises it to reject a command, and the client that sent the command gets it raised again.
    """


# --- clients -------------------------------------------------------------------------------


class NoLeaderError(MatchEngineError):
    """No leader could be reached through the given addresses within the time allowed."""


class SessionExpiredError(MatchEngineError):
    """The cluster no longer knows the session.

    Commands that were not acknowledged may or may not have taken effect: open a new client and read the state.
    """


class SessionClosedError(SessionExpiredError):
    """The cluster or an operator closed the session; the text says why.

    Commands that were not acknowledged may or may not have taken effect: open a new client and read the state.
    """


class SessionRefusedError(MatchEngineError):
    """The cluster does not serve this session; nothing further was executed.  The text says why."""


class WrongClusterError(MatchEngineError):
    """``address`` answers for the cluster ``found``, not for ``expected``; nothing was executed there.

    ``found`` is empty for a cluster without an identity.  Commands that the client's own cluster had not answered may
    or may not have taken effect, and its positions in feeds mean nothing in the other one.
    """

    def __init__(self, address: str, expected: str, found: str) -> None:
        super().__init__(
            f"{address} answers for {cluster_name(found)}, not for cluster {expected}; "
            "correct the addresses, or start this client again if the cluster was replaced"
        )
        self.address = address
        self.expected = expected
        self.found = found


# --- nodes ---------------------------------------------------------------------------------


class StoppedError(MatchEngineError):
    """The node has stopped and executed nothing, or the client was closed.

    Commands that a closed client had in flight may still take effect.  The text says why.
    """


class EngineError(MatchEngineError):
    """The process that runs the backend cannot be started, has failed, or is gone: the node stops."""


class MachineError(MatchEngineError):
    """The state machine failed on a committed entry or broke its contract.

    Every node stops at the same entry, and again at each start, until the machine's program is corrected.  A client
    also raises it for a result that does not have the declared type; the nodes go on then.
    """


class NewerVersionError(MatchEngineError):
    """A committed command or a snapshot needs a newer version than this one: the node stops.

    Guessing would make this replica differ from the others; stopping loses nothing.
    """


class StorageError(MatchEngineError):
    """The disk failed or holds something that must not be trusted: the node stops.

    The text names the file, the offset where there is one, and what to do.
    """


class CorruptionError(StorageError):
    """Bytes on disk do not match their checksum where no crash can explain it."""


class DataDirError(StorageError):
    """The data directory belongs to another process, node, backend or format version."""


class DataDirInUseError(DataDirError):
    """Another process holds the data directory's lock."""


class RecoveryError(StorageError):
    """The members in an operator's ``peers.json`` cannot be used; nothing was changed."""


# --- tools on top of a cluster -------------------------------------------------------------


class ClusterError(MatchEngineError):
    """A local cluster could not be started, or made no progress; the text ends with the last log lines of its nodes."""


class InputError(MatchEngineError, ValueError):
    """A recording or an option of its replay is invalid; the text names the place, the value and the rule."""


# --- texts ---------------------------------------------------------------------------------


def cluster_name(cluster_id: str) -> str:
    """How messages name the cluster with this identity, which may be empty."""
    return f"cluster {cluster_id}" if cluster_id else "a cluster without an identity"


def text_of(error: BaseException) -> str:
    """The text of an error, or its kind if it has no text, as a MemoryError."""
    return str(error) or type(error).__name__
