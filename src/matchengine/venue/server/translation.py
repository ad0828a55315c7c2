"""Checks, reads and shortens the answers of the exchange."""

import asyncio
import re
from typing import Any, Final

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, answer_header, exec_types, unpack_report
from matchengine.exchange.layout import KIND_ORDERS
from matchengine.exchange.types import ExecType
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.session_requests import NumberedRequest, SessionRequests
from matchengine.replication.server.sessions import wire_status
from matchengine.replication.sessions import SESSION_OK, decode_answer
from matchengine.util.answers import Answer, head, pieces
from matchengine.venue.typed_records import reason_name

#: Translating this many takes half a millisecond.  Between two such portions a node does other work.
REPORTS_AT_ONCE: Final = 128


def require_reports(sequence: int, answer: Answer, kind: int = KIND_ORDERS) -> None:
    """Raise InvalidArgumentError unless ``answer`` has this kind, by default that of orders and settings."""
    if answer_header(head(answer, ANSWER_HEADER_BYTES)).kind != kind:
        raise used_sequence(sequence)


def used_sequence(sequence: int) -> InvalidArgumentError:
    """The error for a request whose session has kept the answer to something else."""
    return InvalidArgumentError(f"sequence: {sequence} was used for another command, which took effect")


async def execute(
    requests: SessionRequests, request: NumberedRequest, packed: bytes, response: Any, kind: int = KIND_ORDERS
) -> Answer:
    """Propose an operator's batch, and write the sequence and the session's status into ``response``.

    Returns the answer, which has to be of this ``kind``.  It is empty unless the status is OK.
    """
    reply = decode_answer((await (await requests.propose(request, packed))).result)
    response.sequence, response.status = request.sequence, wire_status(reply.status)
    if reply.status is not SESSION_OK:
        return b""
    require_reports(request.sequence, reply.payload, kind)
    return reply.payload


def refusal(answer: Answer) -> str:
    """The reason for which the exchange refused a setting, or "".  Refusals come before all other reports."""
    first = head(answer, ANSWER_HEADER_BYTES + REPORT_BYTES)[ANSWER_HEADER_BYTES:]
    return reason_name(unpack_report(first, 0).reason) if first and first[0] == ExecType.REJECTED else ""


# --- brief answers -------------------------------------------------------------------------
# Answers for clients that hear of their orders in the feeds of the accounts.

#: Types of reports that are not in the feed of an account, or end a command there.
_OUTCOMES: Final = re.compile(b"[%c%c%c]" % (ExecType.REJECTED, ExecType.CANCEL_REJECTED, ExecType.ALL_CANCELED))
#: Looking at this many reports takes less than a millisecond; a node does other work in between.
REPORTS_PER_SCAN: Final = 8192


async def brief(answer: Answer) -> bytes:
    """The answer to a batch of orders with only the rejections and the ends of mass cancellations."""
    kept = [head(answer, ANSWER_HEADER_BYTES)]
    for place, data in enumerate(pieces(answer, REPORTS_PER_SCAN * REPORT_BYTES, ANSWER_HEADER_BYTES)):
        if place:
            await asyncio.sleep(0)
        found = [each.start() * REPORT_BYTES for each in _OUTCOMES.finditer(exec_types(data))]
        kept += [data[start : start + REPORT_BYTES] for start in found]
    return b"".join(kept)
