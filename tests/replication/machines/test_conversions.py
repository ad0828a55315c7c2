"""After a backup is restored with other types, no value has the old type, and the other values are as they were."""

import enum
import math
from collections import defaultdict
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import msgspec
import pytest

from matchengine import Machine
from matchengine.replication.backends.backup_classes import restore_typed, state_classes
from matchengine.replication.sessions import SessionMachine


class Idle(Machine[int, None]):
    def execute(self, command):
        pass


class Colour(enum.StrEnum):
    RED = "red"


@dataclass
class OldAccount:
    balance: float = 0


@dataclass
class Account:
    balance: Decimal = Decimal(0)


def sessions_of(kind, value=None):
    holder = msgspec.defstruct("Holder", [("field", kind, None)], bases=(Idle,), module=__name__)
    sessions = SessionMachine(holder(value))
    sessions.levels = sessions.newest_levels
    return sessions


def converted(old, value, new):
    before, after = sessions_of(old, value), sessions_of(new)
    restore_typed(after, SimpleNamespace(classes=state_classes(before)), list(before.snapshot()))
    return after.inner.field


@pytest.mark.parametrize(
    ("old", "value", "new", "wanted"),
    [
        (tuple[float, float], (0, 0), tuple[Decimal, float], (Decimal(0), 0)),
        (tuple[float, float, str], (0, 0, Colour.RED), tuple[Decimal, float, str], (Decimal(0), 0, Colour.RED)),
        (dict[float, int], {1: 1}, dict[Decimal, int], {Decimal(1): 1}),
        (set[float], {1}, list[Decimal], [Decimal(1)]),
        (int, True, Decimal, Decimal(1)),
        (set[int], frozenset({1}), list[int], [1]),
        (dict[str, float], defaultdict(float, a=1), dict[str, Decimal], defaultdict(Decimal, a=Decimal(1))),
        (dict[str, set[int]], defaultdict(set, a={1}), dict[str, list[int]], defaultdict(list, a=[1])),
        (dict[str, list[float]], defaultdict(list, a=[1]), dict[str, list[Decimal]], defaultdict(list, a=[Decimal(1)])),
        (datetime, datetime(2030, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo")), str, "2030-01-01T00:00:00+09:00"),
    ],
)
def test_each_value_gets_its_new_type(old, value, new, wanted):
    assert repr(converted(old, value, new)) == repr(wanted)


def test_a_shared_record_stays_shared():
    first, second = converted(list[OldAccount], [OldAccount()] * 2, list[Account])
    assert first is second
    assert type(first.balance) is Decimal


def test_a_shared_tuple_becomes_separate_lists():
    first, second = converted(list[tuple[int, ...]], [(0, 0)] * 2, list[list[int]])
    assert first == second == [0, 0]
    assert first is not second


@pytest.mark.parametrize(
    ("old", "value", "new"),
    [
        (dict[str, OldAccount], defaultdict(OldAccount), dict[str, Account]),
        (tuple[list[float], list[float]], ([0.5],) * 2, tuple[list[float], list[Decimal]]),
        (float | None, math.inf, Decimal | None),
        (set[str], {Colour.RED, "blue"}, list[str]),
    ],
)
def test_what_cannot_be_converted_is_named(old, value, new):
    with pytest.raises(ValueError, match=r"field cannot be converted.*@migration"):
        converted(old, value, new)
