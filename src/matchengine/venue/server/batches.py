"""Rules on packed batches, checked before anything gets into the log."""

import time
from collections.abc import Callable

from matchengine.errors import BusyError
from matchengine.exchange.codec import BATCH_HEADER_BYTES, COMMAND_BYTES, batch_header, command_types
from matchengine.exchange.grants import unpack_traders
from matchengine.exchange.layout import (
    KIND_ORDERS,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
    KIND_TRADERS,
    MAX_BATCH_BYTES,
    VERSION,
    few_orders,
)
from matchengine.exchange.types import CommandType
from matchengine.replication.admission.quotas import ClientRate
from matchengine.replication.auth.identity import owner_of
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.sessions import SessionMachine


def check_size(field: str, size: int) -> None:
    """Raise InvalidArgumentError for a batch that does not fit one log entry."""
    require_at_most(field, size, MAX_BATCH_BYTES, "bytes", "; split the batch")


def check_orders(batch: bytes) -> int:
    """The number of commands; InvalidArgumentError unless this is a well-formed batch of orders of our layout."""
    if few := few_orders(batch):
        return few
    check_size("packed", len(batch))
    if len(batch) < BATCH_HEADER_BYTES:
        raise InvalidArgumentError(f"packed: {len(batch)} bytes are fewer than the {BATCH_HEADER_BYTES} of the header")
    header = batch_header(batch)
    if header.version != VERSION:
        rule = f"is above {VERSION}, the newest known here" if header.version > VERSION else f"is not {VERSION}"
        raise InvalidArgumentError(f"packed: layout version {header.version} {rule}")
    if header.kind != KIND_ORDERS:
        raise InvalidArgumentError(f"packed: kind {header.kind} is not {KIND_ORDERS}, a batch of orders")
    if header.reserved:
        raise InvalidArgumentError(f"packed: reserved {header.reserved} is not 0")
    count = header.count
    if len(batch) != BATCH_HEADER_BYTES + count * COMMAND_BYTES:
        raise InvalidArgumentError(
            f"packed: {len(batch)} bytes are not a header of {BATCH_HEADER_BYTES} "
            f"and {count} commands of {COMMAND_BYTES}"
        )
    return count


def check_gateway_orders(batch: bytes) -> int:
    """As :func:`check_orders`, for any kind with orders.  The exchange itself checks what follows their records."""
    check_size("packed", len(batch))
    try:
        header = batch_header(_orders_in(batch))
    except ValueError as error:
        raise InvalidArgumentError(f"packed: {error}") from None
    check_layout(batch)
    if header.kind not in (KIND_ORDERS, KIND_TEXT_ORDERS, KIND_SESSION_ORDERS):
        raise InvalidArgumentError(f"packed: kind {header.kind} is not that of a batch of orders")
    return len(types_in(batch))


def types_in(batch: bytes) -> bytes:
    """The type of each command in a checked batch of orders."""
    orders = _orders_in(batch)
    end = BATCH_HEADER_BYTES + batch_header(orders).count * COMMAND_BYTES
    return command_types(orders[BATCH_HEADER_BYTES:end]).replace(bytes([CommandType.TERMS]), b"")


def _orders_in(batch: bytes) -> bytes:
    return unpack_traders(batch)[1] if batch_header(batch).kind == KIND_TRADERS else batch


def check_layout(command: bytes) -> None:
    """Raise InvalidArgumentError for a batch of a newer layout: a replica that cannot execute it would stop."""
    if command and command[0] > VERSION:
        raise InvalidArgumentError(f"command: layout version {command[0]} is above {VERSION}, the newest known here")


# --- order rate ----------------------------------------------------------------------------
# Limits how many orders one client may send in a second, so that it does not slow down the others.
#
# This is a rule of each node, for its own sake.  Limits that hold for an account are in the log (``matchengine account
# set --max-rate``).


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
