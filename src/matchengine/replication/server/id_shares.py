"""Each caller's share of the memory for request ids, as the leader counts it.

Rules of this file.  No command is proposed whose result could displace a key of the last :data:`REMEMBERED_S` seconds.
The size of a result is not known in advance, so a command in flight reserves room for the largest one.

A caller may hold a multiple of what is still free, like a queue in the shared buffer of a switch.  So a lone caller
gets most of the memory, and the heaviest caller is always refused first.  The log does not say who used a key, so the
keys of earlier leaders take room without counting against a caller.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from itertools import takewhile
from typing import Final, NamedTuple

from matchengine.errors import BusyError
from matchengine.replication.ingress.request_ids import REMEMBERED_S
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.sessions.keyed import OVERHEAD_BYTES, KeptAnswer, bytes_of

#: A lone caller gets seven eighths of the memory.
_MAX_HELD_PER_FREE: Final = 7


class Reservation(NamedTuple):
    """A command in flight, with the names of its keys."""

    caller: str
    names: frozenset[bytes]


class IdShares:
    """Counts the recent keys of ``machine``."""

    def __init__(self, machine: SessionMachine) -> None:
        self.recent_bytes = 0
        self._machine = machine
        #: The oldest first, each with its caller if that is known.
        self._recent: deque[tuple[KeptAnswer, str | None]] = deque()
        self._newest: KeptAnswer | None = None
        self._held_bytes: Counter[str | None] = Counter()
        self._reserved: list[Reservation] = []
        self._reserved_bytes: Counter[str] = Counter()
        self._released = asyncio.Event()

    def try_reserve(self, reservation: Reservation, now_ns: int) -> bool:
        """Reserve room for keys; False if commands in flight must end first, and BusyError if that cannot help."""
        self.update(now_ns)
        limits = self._machine.limits
        caller = reservation.caller
        largest_bytes = self._largest_bytes(reservation)
        held_bytes = self._held_bytes[caller]
        free_bytes = limits.first_answers_bytes - self.recent_bytes - largest_bytes
        if held_bytes > _MAX_HELD_PER_FREE * free_bytes:
            raise BusyError(
                f"request_id: this caller's ids and results of the last {REMEMBERED_S} s take {held_bytes} bytes, "
                f"which is its whole share of {limits.first_answers_bytes // 2**20} MiB; try again later"
            )
        held_bytes += self._reserved_bytes[caller]
        free_bytes -= self._reserved_bytes.total()
        if held_bytes > _MAX_HELD_PER_FREE * free_bytes:
            return False
        self._reserved.append(reservation)
        self._reserved_bytes[caller] += largest_bytes
        return True

    def release(self, reservation: Reservation) -> None:
        """Replace the reservation of a command that has ended by what its keys take."""
        self._count_new_keys()
        self._reserved.remove(reservation)
        self._reserved_bytes -= Counter({reservation.caller: self._largest_bytes(reservation)})
        self._released.set()

    async def wait_for_release(self) -> None:
        """Wait until a command in flight ends."""
        self._released.clear()
        await self._released.wait()

    def update(self, now_ns: int) -> None:
        """Count the keys that are recent at this time."""
        self._count_new_keys()
        while self._recent and now_ns - self._recent[0][0].made_ns >= REMEMBERED_S * 10**9:
            kept, caller = self._recent.popleft()
            self._add(caller, -bytes_of(kept))

    def _largest_bytes(self, reservation: Reservation) -> int:
        return self._machine.limits.first_answer_bytes + OVERHEAD_BYTES * len(reservation.names)

    def _count_new_keys(self) -> None:
        answers = self._machine.kept_answers
        new = list(takewhile(lambda kept: kept is not self._newest, reversed(answers)))
        if len(new) == len(answers):
            # The counted keys are gone: forgotten, or replaced by a snapshot or a repair of time.
            self._recent.clear()
            self._held_bytes.clear()
            self.recent_bytes = 0
        for kept in reversed(new):
            caller = next((each.caller for each in self._reserved if kept.names[0] in each.names), None)
            self._recent.append((kept, caller))
            self._add(caller, bytes_of(kept))
            self._newest = kept

    def _add(self, caller: str | None, size_bytes: int) -> None:
        self.recent_bytes += size_bytes
        self._held_bytes[caller] += size_bytes
        if not self._held_bytes[caller]:
            del self._held_bytes[caller]
