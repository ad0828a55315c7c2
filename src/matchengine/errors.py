"""The library's exceptions, which all derive from :class:`MatchEngineError`.

Malformed arguments raise TypeError or ValueError instead, before anything is sent or stored.  A few errors are defined
beside the code that raises them.  ``matchengine`` exports both kinds, and docs/reference/errors.md lists them.
"""

from collections.abc import Sequence
from enum import Enum
from typing import Any


class MatchEngineError(Exception):
    """The base class of all exceptions of this package that a caller may want to handle."""


# --- commands and requests -----------------------------------------------------------------


class NotLeaderError(MatchEngineError):
    """This node is not the leader; nothing was executed.

    ``leader_id`` and ``leader_address`` name the leader, and are empty if the node can point to none; ``why`` is the
    reason for that.
    """

    def __init__(self, leader_id: str = "", leader_address: str = "", *, why: str = "no leader is known") -> None:
        hint = f"the leader is {leader_id} at {leader_address}" if leader_address else why
        super().__init__(f"node is not the leader; {hint}")
        self.leader_id = leader_id
        self.leader_address = leader_address


class UnknownOutcomeError(MatchEngineError):
    """The command may or may not take effect; with a session, retry the same sequence."""


class NotSentError(UnknownOutcomeError):
    """The command has no effect: it timed out inside the client, or the cluster is too busy to answer it in time.

    It derives from UnknownOutcomeError so that one handler catches every timeout.
    """


class RefusedError(MatchEngineError):
    """The request was refused before anything was executed; the message says why."""


class FundingError(MatchEngineError):
    """The exchange refused some deposits, transfers or withdrawals.

    It executed the rest of the call, unless that was all or nothing.
    ``outcomes`` contains a ``FundingOutcome`` for each instruction, and ``reason`` is the reason for the first refusal.
    """

    def __init__(self, outcomes: Sequence[Any]) -> None:
        super().__init__(outcomes)
        self.outcomes = outcomes
        self._refused = [each for each in outcomes if each.reason]
        # The instruction that made a group fail comes first.
        self._refused.sort(key=lambda each: each.reason == "NOT_ATTEMPTED")
        self.reason: str = self._refused[0].reason

    def __str__(self) -> str:
        first, count = self._refused[0], len(self.outcomes)
        others = f" ({len(self._refused)} of {count} were refused)" if count > 1 else ""
        return f"{first.reason}: {first.text}{others}"


class BusyError(RefusedError):
    """Too much work is already queued; retry later."""


class DeadlineError(RefusedError):
    """The request did not reach the log within its window.  Nothing of it was executed, and nothing ever will be."""


class ForbiddenError(RefusedError):
    """The caller lacks permission; the message names the missing role or grant."""


class NothingNewError(RefusedError):
    """No snapshot was taken, because no entry has been applied since the last snapshot, or at all."""

    def __init__(self) -> None:
        super().__init__("nothing new to snapshot")


class GapError(RefusedError):
    """No node keeps the history that a feed or a query requested.

    ``complete_since`` is the time from which the history is complete, in nanoseconds since the epoch, or 0 if unknown.
    """

    def __init__(self, text: str = "", complete_since: int = 0) -> None:
        super().__init__(text)
        self.complete_since = complete_since


class HistoryChangedError(RefusedError):
    """The cluster has lost events that a feed already delivered, for example in a recovery from a lost majority.

    The feed's positions now refer to different events, so the subscriber must read the state again.
    """


class RejectedError(MatchEngineError):
    """The state machine rejected the command; the message comes from the machine.

    Raise it in ``Machine.execute`` to reject a command.  The client that sent the command then raises it too, with
    the same ``code``: a string of your choice, or None.  An enum member counts as its name.  If the code names a gRPC
    error, as ``"NOT_FOUND"`` does, your own service ends the call with that status.
    """

    code: str | None

    def __init__(self, *args: object, code: str | Enum | None = None, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)  # a subclass may have a second base class
        name = code.name if isinstance(code, Enum) else code
        self._given_code = None if name is None else str(name)
        # A subclass may have a ``code`` with a meaning of its own.
        if code is not None or not hasattr(type(self), "code"):
            vars(self).setdefault("code", self._given_code)


def code_of(error: RejectedError) -> str | None:
    """The code that was passed to the constructor of RejectedError, which a subclass need not call."""
    return vars(error).get("_given_code")


