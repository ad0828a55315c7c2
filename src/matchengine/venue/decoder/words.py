"""The values of the protocol's enums as the words that columns have."""

from collections.abc import Callable
from functools import cache
from typing import Any

from matchengine.v1 import exchange_pb2 as pb


@cache
def word_of(enum: Any) -> Callable[[int], str]:
    """What names the values of an enum: ``stop_limit``, nothing for 0, and the number if only newer nodes know it."""
    prefix = enum.Name(0).rpartition("_")[0] + "_"
    words = {number: word.removeprefix(prefix).lower() if number else "" for word, number in enum.items()}
    return lambda number: words.get(number, str(number))


def position_side_name(position_side: int) -> str:
    """``both``, ``long`` or ``short``."""
    return pb.PositionSide.Name(position_side).removeprefix("POSITION_SIDE_").lower()
