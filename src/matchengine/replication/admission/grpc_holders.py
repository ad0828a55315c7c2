"""Estimates what gRPC holds for each connection: from its open calls, and from the bytes that no call has read."""

from __future__ import annotations

from functools import partial
from typing import Final

from matchengine.replication.admission.accepted_connections import AcceptedConnections, OpenConnection
from matchengine.replication.admission.memory_watch import Holder
from matchengine.replication.admission.open_calls import CallsOfConnection, OpenCalls

#: What a connection or an open call takes by itself.
_OWN_BYTES: Final = 32 * 1024
#: What a call holds at most of requests: one message, and the window of flow control.
_MOST_UNREAD_BYTES: Final = 8 * 2**20


async def grpc_holders(accepted: AcceptedConnections, calls: OpenCalls, *, has_certificates: bool) -> list[Holder]:
    """The connections of clients.  Without certificates, each one without a call of a client may be that of a peer."""
    found = []
    for connection in await accepted.among(accepted.handles()):
        its_calls = calls.by_connection.get(connection.name)
        if its_calls is not None or (has_certificates and connection.name not in calls.of_nodes):
            its_calls = its_calls or CallsOfConnection("")
            client = its_calls.caller or connection.peer[0]
            found.append(Holder(client, _held_bytes(connection, its_calls), partial(accepted.end, connection)))
    return found


def _held_bytes(connection: OpenConnection, calls: CallsOfConnection) -> int:
    # The difference also has the framing, and requests of earlier calls: it is too large for an old connection.
    unread = connection.received - connection.unread - calls.read
    # One more than the known calls: gRPC also holds those that it refuses by itself.
    count = calls.count + 1
    return count * _OWN_BYTES + max(min(unread, count * _MOST_UNREAD_BYTES), 0)
