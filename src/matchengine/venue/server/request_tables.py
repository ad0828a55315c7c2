"""The table of a batch that has the requests of many clients of a gateway, and the statuses in its answer."""

from collections.abc import Sequence
from typing import Final

import msgspec

from matchengine.exchange.codec import batch_header, pack_answer
from matchengine.exchange.layout import KIND_TRADERS
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.sessions import SESSION_OK, SessionAnswer
from matchengine.replication.sessions.request_table import (
    MAX_REQUESTS,
    RequestTable,
    pack_table,
    split_statuses,
)
from matchengine.util.decoded_types import prepared
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.batches import check_gateway_orders, check_size
from matchengine.venue.server.translation import used_sequence

#: For a batch of which no request was executed.
_NO_REPORTS: Final = pack_answer(b"", 0)
#: A deadline that every command misses.
LONG_AGO_NS: Final = 1


def checked_table(request: pb.SubmitRequest) -> RequestTable:
    """The table of a request; InvalidArgumentError unless it is valid and fits the batch."""
    if not (request.packed and request.HasField("listing")) or request.HasField("key") or request.deadline:
        raise InvalidArgumentError("requests: they need packed and listing, and exclude key and deadline")
    if request.commands:
        raise InvalidArgumentError("packed: given together with commands; a request has exactly one of the two")
    given = request.requests
    columns: tuple[Sequence[object], ...] = (given.sizes, given.deadlines, given.keys, given.made_times, given.owners)
    require_at_most("requests", max(map(len, columns)), MAX_REQUESTS, "requests", "; split the batch")
    try:
        table = msgspec.convert([column[:] for column in columns], prepared(RequestTable))
    except msgspec.ValidationError as error:
        raise InvalidArgumentError(f"requests: {error}; the fields count from 0") from None
    count = check_gateway_orders(request.packed)
    if (kind := batch_header(request.packed).kind) != KIND_TRADERS:
        raise InvalidArgumentError(f"packed: kind {kind} is not {KIND_TRADERS}, which a batch of requests needs")
    if (total := sum(table.sizes)) != count:
        raise InvalidArgumentError(f"requests.sizes: their sum {total} is not the {count} commands of packed")
    check_size("packed and requests", len(request.packed) + len(pack_table(table)))
    return table


def all_late(table: RequestTable) -> RequestTable:
    """The table for a batch that must not be executed.  A late request uses no key, and never reaches the exchange."""
    return msgspec.structs.replace(table, deadlines=[LONG_AGO_NS] * len(table.sizes))


def take_statuses(request: pb.SubmitRequest, reply: SessionAnswer) -> tuple[bytes, SessionAnswer]:
    """The statuses of the requests, if the batch has a table, and the reply as a batch without one gets it."""
    if reply.status is not SESSION_OK or not request.HasField("requests"):
        return b"", reply
    found = split_statuses(reply.payload, len(request.requests.sizes))
    if found is None:
        raise used_sequence(request.sequence)
    statuses, answer = found
    return statuses, msgspec.structs.replace(reply, payload=answer or _NO_REPORTS)
