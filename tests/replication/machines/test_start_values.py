"""A changed start value is noticed, whatever its type."""

import enum
import uuid
from collections import Counter, OrderedDict, defaultdict
from decimal import Decimal
from itertools import count, product
from typing import Any

import msgspec
import pytest
from library_nodes import stop_without_snapshot

from matchengine import Machine, MachineError, Node, NodeConfig
from matchengine.cluster.processes import free_addresses
from matchengine.replication.host.member_classes import announced_classes, joining_misfit
from matchengine.replication.sessions import SessionMachine

Role = enum.Enum("Role", "READER WRITER OWNER")


def with_roles(*start):
    class Roles(Machine[int, None]):
        roles: set[Role] = msgspec.field(default_factory=lambda: set(start))

        def execute(self, command):
            self.roles.discard(Role(command))

    return SessionMachine(Roles())


def announced_with(*start):
    return announced_classes(with_roles(*start), is_serving=False)


def test_a_set_whose_members_have_no_order_is_compared():
    leader = with_roles(Role.READER, Role.WRITER)
    assert not joining_misfit(leader, announced_with(Role.WRITER, Role.READER))
    assert "Roles.roles" in joining_misfit(leader, announced_with(Role.READER, Role.OWNER))


def holder(start, kind=Any):
    class Holder(Machine[int, None]):
        value: kind = msgspec.field(default_factory=start)

        def execute(self, command):
            pass

    return Holder()


def record(start, *more, name="Account"):
    return msgspec.defstruct(name, [("held", Any, msgspec.field(default_factory=start)), *more])


def misfit(old, new):
    return joining_misfit(SessionMachine(old), announced_classes(SessionMachine(new), is_serving=False))


def tree():
    return defaultdict(tree)


FACTORIES = [None, int, float, Decimal, list, set, dict, tree, lambda: 100, lambda: defaultdict(int)]
STARTS = [dict, Counter, OrderedDict, list, tuple, int, float, *(lambda f=each: defaultdict(f) for each in FACTORIES)]
PLACES = {
    "field": holder,
    "list": lambda start: holder(lambda: [1, start()]),
    "dict": lambda start: holder(lambda: {"a": start()}),
    "factory": lambda start: holder(lambda: defaultdict(start)),
    "record": lambda start: holder(record(start)),
    "record that a command makes": lambda start: holder(dict, dict[str, record(start)]),
}


@pytest.mark.parametrize("place", PLACES)
def test_every_other_class_or_factory_is_noticed_at_any_depth(place):
    old = [PLACES[place](start) for start in STARTS]
    new = [PLACES[place](start) for start in STARTS]
    for one, other in product(range(len(STARTS)), repeat=2):
        assert bool(misfit(old[one], new[other])) is (one != other), (STARTS[one](), STARTS[other]())


def test_a_factory_counts_by_what_it_always_makes():
    assert not misfit(holder(lambda: defaultdict(lambda: 0)), holder(lambda: defaultdict(int)))
    assert not misfit(holder(lambda: defaultdict(uuid.uuid4)), holder(lambda: defaultdict(uuid.uuid4)))


def test_the_comparison_uses_up_no_id_of_a_record():
    ids = count()
    machine = holder(list, list[record(dict, ("id", int, msgspec.field(default_factory=ids.__next__)))])
    assert not misfit(machine, machine)
    assert next(ids) == 0


def test_a_record_may_be_renamed_and_gain_a_field():
    old = record(dict)
    new = record(dict, ("limit", int, 5), name="Customer")
    before = holder(lambda: defaultdict(old), dict[str, old])
    assert not misfit(before, holder(lambda: defaultdict(new), dict[str, new]))


def test_a_release_that_records_no_classes_fits():
    machine = SessionMachine(holder(tree))
    announced = msgspec.json.decode(announced_classes(machine, is_serving=True))
    del announced["states"][0]["classes"][0]["fields"][0]["start_classes"]
    assert not joining_misfit(machine, msgspec.json.encode(announced))


async def test_the_class_can_change_only_until_there_is_a_snapshot(tmp_path):
    config = NodeConfig("a", *free_addresses(1), tmp_path, bootstrap=True)
    async with Node(config, holder(Counter)) as node:
        async with node.client() as client:
            await client.apply(1)
        await stop_without_snapshot(node)
    async with Node(config, holder(dict)) as node, node.client() as client:
        await client.apply(1)
        await node.snapshot()
    with pytest.raises(MachineError, match=r"start value of Holder\.value was dict and is now defaultdict"):
        await Node(config, holder(tree)).start()
    async with Node(config, holder(dict)) as node:
        assert type(node.machine.value) is dict
