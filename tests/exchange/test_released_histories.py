"""At released levels, both implementations tell what the releases have told, byte for byte."""

from pathlib import Path

import pytest
from implementations import ReferenceEngine, needs_kernel
from released_histories import HISTORIES, digest

from matchengine.exchange.levels import KERNEL_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine

LINES = [line.split() for line in Path(__file__).with_name("released_histories.txt").read_text().splitlines()]
DIGESTS = {tuple(map(int, history)): released for *history, released in LINES}


@pytest.mark.parametrize("history", HISTORIES, ids=str)
@pytest.mark.ci
def test_the_reference_book_tells_what_was_released(history):
    assert digest(ReferenceEngine, *history) == DIGESTS[history]


def kernel_histories():
    """Every fourth is a quick test."""
    for number, history in enumerate(each for each in HISTORIES if each[1] >= KERNEL_LEVEL):
        yield pytest.param(history, marks=[pytest.mark.ci] if number % 4 else [])


@needs_kernel
@pytest.mark.parametrize("history", list(kernel_histories()), ids=str)
def test_the_kernel_tells_what_was_released(history):
    assert digest(MatchingEngine, *history) == DIGESTS[history]
