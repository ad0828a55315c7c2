"""A class attribute that a command changes fails the snapshot, and no other class attribute does."""

import asyncio
import decimal
import logging
import threading
from collections import defaultdict, deque
from dataclasses import dataclass
from functools import cached_property
from ipaddress import ip_network
from itertools import count
from random import Random
from typing import ClassVar

import msgspec
import prometheus_client
import pytest

from matchengine import Entry, Machine, UnstorableStateError
from matchengine.testing import CheckedMachine

LARGE = 2000


def shop_with(start, use):
    class Shop(Machine[int, None]):
        extra = start

        def execute(self, command):
            use(type(self))

    return Shop


def run(machine, command=b"1"):
    machine.apply([Entry(1, 1, data=command)])
    return machine


class Drawer:
    def __init__(self):
        self.coins = [1, 2]
        self.lock = threading.Lock()
        self.itself = self

    @cached_property
    def size(self):
        return len(self.coins)


class Calendar(dict):
    """Fills itself a week at a time, like a library's table of holidays."""

    __module__ = "calendar"

    def __getitem__(self, day):
        for each in range(day - day % 7, day - day % 7 + 7):
            self.setdefault(each, "open")
        return super().__getitem__(day)


CHANGES = {
    "bytes": (lambda: bytearray(2), lambda shop: shop.extra.__setitem__(0, 1)),
    "default": (lambda: defaultdict(list), lambda shop: shop.extra["tea"].append(1)),
    "calendar": (Calendar, lambda shop: shop.extra.update({3: "closed"})),
    "large table": (lambda: list(range(LARGE)), lambda shop: shop.extra.pop()),
    "new key": (dict, lambda shop: shop.extra.update(tea=1)),
    "new value": (lambda: {"tea": 1}, lambda shop: shop.extra.update(tea=2)),
    "deep inside": (lambda: ({"tea": [{1}]},), lambda shop: shop.extra[0]["tea"][0].add(2)),
    "decimal": (lambda: [decimal.Decimal(1)], lambda shop: shop.extra.__setitem__(0, decimal.Decimal(2))),
    "number": (int, lambda shop: setattr(shop, "extra", shop.extra + 1)),
    "none": (lambda: None, lambda shop: setattr(shop, "extra", "ann")),
    "deque": (lambda: deque([1, 2]), lambda shop: shop.extra.rotate()),
    "own object": (Drawer, lambda shop: shop.extra.coins.reverse()),
    "ids": (count, lambda shop: next(shop.extra)),
    "dice": (lambda: Random(1), lambda shop: shop.extra.random()),
}


@pytest.mark.parametrize(("start", "use"), CHANGES.values(), ids=CHANGES)
def test_a_change_fails_the_snapshot_and_the_unit_test(start, use):
    words = r"changed the class attribute Shop\.extra.* annotation.* ClassVar"
    with pytest.raises(UnstorableStateError, match=words):
        run(shop_with(start(), use)()).snapshot()
    with pytest.raises(UnstorableStateError, match=words):
        CheckedMachine(shop_with(start(), use)()).apply(1)


def metric(kind, *labels):
    return kind("sales", "Sales", labels, registry=None)


USES = {
    "default": (lambda: defaultdict(lambda: decimal.Decimal(3)), lambda shop: shop.extra["tea"]),
    "nested default": (lambda: [defaultdict(lambda: defaultdict(int))], lambda shop: shop.extra[0]["tea"]["green"]),
    "large default": (lambda: defaultdict(int, dict.fromkeys(range(LARGE), 1)), lambda shop: shop.extra["tea"]),
    "calendar": (lambda: {"us": Calendar()}, lambda shop: shop.extra["us"][3]),
    "table": (lambda: {"tea": [decimal.Decimal(3)]}, lambda shop: shop.extra["tea"]),
    "logger": (lambda: logging.getLogger("shop"), lambda shop: shop.extra.debug("sold")),
    "counter": (lambda: metric(prometheus_client.Counter, "item"), lambda shop: shop.extra.labels("tea").inc()),
    "metrics": (lambda: {"tea": metric(prometheus_client.Histogram)}, lambda shop: shop.extra["tea"].observe(1)),
    "rounding": (lambda: decimal.Context(prec=2), lambda shop: shop.extra.divide(1, 3)),
    "wake-up": (asyncio.Event, lambda shop: shop.extra.set()),
    "network": (lambda: ip_network("10.0.0.0/8"), lambda shop: shop.extra[1]),
    "cached property": (Drawer, lambda shop: shop.extra.size),
    "late logger": (lambda: None, lambda shop: setattr(shop, "extra", logging.getLogger("shop"))),
    "undone": (list, lambda shop: (shop.extra.append(1), shop.extra.pop())),
}


@pytest.mark.parametrize(("start", "use"), USES.values(), ids=USES)
def test_constants_and_tools_keep_the_snapshot(start, use):
    assert list(run(shop_with(start(), use)()).snapshot()) == [b"{}"]


@pytest.mark.parametrize("annotation", [ClassVar[list[int]], "ClassVar[list[int]]"])
def test_a_class_variable_is_no_state_also_in_a_subclass(annotation):
    traced = type("Traced", (), {"__annotations__": {"trace": annotation}, "__slots__": (), "__module__": __name__})

    class Shop(Machine[int, None], traced):
        trace = []

        def execute(self, command):
            self.trace.append(command)

    assert list(run(Shop()).snapshot()) == [b"{}"]


