"""Takes back the keys that a read adds to a ``defaultdict``, which only the node that has read would have.

Rule of this file: a read costs the same in a state of any size.  So containers are not searched for further
defaultdicts; :class:`matchengine.testing.CheckedMachine` finds a query that changes those.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any

from matchengine.replication.machines.fields import field_names


def without_new_keys[T](machine: object, read: Callable[..., T], *arguments: object) -> T:
    """Call ``read``, and remove the keys that it adds to the defaultdicts in the fields of ``machine``."""
    sizes = [(each, len(each)) for each in _defaultdicts_in(machine, ())]
    try:
        return read(*arguments)
    finally:
        for each, size in sizes:
            while len(each) > size:
                each.popitem()  # the newest key


def _defaultdicts_in(record: Any, owners: tuple[type, ...]) -> Iterator[defaultdict[Any, Any]]:
    """A record inside one of its own class is left out, because such a chain can have any length."""
    owners = (*owners, record.__class__)
    for name in field_names(record.__class__):
        value: Any = getattr(record, name, None)
        if isinstance(value, defaultdict):
            yield value
        elif field_names(value.__class__) and value.__class__ not in owners:
            yield from _defaultdicts_in(value, owners)
