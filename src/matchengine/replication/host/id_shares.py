"""Each caller's share of the memory for request ids and other idempotency keys, as the leader counts it.

Rules of this file.  No command is proposed whose result could displace a key of the last :data:`REMEMBERED_S` seconds.
The size of a result is not known in advance, so a command in flight reserves room for the largest one.

A caller may hold a multiple of the memory that is still free, like a queue in the shared buffer of a network switch.
So a lone caller gets most of the memory, and the heaviest caller is always refused first.  The log does not record who
used a key, so keys from earlier leaders take up room without counting against any caller.

A gateway is one caller with many clients.  Each of its accounts also counts against the gateway's share, so that a
caller gains nothing by naming more accounts.  An account may hold a fraction of the gateway's remaining room, so heavy
accounts are refused before the whole gateway is.

Whoever is above a share must still be able to cancel orders, so cancels may use a larger share.  An account's cancels
above its share count separately, so that only its own flood of cancels can use up their room.

Each kept answer is charged only once, even if a retry of a request in flight puts its key into two reservations.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Container, Iterable, Mapping
from heapq import nlargest
from operator import itemgetter
from typing import Final, NamedTuple

from matchengine.errors import BusyError
from matchengine.replication.ingress.request_ids import REMEMBERED_S
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.sessions.keyed import OVERHEAD_BYTES, KeptAnswer, bytes_of

#: A caller may hold this multiple of the free memory, so a lone caller gets seven eighths of the total.
_MAX_HELD_PER_FREE: Final = 7
#: The same for cancels, which thus find half of the memory that a lone caller leaves free.
CANCELS_HELD_PER_FREE: Final = 15
#: An account may hold this fraction of its gateway's remaining room, so a lone account gets a quarter of the memory.
_MAX_HELD_PER_ROOM: Final = 2 / 5
#: The same ratio for a gateway's spare share, which thus gets a quarter of what all other holders leave free.
_SPARE_HELD_PER_FREE: Final = 1 / 3
#: How many holders the metric names.
_HEAVIEST: Final = 10
_MEBIBYTE: Final = 2**20

#: A caller and one of the accounts for which it sends keys; the account is None for the caller's total.
type _Holder = tuple[str, int | None]


class Reservation(NamedTuple):
    """A command in flight, with the names of its new keys.

    For a gateway, ``by_account(answer)`` returns how many bytes of a kept answer to charge to each account.  The
    accounts in ``only_cancelling`` are above a share, so the command has only their cancels.
    """

    caller: str
    names: list[bytes]
    by_account: Callable[[KeptAnswer], Mapping[int, int]] | None = None
    max_held_per_free: float = _MAX_HELD_PER_FREE
    only_cancelling: Container[int] = ()


def from_spare_share(caller: str, names: list[bytes]) -> Reservation:
    """A reservation in a gateway's small spare share, which is for requests that belong to no account."""
    return Reservation(f"no account at {caller}", names, max_held_per_free=_SPARE_HELD_PER_FREE)


class _Charges(NamedTuple):
    """The bytes of each holder in the span of answers at position ``span``, and the first key of each answer."""

    span: int
    held_bytes: defaultdict[_Holder, int]
    names: list[bytes]


