"""The leases of listen keys, which web gateways tell each other through the nodes.

They are not in the log, because a request without a signature renews them.  Gateways send them to every node instead.
"""

from collections import defaultdict, deque
from typing import Final

from matchengine.replication.server.checks import require_at_most

_MAX_BYTES: Final = 64
_MAX_PER_CALLER: Final = 65_536


class Leases:
    """Keeps the highest value of each name.  A caller with too many names displaces only its own oldest one."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes] = {}
        self._names_by_caller = defaultdict[str, deque[bytes]](deque)

    def merge(self, caller: str, name: bytes, value: bytes) -> bytes:
        """The highest value that this name has had, including ``value``."""
        require_at_most("name", len(name), _MAX_BYTES, "bytes")
        require_at_most("value", len(value), _MAX_BYTES, "bytes")
        if name not in self._values:
            names = self._names_by_caller[caller]
            names.append(name)
            if len(names) > _MAX_PER_CALLER:
                del self._values[names.popleft()]
        self._values[name] = max(value, self._values.get(name, b""))
        return self._values[name]
