"""The slots of a session's window, each of which holds one unanswered command or one batch of them."""

import asyncio
from collections.abc import Awaitable, Callable
from math import inf
from typing import Any

from matchengine.replication.client.commands.tickets import Ticket
from matchengine.replication.client.pace import Pace, TooLateError


class Slots:
    """Hands out ``count`` slots in the order of the calls, and alone frees them.  For ``route`` see :class:`Pace`."""

    def __init__(self, count: int, route: Callable[[], object]) -> None:
        self._free = asyncio.Semaphore(count)
        self._pace = Pace(route)
        #: The callers that hold a slot or wait for one.
        self._users = 0
        self._newest_deadline_s = inf

    async def fill[T: Ticket[Any] | None](self, enqueue: Callable[[], Awaitable[T]], deadline_s: float = inf) -> T:
        """Wait for a slot, and then for ``enqueue()``.  If that returns a ticket, the slot is held until it ends."""
        self._users += 1
        self._newest_deadline_s = deadline_s
        try:
            await self._free.acquire()
        except BaseException:
            self._leave()
            raise
        ticket = None
        try:
            ticket = await enqueue()
        finally:
            if ticket is None:
                self._release()
        if ticket is not None:
            slot = object()  # not the ticket, which would then refer to itself
            clock = ticket.future.get_loop().time
            if self._pace.began(slot, clock()):
                ticket.on_end += (lambda: self._pace.ended(slot, clock()),)
            ticket.on_end += (self._release,)
        return ticket

    def require_time(self, deadline_s: float, timeout_s: float) -> None:
        """Raise TooLateError if a command that is sent now would be answered after its deadline."""
        now_s = asyncio.get_running_loop().time()
        if deadline_s - now_s < self._pace.needed_s(timeout_s, self._newest_deadline_s - now_s):
            raise TooLateError

    def _release(self) -> None:
        self._free.release()
        self._leave()

    def _leave(self) -> None:
        self._users -= 1
        if not self._users:
            self._pace.forget()
