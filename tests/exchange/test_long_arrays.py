"""Arrays of the kernel get much room at once, which costs nothing before it is used."""

from __future__ import annotations

import resource

import pytest
from librt.vecs import vec
from mypy_extensions import i32, i64, u8

from matchengine.exchange.kernel.long_arrays import add_i32, add_i64, add_u8

ROOM = 32 * 1024 * 1024


@pytest.mark.parametrize(("add", "kind"), [(add_i64, i64), (add_i32, i32), (add_u8, u8)])
def test_room_is_not_touched(add, kind):
    array = vec[kind]([0])
    faults = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    for number in range(1, 20_000):
        array = add(array, number % 256)
    pages = resource.getrusage(resource.RUSAGE_SELF).ru_minflt - faults
    assert list(array) == [number % 256 for number in range(20_000)]
    assert pages < ROOM // resource.getpagesize() // 4
