"""Each caller's share of the memory for request ids and other idempotency keys, as the leader counts it.

Rules of this file.  No command is proposed whose result could displace a key of the last :data:`REMEMBERED_S` seconds.
The size of a result is not known in advance, so a command in flight reserves room for the largest one.

A caller may hold a multiple of what is still free, like a queue in the shared buffer of a switch.  So a lone caller
gets most of the memory, and the heaviest caller is always refused first.  The log does not say who used a key, so the
keys of earlier leaders take room without counting against a caller.

A gateway is one caller with many clients.  Each of its accounts has a smaller share by the same rule, and counts
against the gateway's share too, so that a caller gains nothing by naming more accounts.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from matchengine.errors import BusyError
from matchengine.replication.ingress.request_ids import REMEMBERED_S
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.sessions.keyed import OVERHEAD_BYTES, KeptAnswer, bytes_of

#: A lone caller gets seven eighths of the memory.
_MAX_HELD_PER_FREE: Final = 7
#: A lone account gets a quarter.  Its gateway then stays within its own share, however much another caller takes.
_MIN_FREE_PER_HELD: Final = 3
#: How many holders the metric names.
_HEAVIEST: Final = 10
_MEBIBYTE: Final = 2**20


class Holder(NamedTuple):
    """A caller as a whole, or one of the accounts for which it sends keys."""

    caller: str
    account: int | None = None

    def __str__(self) -> str:
        caller = self.caller or "the node's own program"
        return caller if self.account is None else f"account {self.account} at {caller}"


class Reservation(NamedTuple):
    """A command in flight, with the names of its new keys.  ``by_account`` divides an answer of a gateway."""

    caller: str
    names: list[bytes]
    by_account: Callable[[KeptAnswer], Mapping[int, int]] | None = None


class IdShares:
    """Counts the recent keys of ``machine``."""

    def __init__(self, machine: SessionMachine) -> None:
        self.recent_bytes = 0
        self._machine = machine
        self._answers = machine.first_answers
        #: Who holds what in each span of the answers, by the span's position; the oldest first.
        self._charges: deque[tuple[int, Counter[Holder]]] = deque()
        self._held_bytes: Counter[Holder] = Counter()
        self._reserved_bytes: Counter[str] = Counter()
        self._released = asyncio.Event()

    def try_reserve(self, reservation: Reservation, now_ns: int) -> bool:
        """Reserve room for keys; False if commands in flight must end first, and BusyError if that cannot help."""
        self.update(now_ns)
        caller = reservation.caller
        largest_bytes = self._largest_bytes(reservation)
        held_bytes = self._held_bytes[Holder(caller)]
        free_bytes = self._free_bytes() - largest_bytes
        if held_bytes > _MAX_HELD_PER_FREE * free_bytes:
            who = "request_id: this caller" if reservation.by_account is None else "the gateway"
            raise BusyError(self._refusal(Holder(caller), who))
        held_bytes += self._reserved_bytes[caller]
        free_bytes -= self._reserved_bytes.total()
        if held_bytes > _MAX_HELD_PER_FREE * free_bytes:
            return False
        self._reserved_bytes[caller] += largest_bytes
        return True

    def refused_accounts(self, caller: str, accounts: Iterable[int], now_ns: int) -> dict[int, str]:
        """The accounts of a gateway that have used up their shares, each with the text of its error."""
        self.update(now_ns)
        max_bytes = max(self._free_bytes(), 0) // _MIN_FREE_PER_HELD
        if self._held_bytes[Holder(caller)] <= max_bytes:  # spares most batches a step for each account
            return {}
        refused = [account for account in set(accounts) if self._held_bytes[Holder(caller, account)] > max_bytes]
        return {account: self._refusal(Holder(caller, account), f"account {account}") for account in refused}

    def release(self, reservation: Reservation) -> None:
        """Replace the reservation of a command that has ended by what its keys take."""
        self._reserved_bytes -= Counter({reservation.caller: self._largest_bytes(reservation)})
        self._released.set()
        self._follow_restore()
        for kept in self._answers.kept_under(reservation.names):
            self._charge(Holder(reservation.caller), bytes_of(kept))
            if reservation.by_account is not None:
                for account, size_bytes in reservation.by_account(kept).items():
                    self._charge(Holder(reservation.caller, account), size_bytes)

    async def wait_for_release(self) -> None:
        """Wait until a command in flight ends."""
        self._released.clear()
        await self._released.wait()

    def update(self, now_ns: int) -> None:
        """Count the keys that are recent at this time."""
        self._follow_restore()
        first_span = self._answers.first_span_since(now_ns - REMEMBERED_S * 10**9)
        self.recent_bytes = self._answers.bytes_from(first_span)
        while self._charges and self._charges[0][0] < first_span:
            _, charges = self._charges.popleft()
            for holder, size_bytes in charges.items():
                self._held_bytes[holder] -= size_bytes
                if not self._held_bytes[holder]:
                    del self._held_bytes[holder]

    def heaviest(self) -> dict[str, float]:
        """The holders of the most bytes, as of the last :meth:`update`."""
        return {str(holder): size_bytes for holder, size_bytes in self._held_bytes.most_common(_HEAVIEST)}

    def _follow_restore(self) -> None:
        if self._answers is not self._machine.first_answers:
            self._answers = self._machine.first_answers
            self._charges.clear()
            self._held_bytes.clear()

    def _charge(self, holder: Holder, size_bytes: int) -> None:
        span = self._answers.newest_span
        if not self._charges or self._charges[-1][0] != span:
            self._charges.append((span, Counter()))
        self._charges[-1][1][holder] += size_bytes
        self._held_bytes[holder] += size_bytes

    def _free_bytes(self) -> int:
        return self._machine.limits.first_answers_bytes - self.recent_bytes

    def _largest_bytes(self, reservation: Reservation) -> int:
        return self._machine.limits.first_answer_bytes + OVERHEAD_BYTES * len(reservation.names)

    def _refusal(self, holder: Holder, who: str) -> str:
        """The text names no other holder, because a web client may read it."""
        held_bytes = self._held_bytes[holder]
        others_bytes = max(self.recent_bytes - held_bytes, 0)
        all_bytes = self._machine.limits.first_answers_bytes
        return (
            f"{who} has used its whole share of the cluster's {all_bytes // _MEBIBYTE} MiB for repeated requests: "
            f"its results of the last {REMEMBERED_S} s take {held_bytes / _MEBIBYTE:.1f} MiB, "
            f"and all others {others_bytes / _MEBIBYTE:.1f} MiB; try again later"
        )
