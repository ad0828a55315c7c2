"""The order in which a strict gateway handles the requests that change an account.

Rules of this file.  Requests take turns as they arrive, so that none overtakes another that has to wait for a read.  A
request that has queued its commands passes its turn on, and is then in flight.  A refused request changes nothing, so
nobody waits until its refusal is logged.  Any other request has its turn until it ends.  A request is known by its
task.
"""

import asyncio

from matchengine.gateways.web.server.order_session import before_sending


class RequestTurns:
    """The turns of one account's requests."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._holder: object = None
        #: How many new orders each request in flight has.
        self._in_flight: dict[object, int] = {}
        self._landed = asyncio.Event()

    @property
    def orders_in_flight(self) -> int:
        """The new orders of requests that have passed their turn on, and have not ended."""
        return sum(self._in_flight.values())

    async def take(self, deadline_s: float) -> None:
        """Wait for the turn; :meth:`end` has to follow.  ApiError at the event loop's ``deadline_s``."""
        if self._lock.locked():
            async with before_sending(deadline_s):
                await self._lock.acquire()
        else:
            await self._lock.acquire()
        self._holder = asyncio.current_task()

    async def wait_for_earlier(self) -> None:
        """Wait until no request is in flight, so that reads show what all earlier requests have done."""
        while self._in_flight:
            self._landed.clear()
            await self._landed.wait()

    def pass_on(self, new_orders: int) -> None:
        """The caller has queued its commands, so the next request may go on, unless it does already."""
        if self._holder is asyncio.current_task():
            self._in_flight[self._holder] = new_orders
            self._holder = None
            self._lock.release()

    def end(self) -> None:
        """The caller's request has ended, or will change nothing.  It may call this again."""
        request = asyncio.current_task()
        if request is self._holder:
            self._holder = None
            self._lock.release()
        else:
            self._in_flight.pop(request, None)
            self._landed.set()
