"""The requests that simulated gateways pass on, their outcomes, and the message in which they reach a node."""

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.exchange.codec import CommandRecord, ReportRecord, unpack_answer
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import SessionStatus
from matchengine.replication.sessions.keyed import IdempotencyKey
from matchengine.replication.sessions.request_table import RequestTable
from matchengine.testing.simulator.market_operator import TRADERS
from matchengine.util.decoded_types import prepared

#: The identities of the gateways, by their numbers as clients: the operators' gateway, and the public one.  The public
#: one has the certificate of a trader whose accounts the operator grants and revokes.
GATEWAYS: Final = {7: "admin desk", 9: f"trader {TRADERS[0]}"}
#: How the names of their sessions begin.
GATEWAY_SESSIONS: Final = tuple(f"{identity}/c{number}-" for number, identity in GATEWAYS.items())
#: How their messages begin, which tells them from the commands of a workload.
GATEWAY_MESSAGE: Final = b"\xffsimulated gateway"
#: The cashier's number as a client.  It sends such messages too.
CASHIER: Final = 13
#: How the names of all sessions begin whose commands have keys or tables.
KEYED_SESSIONS: Final = (*GATEWAY_SESSIONS, f"admin c{CASHIER}/")


class Request(msgspec.Struct, frozen=True, eq=False):
    """Orders of one account, for ``trader`` unless that is empty.  No other request has an order with their ids."""

    number: int
    account: int
    trader: str
    orders: Sequence[CommandRecord]
    key: IdempotencyKey | None
    deadline_ns: int

    def __str__(self) -> str:
        return f"request {self.number}"


class RequestOutcome(msgspec.Struct, frozen=True):
    """What a gateway was told about a request, by the entry at ``index``."""

    status: SessionStatus
    index: Index
    reports: Sequence[ReportRecord]


class GatewayMessage(msgspec.Struct, frozen=True, array_like=True):
    """A batch with a table of requests, or with the key and the deadline of its only request."""

    batch: bytes
    table: RequestTable | None = None
    key: IdempotencyKey | None = None
    deadline_ns: int = 0


def pack_message(message: GatewayMessage) -> bytes:
    """The message as a command of a session."""
    return GATEWAY_MESSAGE + msgspec.msgpack.encode(message)


def unpack_message(command: bytes) -> GatewayMessage:
    """The argument of :func:`pack_message`."""
    return msgspec.msgpack.decode(command.removeprefix(GATEWAY_MESSAGE), type=prepared(GatewayMessage))


def reports_of(requests: Sequence[Request], answer: bytes) -> list[list[ReportRecord]]:
    """The reports of each request in the answer to all of them, with positions that count from its first order."""
    reports = list(unpack_answer(answer)) if requests else []
    found = []
    start = 0
    for request in requests:
        stop = start + len(request.orders)
        own = [report for report in reports if start <= report.command < stop]
        found.append([replace(report, command=report.command - start) for report in own])
        start = stop
    return found
