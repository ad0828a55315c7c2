"""Small random batches: most mistakes in the kernel show here within a second, also if it is not compiled."""

from __future__ import annotations

import pytest
import random_batches
from kernel_builds import BUILDS
from random_batches import compare

from matchengine.exchange.types import MAX_INT64

every_build = pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)
#: The smallest and the largest numbers, whose sums and products exceed 64 bits.
EXTREMES = (1, 2, 3, 7, MAX_INT64 // 3, MAX_INT64 // 2, MAX_INT64 // 2 + 1, MAX_INT64 - 1, MAX_INT64)


@pytest.mark.long(every=8)
@pytest.mark.parametrize("seed", range(8))
@every_build
def test_random_batches_equal_the_reference(build, seed):
    compare(build, seed, 40)


@pytest.mark.long(every=8)
@pytest.mark.parametrize("seed", range(8))
@every_build
def test_orders_that_nobody_sees_equal_the_reference(build, seed, monkeypatch):
    monkeypatch.setattr(random_batches, "random_batch", random_batches.random_unseen_batch)
    compare(build, seed, 40)


@pytest.mark.long(every=8)
@pytest.mark.parametrize("seed", range(8))
@every_build
def test_bands_and_stops_among_far_prices_equal_the_reference(build, seed, monkeypatch):
    monkeypatch.setattr(random_batches, "random_batch", random_batches.random_banded_batch)
    monkeypatch.setattr(random_batches, "PRICES", range(80, 121, 10))
    compare(build, seed, 40)


@pytest.mark.long(every=6)
@pytest.mark.parametrize("seed", range(6))
@every_build
def test_largest_amounts_among_far_prices_equal_the_reference(build, seed, monkeypatch):
    monkeypatch.setattr(random_batches, "random_batch", random_batches.random_capped_batch)
    monkeypatch.setattr(random_batches, "PRICES", range(40, 161, 20))
    compare(build, seed, 40, level=5, raised_after=5 * seed)


@pytest.mark.long(every=3)
@pytest.mark.parametrize("name", ["random_batch", "random_unseen_batch"])
@pytest.mark.parametrize("seed", range(3))
@every_build
def test_random_batches_at_the_released_level_equal_the_reference(build, seed, name, monkeypatch):
    monkeypatch.setattr(random_batches, "random_batch", getattr(random_batches, name))
    compare(build, seed, 40, level=4)


@pytest.mark.long(every=3)
@pytest.mark.parametrize("level", [3, 4])
@pytest.mark.parametrize("seed", range(3))
@every_build
def test_random_batches_behind_a_new_level_equal_the_reference(build, seed, level):
    compare(build, seed, 40, level, raised_after=15)


@pytest.mark.long(every=4)
@pytest.mark.parametrize("numbers", [("QUANTITIES",), ("PRICES",), ("PRICES", "QUANTITIES")], ids="-".join)
@pytest.mark.parametrize("seed", range(3))
@every_build
def test_random_batches_of_extreme_numbers_equal_the_reference(build, seed, numbers, monkeypatch):
    for name in numbers:
        monkeypatch.setattr(random_batches, name, EXTREMES)
    compare(build, seed, 40)
