"""A ready-made state machine: a key-value store with leases, locks and elections.

It uses only the public names of :mod:`matchengine`, so it is also an example of a machine.
"""

from matchengine.store.client import Lease, StoreClient
from matchengine.store.machine import (
    Acquire,
    Command,
    Delete,
    DeletePrefix,
    Expire,
    Grant,
    Holder,
    KeepAlive,
    KeyValue,
    Put,
    Release,
    Revoke,
    Store,
)

__all__ = [
    "Acquire",
    "Command",
    "Delete",
    "DeletePrefix",
    "Expire",
    "Grant",
    "Holder",
    "KeepAlive",
    "KeyValue",
    "Lease",
    "Put",
    "Release",
    "Revoke",
    "Store",
    "StoreClient",
]
