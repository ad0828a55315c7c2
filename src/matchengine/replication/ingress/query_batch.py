"""Answers the queries of one request, as far as that keeps the node's event loop free and the response small.

Rules of this file.  The first query always gets its outcome, so a client that asks again for the rest makes progress.
A query that fails changes the outcome of no other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from matchengine.errors import MatchEngineError

#: No further query begins after this time, because heartbeats, commands and finished answers are waiting.
MAX_BATCH_S: Final = 0.005
#: Nor after answers of this size, so that the batches that a client has in flight fit into the buffer of its stream.
MAX_BATCH_BYTES: Final = 512 * 1024


def answer_batch(
    queries: Iterable[bytes], answer: Callable[[bytes], bytes], clock: Callable[[], float]
) -> tuple[list[bytes], dict[int, MatchEngineError]]:
    """The answers to the first of ``queries``, and the errors by position.  A query with an error has ``b""``."""
    answers: list[bytes] = []
    errors: dict[int, MatchEngineError] = {}
    size = 0
    end_s = clock() + MAX_BATCH_S
    for position, query in enumerate(queries):
        try:
            found = answer(query)
            size += len(found)
        except MatchEngineError as error:
            found = b""
            errors[position] = error
            size += len(str(error))
        answers.append(found)
        if size >= MAX_BATCH_BYTES or clock() >= end_s:
            break
    return answers, errors
