"""Gets memory from the system before it is needed.

The page faults of new memory take several times as long as a copy into it.  A node's allocator keeps what is freed, for
the thread that has used it (see ``runtime.run_node.keep_freed_memory``).
"""

from __future__ import annotations

from typing import Final

#: Less memory than this is not worth it: its page faults take a few milliseconds.
PIECE_BYTES: Final = 4 * 1024 * 1024
#: The allocator keeps less than 64 MiB.
_MOST_PIECES: Final = 15


def warm_memory(size: int) -> None:
    """Write to about ``size`` bytes of new memory, and free them."""
    parts = [bytes(PIECE_BYTES // 16)] * 16
    # ``join`` lets other threads run while it writes so much.
    pieces = [b"".join(parts) for _ in range(min(size // PIECE_BYTES + 1, _MOST_PIECES))]
    pieces.clear()
