"""Answers the queries of one request, and lets the node's event loop run between them.

Rules of this file.  Each query sees a readable state that is no older than the read index.  The first query always gets
its outcome, and a query that fails changes the outcome of no other.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.replication.ingress.read_stream import MAX_UNSENT_BYTES

#: After running queries for this long, a batch yields to heartbeats, commands and other clients' reads.
MAX_TURN_S: Final = 0.005
#: A batch stops once its answers reach this size, because the node holds the whole response in memory.
MAX_BATCH_BYTES: Final = MAX_UNSENT_BYTES


async def answer_batch(
    queries: Iterable[bytes],
    answer: Callable[[bytes], bytes],
    clock: Callable[[], float],
    next_turn: Callable[[], Awaitable[None]],
) -> tuple[list[bytes], dict[int, MatchEngineError]]:
    """The answers to as many ``queries`` as fit into one response, and the errors by position.

    The answer to a failed query is ``b""``.  The machine must be readable when this function is called, and whenever
    ``next_turn()`` returns.
    """
    answers: list[bytes] = []
    errors: dict[int, MatchEngineError] = {}
    size = 0
    turn_end_s = clock() + MAX_TURN_S
    for position, query in enumerate(queries):
        if position and clock() >= turn_end_s:
            await next_turn()
            turn_end_s = clock() + MAX_TURN_S
        try:
            found = answer(query)
            size += len(found)
        except MatchEngineError as error:
            found = b""
            errors[position] = error
            size += len(str(error))
        answers.append(found)
        if size >= MAX_BATCH_BYTES:
            break
    return answers, errors
