"""What must change in a store that comes from a backup, so that its locks keep their guarantees."""

import time

import msgspec

from matchengine import Entry
from matchengine.store.machine import LEASE_CHECKS, Revoke, Store


def fence_off_old_cluster(store: Store) -> None:
    """Release all locks, and continue with revisions and tokens above those that the old cluster can have issued.

    The backup does not know what was issued after it.  A fixed step would repeat tokens when one backup is restored
    twice, so the revision jumps to the time in microseconds, which runs faster than any store counts.
    """
    store.revision = max(store.revision, time.time_ns() // 1000)
    # The old cluster may have passed a lock on since the backup, so a holder in the backup must not hold it again.
    revokes = [Revoke(number) for number, lease in store.leases.items() if lease.lock]
    # At a lower level, a command would also end the leases that only wait for a check.
    store.apply([Entry(0, 0, data=msgspec.json.encode(revoke), library_level=LEASE_CHECKS) for revoke in revokes])