# --- clients -------------------------------------------------------------------------------


class NoLeaderError(MatchEngineError):
    """No leader could be reached through the given addresses within the time allowed."""


class SessionExpiredError(MatchEngineError):
    """The cluster no longer knows the session.

    Unacknowledged commands may or may not have taken effect.  The client continues in a new session.
    """

    #: Whether the cluster has said nothing about how the session ended.
    is_unexplained = False


class SessionRolledBackError(SessionExpiredError):
    """A recovery from a lost majority has dropped commands that this session had acknowledged.

    Read the state to see what remains.  The client continues in a new session.
    """


class SessionClosedError(SessionExpiredError):
    """The cluster or an operator closed the session; the message says why.

    Unacknowledged commands may or may not have taken effect.  An ``ExchangeClient`` continues in a new session, unless
    ``is_by_operator`` is true.
    """

    is_by_operator = False


class SessionRefusedError(MatchEngineError):
    """The cluster refuses to serve this session; the message says why.

    Commands that were in flight may or may not have taken effect.
    """


class WrongClusterError(MatchEngineError):
    """The node at ``address`` belongs to the cluster ``found`` instead of ``expected``; it executed nothing.

    ``found`` is empty for a cluster without an identity.  Commands that were in flight to the original cluster may or
    may not have taken effect, and its feed positions are meaningless in the other cluster.
    """

    def __init__(self, address: str, expected: str, found: str) -> None:
        super().__init__(
            f"{address} answers for {cluster_name(found)}, not for cluster {expected}; "
            "correct the addresses, or start this client again if the cluster was replaced"
        )
        self.address = address
        self.expected = expected
        self.found = found


class NodeTooOldError(MatchEngineError):
    """The nodes' release, or their feature level, is too old for this client; the message gives the step to take.

    If the error ends an open session, its commands in flight may or may not have taken effect.
    """


# --- nodes ---------------------------------------------------------------------------------


class StoppedError(MatchEngineError):
    """The node has stopped without executing the command, or the client was closed; the message says why.

    Commands that were in flight when a client was closed may still take effect.
    """


class EngineError(MatchEngineError):
    """The backend's process could not start, failed or exited.  The node stops."""


class MachineError(MatchEngineError):
    """The state machine failed on a committed entry or broke its contract.

    Every node stops at the same entry, and again on each restart, until the machine's code is fixed.  A client also
    raises this error if a result does not have the declared type; in that case the nodes keep running.
    """


class UnstorableStateError(MachineError):
    """No snapshot can hold the state of a ``Machine``; the message names the field and the remedy.

    The node keeps its log and continues to serve.
    """


class DivergedError(MatchEngineError):
    """This node's replica or its history differs from its cluster's.  The node stops, and refuses to start again.

    The message names the difference and the remedy.  In a unit test, ``CheckedMachine`` raises this error where
    replicas would differ.
    """


class NewerVersionError(MatchEngineError):
    """A committed command or a snapshot requires a newer version of the program.

    The node stops, which loses nothing, rather than risk diverging from the other replicas.
    """


class StorageError(MatchEngineError):
    """The disk failed or contains data that cannot be trusted.  The node stops.

    The message names the file, the offset if there is one, and the remedy.
    """


class CorruptionError(StorageError):
    """Data on disk does not match its checksum, and a crash cannot explain the mismatch."""


class DataDirError(StorageError):
    """The data directory belongs to another process, node, backend or format version."""


class DataDirInUseError(DataDirError):
    """Another process holds the data directory's lock."""


class RecoveryError(StorageError):
    """The members in an operator's ``peers.json`` cannot be used; nothing was changed."""


# --- tools on top of a cluster -------------------------------------------------------------


class ClusterError(MatchEngineError):
    """A local cluster failed to start or made no progress; the message ends with its nodes' last log lines."""


class InputError(MatchEngineError, ValueError):
    """A recording, a replay option or a venue file is invalid; the message names the place, value and rule."""


# --- texts ---------------------------------------------------------------------------------


def cluster_name(cluster_id: str) -> str:
    """How messages name the cluster with this identity, which may be empty."""
    return f"cluster {cluster_id}" if cluster_id else "a cluster without an identity"


def text_of(error: BaseException) -> str:
    """The text of an error, or its kind if it has no text, as a MemoryError."""
    return str(error) or type(error).__name__
