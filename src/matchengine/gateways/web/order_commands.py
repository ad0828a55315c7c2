"""Sends the commands of a request, and reads what is needed before and after them.

Rules of this file.  No command is sent while the request has a parameter that nothing has read.  A request may be the
repetition of one that has been executed, here or at another gateway.  So each command has an idempotency key, and
answers are made of what the exchange has answered to that key.  What is read before a command may be the effect of its
first execution, so a request that cannot go on still asks for the first answer.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import aclosing, asynccontextmanager
from functools import partial
from typing import Final, TypeVar

from matchengine.errors import BusyError, ForbiddenError, MatchEngineError, RefusedError
from matchengine.gateways.web.api_errors import BAD_SYMBOL, UNKNOWN_ORDER, ApiError, rejection, wrong
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.order_answers import OrderList
from matchengine.gateways.web.order_lists import read_lists
from matchengine.gateways.web.order_requests import Target
from matchengine.gateways.web.outcome import api_error_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import KeyedBatch
from matchengine.venue.client.gateway_client import second_key
from matchengine.venue.client.order_checks import broken_rule
from matchengine.venue.client.order_tracker import client_id
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection, known_text, read_facts

logger = logging.getLogger(__name__)

#: How long after the deadline of a call its answer still waits for the journal.
_LATE_S: Final = 1.0
REJECTED: Final = frozenset("89")

T = TypeVar("T")


# --- before a command ----------------------------------------------------------------------


async def find(reader: ExchangeReader, target: Target) -> pb.OrderResponse:
    """An order of the account's in a market, open or not.  If there is none, the response has no ``order_id``.

    It may have another client id by now than the one that ``target`` has.
    """
    try:
        found = await reader.order(order_id=target.number, cl_ord_id=0 if target.number else target.client_id)
    except ForbiddenError:
        await reader.last_report()  # raises the same, unless only the order is that of another account
        return pb.OrderResponse()
    except RefusedError:  # the text cannot be a client id
        return pb.OrderResponse()
    if not (found.found or found.ord_status):
        return pb.OrderResponse(known_since=found.known_since)
    is_own = found.account == reader.account and target.symbol in ("", found.symbol)
    return found if is_own else pb.OrderResponse()


async def find_open(reader: ExchangeReader, target: Target) -> pb.OrderResponse | ApiError:
    """An open order, or why there is none."""
    found = await find(reader, target)
    if found.found and target.client_id in ("", client_id(found)):
        return found
    return target.other_name() if found.found and target.number else target.not_there(UNKNOWN_ORDER, "an open order")


async def read_market(reader: ExchangeReader, symbol: str) -> pb.InstrumentStatusResponse | ApiError:
    """The rules and the last price of a market as they are now, or why there are none."""
    try:
        return await reader.instrument_status(symbol)
    except (BusyError, ForbiddenError):
        raise
    except RefusedError:
        return ApiError(*BAD_SYMBOL, detail=wrong("symbol", symbol, "is not listed"))


def filter_failure(order: pb.NewOrder, market: pb.InstrumentStatusResponse) -> ApiError | None:
    """The error with which the exchange would reject an order, whatever the book and the account have."""
    if reason := broken_rule(order, market):
        return rejection(reason, explain_rejection(pb.Command(new_order=order), reason, RejectionFacts(status=market)))
    return None


# --- commands ------------------------------------------------------------------------------


async def send(gateway: WebGateway, call: Call, step: str, commands: Sequence[pb.Command]) -> pb.SubmitResponse:
    """The first answer to a step of the call; it has no reports if that was to no commands."""
    call.parameters.require_all_read()
    key = call.idempotency_key(step)
    answer = await gateway.orders.send(KeyedBatch(commands, key), call.deadline_s)
    # The answer to a batch without commands does not say whose it is.
    is_own = any(each.account == call.account for each in answer.reports) if answer.reports else not call.is_name_shared
    if is_own:
        return answer
    # An account with the same secret may have used the key first.  The cluster itself tells the two apart only from
    # library level 5 on, and only if both batches have commands.
    return await gateway.orders.send(KeyedBatch(commands, second_key(key, call.account)), call.deadline_s)


async def execute(
    gateway: WebGateway, call: Call, step: str, command: pb.Command | ApiError, refusal: tuple[int, str] = UNKNOWN_ORDER
) -> pb.SubmitResponse:
    """The first answer to a step, or ApiError for its rejection.

    ``command`` is an error if there is none to send.  ``refusal`` is told if there was none at the first time.
    """
    answer = await send(gateway, call, step, [] if isinstance(command, ApiError) else [command])
    if not answer.reports:
        raise command if isinstance(command, ApiError) else ApiError(*refusal)
    if (first := answer.reports[0]).exec_type in REJECTED:
        raise await why(gateway, call, None if isinstance(command, ApiError) else command, first)
    return answer


async def why(gateway: WebGateway, call: Call, command: pb.Command | None, rejected: pb.Report) -> ApiError:
    """The error for a rejected command.  The figures of rules take several reads, for which bots should not wait."""
    if (text := known_text(rejected)) or command is None:
        return rejection(rejected.reason, text)
    facts = await read_facts(gateway.reader_of(call), command) if call.wants_figures else RejectionFacts()
    return rejection(rejected.reason, explain_rejection(command, rejected.reason, facts))


async def result_or_error(doing: Awaitable[T]) -> T | ApiError:
    """The outcome of one of several steps."""
    try:
        return await doing
    except (ApiError, MatchEngineError) as error:
        return api_error_of(error)


# --- after a command -----------------------------------------------------------------------


@asynccontextmanager
async def _if_in_time(gateway: WebGateway, call: Call) -> AsyncIterator[ExchangeReader]:
    """A reader whose failure only ends the block: the command has taken effect, and its caller must hear of that."""
    try:
        async with asyncio.timeout_at(call.deadline_s + _LATE_S):
            yield gateway.reader_of(call, gateway.orders.leader)
    except (MatchEngineError, TimeoutError) as error:
        logger.warning("an answer lacks what only the journal tells: %(why)s", {"why": str(error) or "no answer"})


async def in_full(
    gateway: WebGateway, call: Call, answer: pb.SubmitResponse, reports: Sequence[pb.Report]
) -> list[pb.Report]:
    """Some of the ``reports`` of an answer, which are of one kind and market, as the journal has them.

    Those that it does not tell in time have no ``sequence`` and no state of their order.
    """
    time, first = answer.exchange_time, reports[0]
    order_id = first.order_id if first.order_id == reports[-1].order_id else 0
    found: dict[object, pb.Report] = {}
    async with _if_in_time(gateway, call) as reader:
        query = partial(reader.past_reports, symbol=first.symbol, order_id=order_id, since=time, until=time + 1)
        async with aclosing(reader.pages(query)) as pages:
            async for page in pages:
                found |= {_event_of(report): report for report in page.reports if report.index == answer.index}
    for report in reports:
        report.index, report.exchange_time = answer.index, time
    return [found.get(_event_of(report), report) for report in reports]


def _event_of(report: pb.Report) -> object:
    """What tells a report from the others of its log entry."""
    return report.order_id, report.exec_type, report.trade_id, report.leaves_qty


async def with_lists(
    gateway: WebGateway, call: Call, answer: pb.SubmitResponse, reports: Sequence[pb.Report]
) -> list[tuple[pb.Report, OrderList | None]]:
    """:func:`in_full`, each report with the list of its order."""
    orders, lists = await in_full(gateway, call, answer, reports), {}
    async with _if_in_time(gateway, call) as reader:
        lists = await read_lists(reader, orders)
    return [(order, lists.get(order.order_id)) for order in orders]
