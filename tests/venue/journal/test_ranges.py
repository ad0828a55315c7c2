"""Ranges of entries behave as sets of their indexes."""

import operator
import random
from itertools import pairwise

import pytest

from matchengine.venue.journal.ranges import Range, difference, intersection, union


def indexes(ranges):
    return {index for each in ranges for index in range(each.after + 1, each.until + 1)}


@pytest.mark.parametrize(
    ("function", "of_sets"), [(union, operator.or_), (difference, operator.sub), (intersection, operator.and_)]
)
def test_the_result_is_that_of_sets_in_as_few_ranges_as_possible(function, of_sets):
    chance = random.Random(1)
    for _ in range(300):
        some, others = ([Range(chance.randrange(12), chance.randrange(12)) for _ in range(3)] for _ in range(2))
        found = function(some, others)
        assert indexes(found) == of_sets(indexes(some), indexes(others))
        assert all(a < b for a, b in pairwise(bound for each in found for bound in each))