def test_an_annotation_in_a_plain_base_makes_no_field():
    class Stock:
        __slots__ = ()
        items: list[int] = []

    class Shop(Machine[int, None], Stock):
        def execute(self, command):
            self.items.append(command)

    with pytest.raises(UnstorableStateError, match=r"Stock\.items"):
        run(Shop()).snapshot()


def test_an_attribute_that_a_command_adds_to_the_class_is_named():
    with pytest.raises(UnstorableStateError, match=r"Shop\.last"):
        run(shop_with(0, lambda shop: setattr(shop, "last", 5))()).snapshot()


@dataclass
class Ticket:
    issued = 0
    number: int


class Account(msgspec.Struct):
    holdings: dict[str, int] = defaultdict(int)


@pytest.mark.parametrize(("command", "words"), [(b"1", r"attribute Ticket\.issued"), (b"2", r"Account\.holdings")])
def test_the_classes_of_records_are_watched_too(monkeypatch, command, words):
    monkeypatch.setattr(Ticket, "issued", 0)
    monkeypatch.setitem(Account().holdings, "gold", 0)

    class Bank(Machine[int, None]):
        tickets: list[Ticket] = []
        account: Account = msgspec.field(default_factory=Account)

        def execute(self, command):
            if command == 1:
                Ticket.issued += 1
            else:
                self.account.holdings["gold"] += 1

    with pytest.raises(UnstorableStateError, match=words):
        run(Bank(), command).snapshot()


def test_the_program_may_fill_and_replace_its_tables_outside_commands():
    kind = shop_with({"tea": 1}, lambda shop: shop.extra["tea"])
    shop = kind()
    kind.extra["tea"] = 2
    assert list(run(shop).snapshot()) == [b"{}"]
    kind.extra["milk"] = 1
    assert list(shop.snapshot()) == [b"{}"]
    kind.extra = {"tea": 3}
    assert list(run(shop).snapshot()) == [b"{}"]


def test_a_unit_test_may_change_a_constant_between_commands():
    kind = shop_with({"tea": 1}, lambda shop: shop.extra["tea"])
    checked = CheckedMachine(kind())
    checked.apply(1)
    kind.extra["tea"] = 2
    assert checked.apply(1) is None


@pytest.mark.parametrize("start", [{}, {"tea": 0}])
def test_a_second_machine_does_not_take_the_first_ones_change_for_a_constant(start):
    kind = shop_with(start, lambda shop: shop.extra.update(tea=1))
    for _ in range(2):
        with pytest.raises(UnstorableStateError, match=r"Shop\.extra"):
            CheckedMachine(kind()).apply(1)


def test_a_machine_with_its_own_snapshots_may_keep_its_state_in_the_class():
    class Stored(shop_with([], lambda shop: shop.extra.append(1))):
        def snapshot(self):
            yield bytes(self.extra)

        def restore(self, chunks):
            self.extra[:] = b"".join(chunks)

    assert CheckedMachine(Stored()).apply(1) is None


def test_commands_do_not_read_a_large_table():
    reads = []

    class Price:
        def __reduce__(self):
            reads.append(self)
            return Price, ()

    shop = shop_with([Price(), *range(LARGE)], lambda _: None)()
    for _ in range(5):
        run(shop)
    assert len(reads) == 1


@pytest.mark.parametrize("name", CHANGES)
def test_the_same_change_by_the_program_keeps_the_snapshot(name):
    start, change = CHANGES[name]
    kind = shop_with(start(), lambda _: None)
    shop = run(kind())
    change(kind)
    kind.late = [1]
    assert list(shop.snapshot()) == [b"{}"]
    assert list(run(shop).snapshot()) == [b"{}"]


@pytest.mark.parametrize(
    ("table", "add"),
    [(list, list.append), (set, set.add), (dict.fromkeys, dict.setdefault)],
    ids=["list", "set", "dict"],
)
def test_the_program_may_extend_and_replace_a_large_table(table, add):
    kind = shop_with(table(range(LARGE)), lambda _: None)
    shop = run(kind())
    add(kind.extra, "tea")
    assert list(run(shop).snapshot()) == [b"{}"]
    kind.extra = table(range(1, LARGE))
    assert list(run(shop).snapshot()) == [b"{}"]


@pytest.mark.parametrize(("size", "words"), [(0, ": a command has changed"), (LARGE, "cannot tell")])
def test_a_read_does_not_hide_the_change_of_a_command(size, words):
    balances = defaultdict(int, dict.fromkeys(range(size), 1))
    names = []
    shop = run(shop_with(balances, lambda _: balances.update(dict.fromkeys(names, 100)))())
    names.append("ann")
    assert balances["ann"] == 0
    with pytest.raises(UnstorableStateError, match=words):
        run(shop).snapshot()


def test_a_factory_of_ids_is_state_and_the_check_uses_up_none():
    ids = count()
    shop = shop_with(defaultdict(lambda: next(ids)), lambda shop: shop.extra["tea"])()
    with pytest.raises(UnstorableStateError, match=r"Shop\.extra"):
        run(shop).snapshot()
    assert next(ids) == 1
