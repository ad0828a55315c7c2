"""A command that declares its result gets that type from every client."""

import subprocess
import sys
from dataclasses import dataclass

import pytest
from msgspec import Struct

from matchengine import Machine, MachineError, Node, NodeConfig, Returns
from matchengine.cluster.processes import free_addresses
from matchengine.replication.machines.machine import codec_of


@dataclass
class Job:
    number: int


@dataclass
class Totals:
    number: int


class Claim(Struct, Returns[Job | None], tag=True):
    pass


class Count(Struct, Returns["Totals"], tag=True):
    pass


class Lie(Struct, Returns[str], tag=True):
    pass


class Plain(Struct, tag=True):
    pass


class Queue(Machine[Claim | Count | Lie | Plain, object]):
    def execute(self, command) -> object:
        return Job(1) if isinstance(command, Claim) else Totals(2)


async def test_a_result_is_read_as_its_command_has_declared(tmp_path):
    (address,) = free_addresses(1)
    async with Node(NodeConfig("a", address, tmp_path, bootstrap=True), Queue()) as node, node.client() as client:
        for apply in (client.apply, node.apply):
            assert await apply(Claim()) == Job(1)
            assert await apply(Count()) == Totals(2)
            assert await apply(Plain()) == {"number": 2}
            with pytest.raises(MachineError, match="Lie has run, but its result does not have the declared type"):
                await apply(Lie())


class Receipt(Struct, omit_defaults=True):
    currency: str = "EUR"


class Pay(Struct, Returns[Receipt]):
    pass


def test_replicas_compare_a_declared_result_without_its_defaults():
    class Till(Machine[Pay, object]):
        def execute(self, command) -> object:
            return Receipt()

    assert codec_of(Till).compared_answer(b'+{"currency":"EUR"}') == b"+{}"


class Vague(Struct, Returns):
    pass


def test_a_declaration_without_a_type_is_refused_before_any_command():
    class Careless(Machine[Vague, None]):
        def execute(self, command) -> None:
            pass

    with pytest.raises(TypeError, match=r"Vague does not name its result; write `class Vague\(Struct, Returns"):
        codec_of(Careless)


TYPED_PROGRAM = """
from typing import assert_type

from msgspec import Struct

from matchengine import Machine, MachineClient, Node, Returns, sync


class Claim(Struct, Returns[str | None], tag=True): ...


class Add(Struct, tag=True): ...


class Queue(Machine[Claim | Add, str | int | None]): ...


type Command = Claim | Add
type Result = str | int | None


async def use(
    node: Node[Queue], client: MachineClient[Command, Result], blocking: sync.MachineClient[Command, Result]
) -> None:
    assert_type(await client.apply(Claim()), str | None)
    assert_type(await node.client().apply(Claim(), request_id="a"), str | None)
    assert_type(await node.apply(Claim(), forward=True), str | None)
    assert_type(node.apply_blocking(Claim()), str | None)
    assert_type(blocking.apply(Claim()), str | None)
    assert_type(await client.apply(Add()), Result)
    assert_type(await node.apply(Add()), Result)
    assert_type(blocking.apply(Add()), Result)
"""


@pytest.mark.ci
@pytest.mark.timeout(300)
def test_mypy_knows_the_declared_result_in_every_client(tmp_path):
    command = [sys.executable, "-m", "mypy", "--strict", "-c", TYPED_PROGRAM]
    checked = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout
