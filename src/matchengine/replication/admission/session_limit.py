"""Limits the sessions of each certificate, so that one client cannot take those of all.

Rules of this file.  This is a rule of the leader, not of the log.  A session counts from before its entry is proposed,
and until that entry has an outcome, also if its client has given up.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable

from matchengine.errors import BusyError
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.auth.identity import is_client
from matchengine.replication.sessions import SessionAnswer, SessionMachine
from matchengine.util.shielding import shield


class SessionLimit:
    """Lets each client with a certificate have ``limit`` sessions, 0: any number.  ``read_index`` is the node's."""

    def __init__(self, limit: int, read_index: Callable[[], Awaitable[object]]) -> None:
        self._limit = limit
        self._read_index = read_index
        self._opening: Counter[str] = Counter()
        #: Set when no session of the client is being opened any more.
        self._settled: dict[str, asyncio.Event] = {}

    async def admit(self, machine: SessionMachine, open_one: Callable[[], Awaitable[SessionAnswer]]) -> SessionAnswer:
        """The answer of ``open_one()``; BusyError if the caller has enough sessions in ``machine``."""
        caller = CALLER.get()
        if not self._limit or not is_client(caller):
            return await open_one()
        await self._require_room(machine, caller)
        self._opening[caller] += 1
        try:
            return await shield(open_one())
        finally:
            self._opening[caller] -= 1
            if not self._opening[caller]:
                del self._opening[caller]
                if settled := self._settled.pop(caller, None):
                    settled.set()

    async def _require_room(self, machine: SessionMachine, caller: str) -> None:
        while True:
            await self._read_index()  # a new leader may not have applied what earlier ones have opened
            count = machine.count_of(caller)
            if count >= self._limit:
                raise BusyError(
                    f"sessions: {caller} has {self._limit}, the limit for one client (--client-sessions of the node); "
                    "close those that are not needed (`matchengine session list`)"
                )
            if count + self._opening[caller] < self._limit:
                return
            # The sum may be too high: a session is in the machine before the call that opens it goes on.
            await self._settled.setdefault(caller, asyncio.Event()).wait()
