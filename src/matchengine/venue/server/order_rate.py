"""Limits how many orders one client may send in a second, so that it does not slow down the others.

This is a rule of each node, for its own sake.  Limits that hold for an account are in the log
(``matchengine account set --max-rate``).
"""

from __future__ import annotations

import time
from collections.abc import Callable

from matchengine.errors import BusyError
from matchengine.replication.admission.client_rate import ClientRate
from matchengine.replication.auth.identity import owner_of
from matchengine.replication.sessions import SessionMachine


class OrderRate:
    """Lets each client send ``limit`` orders a second, 0: any number.

    Sessions of one certificate are one client.  Without certificates, sessions of one name are.
    """

    def __init__(self, machine: SessionMachine, limit: int, clock: Callable[[], float] = time.monotonic) -> None:
        self._machine = machine
        self._limit = limit
        self._rate = ClientRate(limit, clock)

    def take(self, session_id: int, orders: int) -> float:
        """Count orders of a session; returns the time to wait before they go on, in seconds.

        Raises BusyError, and counts nothing, if that is too long.
        """
        if not self._limit:
            return 0.0
        client = owner_of(self._machine.client_of(session_id) or "")
        wait_s = self._rate.take(client, orders)
        if wait_s is None:
            raise BusyError(
                f"orders: {client!r} sends more than {self._limit} a second, and that is the limit for one client"
            )
        return wait_s
