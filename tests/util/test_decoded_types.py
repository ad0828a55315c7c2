"""No thread gets a type that msgspec is still analysing in another one."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import msgspec

from matchengine.util.decoded_types import prepared

has_begun = Event()
has_ended = Event()
second_has_type = Event()


def slowly(kind):
    has_begun.set()
    second_has_type.wait(0.1)
    has_ended.set()
    return kind


class Inner(msgspec.Struct):
    number: slowly(int)


class Outer(msgspec.Struct):
    inner: Inner


def test_a_second_thread_waits_until_the_analysis_is_complete():
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(prepared, Outer)
        assert has_begun.wait(60)
        kind = prepared(Outer)
        was_complete = has_ended.is_set()
        second_has_type.set()
    assert was_complete
    assert first.result() is kind
    assert msgspec.json.decode(b'{"inner": {"number": 7}}', type=kind) == Outer(Inner(7))
