"""A cluster's identity, and the identities that it had before its recoveries.

A forced membership begins a new history, and the lost nodes may return to continue the old one.  So the new history
gets an identity of its own.  It remembers the earlier ones, because their clients may continue with it.
"""

from hashlib import blake2b

import msgspec

from matchengine.replication.raft.types import Configuration, Index


class Lineage(msgspec.Struct, frozen=True, array_like=True):
    """``identity`` is 0 for a cluster without one.  ``predecessors`` has the earlier identities, oldest first.

    The last recovery came after the entry at ``forked_at``, which the cluster ``forked_from`` had appended.
    """

    identity: int = 0
    predecessors: tuple[int, ...] = ()
    forked_at: Index = 0
    forked_from: int = 0

    def successor(self, index: Index, members: Configuration) -> Lineage:
        """The lineage after a recovery that forces ``members`` on a log that ends at ``index``.

        Survivors cannot talk, and their logs may end at different entries.  So the new identity depends only on the old
        one and on the members.  A recovery that is repeated before any new entry, as after a crash, starts from the
        same old identity.
        """
        origin = self.forked_from if index == self.forked_at else self.identity
        listed = sorted((server.id, server.address, server.suffrage.value) for server in members.servers)
        digest = blake2b(msgspec.json.encode((origin, listed)), digest_size=8).digest()
        identity = int.from_bytes(digest) or 1
        predecessors = tuple(each for each in (*self.predecessors, self.identity) if each != identity)
        return Lineage(identity, predecessors, index, origin)


def identity_text(identity: int) -> str:
    """An identity as users see it; empty for none."""
    return f"{identity:016x}" if identity else ""
