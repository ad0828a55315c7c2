"""Every call of a book takes the same times, and every kind of copy keeps a subclass's slots."""

import copy
import pickle
import threading
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal

import numpy as np
import pytest

from matchengine import BUY, OrderBook

MORNING = datetime(2024, 3, 1, 10, tzinfo=UTC)
MORNING_NS = 1_709_287_200 * 10**9


def by_advance(given):
    book = OrderBook()
    book.advance_to(given)
    return book.time


def by_expiry(given):
    book = OrderBook()
    book.limit(BUY, 1, 10, expire_time=given)
    wanted = OrderBook().replay(side=[BUY], quantity=[1], price=[10], time=[given]).times[0]
    book.advance_to(wanted - 1)
    assert len(book) == 1
    book.advance_to(wanted)
    assert len(book) == 0
    return wanted


def by_until(given):
    book = OrderBook()
    book.replay(side=[BUY], quantity=[1], price=[10], time=[0], until=given)
    return book.time


def by_table(given):
    book = OrderBook()
    book.replay(side=[BUY], quantity=[1], price=[10], time=[given])
    return book.time


every_call = pytest.mark.parametrize("call", [by_advance, by_expiry, by_until, by_table])


@every_call
@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        (7, 7),
        (np.int32(7), 7),
        (7.0, 7),
        (np.float32(7), 7),
        (2.0**53 - 1, 2**53 - 1),
        (Decimal("7.0"), 7),
        (timedelta(hours=10), 36_000 * 10**9),
        (np.timedelta64(5, "s"), 5 * 10**9),
        (np.timedelta64(5, "ms"), 5 * 10**6),
        (np.timedelta64(5, "us"), 5_000),
        (np.timedelta64(5, "ns"), 5),
        (np.timedelta64(5, "10s"), 50 * 10**9),
        (MORNING, MORNING_NS),
        (np.datetime64("2024-03-01T10:00"), MORNING_NS),
    ],
)
def test_a_time_means_the_same_to_every_call(call, given, wanted):
    assert call(given) == wanted


@every_call
def test_the_times_of_pandas_keep_their_nanoseconds(call):
    pd = pytest.importorskip("pandas")
    assert call(pd.Timestamp(MORNING_NS + 7, tz="Asia/Tokyo")) == MORNING_NS + 7
    assert call(pd.Timestamp(MORNING).as_unit("s")) == MORNING_NS
    assert call(pd.Timedelta(1_007)) == 1_007
    with pytest.raises(ValueError, match="is not from 0 to"):
        OrderBook().advance_to(pd.Timestamp(datetime(2300, 1, 1, tzinfo=UTC)))


@every_call
@pytest.mark.parametrize(
    ("given", "error", "text"),
    [
        (7.5, TypeError, "not a whole number"),
        (2.0**53, ValueError, "may have been rounded"),
        (np.float32(2**24), ValueError, "may have been rounded"),
        ("10:00", TypeError, "is a text"),
        (time(10), TypeError, "time of day"),
        (MORNING.replace(tzinfo=None), ValueError, "no time zone"),
        (timedelta(seconds=-1), ValueError, "is not from 0"),
        (np.datetime64("2500-01-01"), ValueError, "is not from 0"),
    ],
)
def test_every_call_refuses_the_same_times(call, given, error, text):
    with pytest.raises(error, match=text):
        call(given)


class Slotted(OrderBook):
    __slots__ = ("__private", "lock", "other", "tape", "unset")

    def __init__(self):
        super().__init__()
        self.__private = 1
        self.tape = self.same_tape = [self]

    def private(self):
        return self.__private


@pytest.mark.parametrize("duplicate", [OrderBook.copy, copy.deepcopy, lambda book: pickle.loads(pickle.dumps(book))])
def test_slots_are_kept(duplicate):
    book = Slotted()
    book.other = Slotted()
    book.other.other = book
    twin = duplicate(book)
    assert twin.private() == 1
    assert twin.tape is twin.same_tape is not book.tape
    assert twin.tape[0] is twin.other.other is twin
    assert not hasattr(twin, "unset")


def test_a_slot_that_cannot_be_copied_stops_no_program():
    book = Slotted()
    book.lock = threading.Lock()
    assert copy.deepcopy(book).lock is book.lock
    with pytest.warns(UserWarning, match="the pickle lacks the slot lock") as warned:
        twin = pickle.loads(pickle.dumps(book))
    assert warned[0].filename == __file__
    assert (twin.private(), hasattr(twin, "lock")) == (1, False)
