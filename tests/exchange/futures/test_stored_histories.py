"""At a released level, the clearing house tells what the release has told, byte for byte."""

import pytest
from implementations import ReferenceEngine, limited_work
from stored_histories import HISTORIES, execute, read_histories

from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.matching_engine import MatchingEngine
from tiers import ci, nightly

pytestmark = pytest.mark.parametrize("level", [10, 11, 12, 13, 14, 15])


def replay(build, level, number):
    engine = build(level=level, is_recorded=True)
    for index, batch in enumerate(read_histories(level)[number], 1):
        reports, checksum = execute(engine, batch.packed, batch.time, index)
        assert checksum == batch.checksum, f"batch {index} differs; its reports: {[*unpack_full_reports(reports)]}"
    engine.check()


@pytest.mark.parametrize("number", [*range(4), *ci(range(4, HISTORIES))])
def test_a_stored_history_has_its_released_results(level, number):
    replay(MatchingEngine, level, number)


@pytest.mark.parametrize("number", [*ci(range(4)), *nightly(range(4, HISTORIES))])
def test_the_reference_book_has_them_in_the_smallest_steps(level, number):
    with limited_work(1):
        replay(ReferenceEngine, level, number)
