"""Serves a request with several queries, and counts each of them in the quotas and the metrics."""

import asyncio
from collections.abc import Callable, Collection
from time import perf_counter
from typing import TYPE_CHECKING, Final

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.caller import CLIENT
from matchengine.replication.contracts.reads import MAX_READS
from matchengine.replication.ingress.query_batch import answer_batch
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.server.errors import failure_of
from matchengine.v1.machine_pb2 import QueryRequest, QueryResponse

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

_METHOD: Final = "matchengine.v1.Machine/Query"
#: What each further query counts against its client's rate of calls.  Unlike a read on a stream, it needs no task and
#: no check of its own.
_FURTHER_QUERY: Final = 0.01


async def serve_batch(node: RaftNode, request: QueryRequest, answer: Callable[[bytes], bytes]) -> QueryResponse:
    """See ``QueryRequest.further`` in ``proto/matchengine/v1/machine.proto``."""
    require_at_most("further", len(request.further), MAX_READS - 1, "queries")
    limits = node.admission.calls
    client = CLIENT.get()
    with limits.further_calls(client, len(request.further)) as admitted:
        index = await node.read_index()

        async def next_turn() -> None:
            nonlocal index
            await asyncio.sleep(0)
            index = await node.wait_applied(index)  # a command or a snapshot may have begun meanwhile

        # Before the work, because a client can cancel its request between two turns.
        limits.charge(client, admitted * _FURTHER_QUERY)
        queries = (request.query, *request.further[:admitted])
        answers, errors = await answer_batch(queries, answer, perf_counter, next_turn)
    _count(node, len(answers), errors.values())
    # An exception's text may have lone surrogates, which protobuf refuses.
    refusals = {position: str(error).encode(errors="replace").decode() for position, error in errors.items()}
    return QueryResponse(index=index, answers=answers, refusals=refusals)


def _count(node: RaftNode, queries: int, errors: Collection[MatchEngineError]) -> None:
    measurements = node.group.measurements
    if measurements is None:
        return
    ended = measurements.calls.ended
    ended[_METHOD, "OK"] += queries - len(errors) - 1  # the request itself is about to be counted as OK
    ended.update((_METHOD, failure_of(error).code.name) for error in errors)
