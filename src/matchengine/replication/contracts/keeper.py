"""The contract of a state machine that keeps files of its own about the entries that it has applied.

Rules of this file.  No entry waits for those files, because the log replays what they lack after a crash.  So a
snapshot, behind which the log is cut, is not written before they are durable up to its index.
"""

from collections.abc import Callable

from matchengine.replication.raft.types import Index

#: Work for the disk.  Jobs run one after the other, in the order in which they were returned, on the thread that writes
#: snapshots and while entries are applied.  An exception stops the node.  After a stop, the last ones may never run.
type Job = Callable[[], None]


class Keeper:
    """Keeps the files of the machine whose attribute ``keeper`` it is; this base class keeps none.

    All methods but :meth:`open` and :meth:`close` are called between two entries.
    """

    @property
    def is_overfull(self) -> bool:
        """Whether the disk is so far behind that entries have to wait for a job, or memory would run out."""
        return False

    def open(
        self,
        data_dir: str,
        node_id: str,
        cluster_id: Callable[[], str],
        *,
        is_exact: bool = True,
        predecessors: tuple[str, ...] = (),
    ) -> None:
        """The node has locked its directory; raises StorageError, upon which it does not start.

        ``cluster_id()`` is the identity that the directory has by then, on any thread; empty without one.  The files
        may still name one of its ``predecessors``, because a recovery changes the directory's identity first.
        ``is_exact`` is False if the backend may give a snapshot another index; see :meth:`resume`.
        """

    def resume(self, index: Index) -> Job | None:
        """The state is that of entry ``index``: behind ``restore`` on its thread, or with 0 before the first entry.

        HashiCorp Raft may give a snapshot another index than :meth:`seal` has got for it.  There is no command between
        the two.
        """

    def passed(self, index: Index) -> Job | None:
        """The entries up to ``index`` are applied; on the node's thread, which must not wait."""

    def seal(self, index: Index, committed: Index) -> Job | None:
        """Behind ``snapshot``, on its thread: the job makes everything up to ``index`` durable.

        ``committed`` is less than ``index`` only in a recovery, which executes entries that other nodes may not have.
        """

    def close(self) -> None:
        """The node is about to unlock its directory, also after a failed start; nothing may be written afterwards."""


def keeper_of(machine: object) -> Keeper:
    """The keeper of any machine."""
    keeper = getattr(machine, "keeper", None)
    return keeper if isinstance(keeper, Keeper) else Keeper()


def run_now(job: Job | None) -> None:
    """Do the job, if there is one, on this thread."""
    if job is not None:
        job()