class IdShares:
    """Counts the recent keys of ``machine``."""

    def __init__(self, machine: SessionMachine) -> None:
        self.recent_bytes = 0
        self._machine = machine
        self._answers = machine.first_answers
        #: The oldest first.
        self._charges: deque[_Charges] = deque()
        self._charged_names: set[bytes] = set()
        self._held_bytes: defaultdict[_Holder, int] = defaultdict(int)
        self._reserved_bytes: dict[str, int] = {}
        self._released = asyncio.Event()

    def try_reserve(self, reservation: Reservation, now_ns: int) -> bool:
        """Reserve room for keys; returns False if commands in flight must end first.

        Raises BusyError if the caller's share is used up even without the commands in flight.
        """
        self.update(now_ns)
        caller = reservation.caller
        largest_bytes = self._largest_bytes(reservation)
        held_bytes = self._held_bytes.get((caller, None), 0)
        free_bytes = self._free_bytes() - largest_bytes
        if held_bytes > reservation.max_held_per_free * free_bytes:
            who = "request_id: this caller" if reservation.by_account is None else "the gateway"
            raise BusyError(self._refusal(held_bytes, who))
        reserved_bytes = self._reserved_bytes.get(caller, 0)
        free_bytes -= sum(self._reserved_bytes.values())
        if held_bytes + reserved_bytes > reservation.max_held_per_free * free_bytes:
            return False
        self._reserved_bytes[caller] = reserved_bytes + largest_bytes
        return True

    def refused_accounts(
        self, caller: str, accounts: Iterable[int], now_ns: int, *, for_cancels: bool = False
    ) -> dict[int, str]:
        """The accounts of a gateway that have used up their shares, each with the text of its error."""
        self.update(now_ns)
        gateway_bytes = self._held_bytes.get((caller, None), 0)
        held_per_free = CANCELS_HELD_PER_FREE if for_cancels else _MAX_HELD_PER_FREE
        # Each byte that the gateway takes also reduces the free memory, and with it the gateway's share.
        room_bytes = (held_per_free * self._free_bytes() - gateway_bytes) / (held_per_free + 1)
        max_bytes = max(room_bytes, 0) * _MAX_HELD_PER_ROOM
        if gateway_bytes <= max_bytes:  # fast path: no account can be above its share
            return {}
        holder = _cancels_at(caller) if for_cancels else caller
        return {
            account: self._refusal(held_bytes, f"account {account}")
            for account in set(accounts)
            if (held_bytes := self._held_bytes.get((holder, account), 0)) > max_bytes
        }

    def release(self, reservation: Reservation) -> None:
        """Release the reservation of a command that has ended, and charge the bytes that its keys really take."""
        reserved_bytes = self._reserved_bytes.pop(reservation.caller, 0) - self._largest_bytes(reservation)
        if reserved_bytes > 0:
            self._reserved_bytes[reservation.caller] = reserved_bytes
        self._released.set()
        self._follow_restore()
        for kept in self._answers.kept_under(reservation.names):
            if kept.names[0] not in self._charged_names:
                self._charge(reservation, kept)

    async def wait_for_release(self) -> None:
        """Wait until a command in flight ends."""
        self._released.clear()
        await self._released.wait()

    def update(self, now_ns: int) -> None:
        """Recount the recent keys as of ``now_ns``, and drop the charges for older ones."""
        self._follow_restore()
        first_span = self._answers.first_span_since(now_ns - REMEMBERED_S * 10**9)
        self.recent_bytes = self._answers.bytes_from(first_span)
        while self._charges and self._charges[0].span < first_span:
            charges = self._charges.popleft()
            self._charged_names.difference_update(charges.names)
            for holder, size_bytes in charges.held_bytes.items():
                self._held_bytes[holder] -= size_bytes
                if not self._held_bytes[holder]:
                    del self._held_bytes[holder]

    def heaviest(self) -> dict[str, float]:
        """The holders of the most bytes, as of the last :meth:`update`."""
        heaviest = nlargest(_HEAVIEST, self._held_bytes.items(), key=itemgetter(1))
        return {_name_of(*holder): size_bytes for holder, size_bytes in heaviest}

    def _follow_restore(self) -> None:
        if self._answers is not self._machine.first_answers:
            self._answers = self._machine.first_answers
            self._charges.clear()
            self._charged_names.clear()
            self._held_bytes.clear()

    def _charge(self, reservation: Reservation, kept: KeptAnswer) -> None:
        span = self._answers.newest_span
        if not self._charges or self._charges[-1].span != span:
            self._charges.append(_Charges(span, defaultdict(int), []))
        _, held_in_span, names = self._charges[-1]
        name = kept.names[0]
        names.append(name)
        self._charged_names.add(name)
        caller = reservation.caller
        parts: list[tuple[_Holder, int]] = [((caller, None), bytes_of(kept))]
        if reservation.by_account is not None:
            for account, size_bytes in reservation.by_account(kept).items():
                parts.append(((caller, account), size_bytes))
                if account in reservation.only_cancelling:
                    parts.append(((_cancels_at(caller), account), size_bytes))
        for holder, size_bytes in parts:
            held_in_span[holder] += size_bytes
            self._held_bytes[holder] += size_bytes

    def _free_bytes(self) -> int:
        return self._machine.limits.first_answers_bytes - self.recent_bytes

    def _largest_bytes(self, reservation: Reservation) -> int:
        return self._machine.limits.first_answer_bytes + OVERHEAD_BYTES * len(reservation.names)

    def _refusal(self, held_bytes: int, who: str) -> str:
        """The error text for ``who``.  It names no other holder, because a web client may read it."""
        others_bytes = max(self.recent_bytes - held_bytes, 0)
        all_bytes = self._machine.limits.first_answers_bytes
        return (
            f"{who} has used its whole share of the cluster's {all_bytes // _MEBIBYTE} MiB for repeated requests: "
            f"its results of the last {REMEMBERED_S} s take {held_bytes / _MEBIBYTE:.1f} MiB, "
            f"and all others {others_bytes / _MEBIBYTE:.1f} MiB; try again later"
        )


def _cancels_at(caller: str) -> str:
    return f"{caller}, for cancels above a share"


def _name_of(caller: str, account: int | None) -> str:
    name = caller or "the node's own program"
    return name if account is None else f"account {account} at {name}"
