"""What ``__post_init__`` derives keeps the snapshot, for as long as it behaves like the attribute that it replaces."""

from collections import deque
from functools import cached_property
from ipaddress import ip_address, ip_network

import msgspec
import pytest

from matchengine import Machine, UnstorableStateError
from matchengine.testing import CheckedMachine


class Route(msgspec.Struct, frozen=True):
    start: str
    end: str


class Stop:
    """Equal by its name, and part of a circle of references."""

    def __init__(self, name):
        self.name = name
        self.next = self

    def __eq__(self, other):
        return self.name == other.name

    def __hash__(self):
        return hash(self.name)


def atlas(item_type, make, index_type, *, shares):
    """``shares`` tells whether a command or ``__post_init__`` puts the field's very object into the index."""

    class Atlas(Machine[tuple[str, str], int], dict=True):
        routes: list[item_type] = []

        def __post_init__(self):
            copies = msgspec.json.decode(msgspec.json.encode(self.routes), type=list[item_type])
            self.index = index_type(self.routes if shares == "restore" else copies)

        def execute(self, ends):
            self.routes.append(make(*ends))
            newest = self.routes[-1] if shares == "command" else make(*ends)
            self.index = index_type([*self.index, newest])
            return len(self.index)

    return CheckedMachine(Atlas())


@pytest.mark.parametrize("shares", ["command", "restore"])
@pytest.mark.parametrize("index_type", [set, list, deque, dict.fromkeys])
@pytest.mark.parametrize(("item_type", "make"), [(tuple[str, str], lambda *ends: (*ends,)), (Route, Route)])
def test_a_frozen_object_in_a_derived_attribute_counts_by_its_value(item_type, make, index_type, shares):
    checked = atlas(item_type, make, index_type, shares=shares)
    assert [checked.apply(("Bern", end)) for end in ("Rome", "Oslo")] == [1, 2]


@pytest.mark.parametrize(("shares", "text"), [("command", "a shared object"), ("restore", "a separate object")])
def test_a_mutable_object_there_must_be_shared_alike_and_the_message_knows_that_it_is_derived(shares, text):
    checked = atlas(list[str], lambda *ends: [*ends], list, shares=shares)
    with pytest.raises(UnstorableStateError, match=rf"Atlas\.index\[0\] is {text}.* as __post_init__ would derive it"):
        checked.apply(("Bern", "Rome"))


class Firewall(Machine[str, bool], dict=True):
    blocks: list[str] = msgspec.field(default_factory=lambda: ["10.1.0.0/16", "2001:db8::/64"])

    def __post_init__(self):
        self.networks = [ip_network(block) for block in self.blocks]
        self.gateway = Stop("gateway")

    def execute(self, address):
        return any(ip_address(address) == network[-1] for network in self.networks)


def test_a_derived_value_may_have_filled_its_caches():
    checked = CheckedMachine(Firewall())
    assert [checked.apply(address) for address in ("10.1.2.3", "10.1.255.255")] == [False, True]


class Tariff:
    def __init__(self, prices):
        self.prices = prices

    @cached_property
    def highest(self):
        return max(self.prices)


class Kiosk(Machine[int, None], dict=True):
    prices: list[int] = []

    def __post_init__(self):
        self.tariff = Tariff(self.prices)

    def execute(self, price):
        self.prices.append(price)


def test_the_cache_of_a_derived_object_that_can_change_is_filled_again():
    kiosk = Kiosk([4])
    assert kiosk.tariff.highest == 4
    restored = Kiosk()
    restored.restore(kiosk.snapshot())
    for each in (kiosk, restored):
        each.execute(9)
        assert each.tariff.highest == 4
    with pytest.raises(UnstorableStateError, match=r"Kiosk\.tariff\.highest is 4 .* as 9"):
        kiosk.snapshot()


def test_an_attribute_that_nothing_derives_gets_the_other_remedy():
    kiosk = Kiosk()
    kiosk.owner = "ann"
    with pytest.raises(UnstorableStateError, match=r"Kiosk\.owner .* declare it as a field, or derive it"):
        kiosk.snapshot()
