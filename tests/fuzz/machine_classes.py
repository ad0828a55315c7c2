"""Descriptions of a machine's classes, from the disk and from another node, up to their comparison."""

from typing import Annotated, Literal

import msgspec

from matchengine import Machine
from matchengine.replication.backends.stored_classes import decode_record
from matchengine.replication.host.member_classes import announced_classes, contact_with, joining_misfit
from matchengine.replication.machines.differences import misfits, state_misfits
from matchengine.replication.machines.shapes import describe
from matchengine.replication.sessions import SessionMachine


class Branch(msgspec.Struct, tag=True, omit_defaults=True):
    children: dict[int, Branch]
    weight: Annotated[int, msgspec.Meta(ge=0)] = 0


class Tree(Machine[Branch, None]):
    colours: tuple[Literal["red", "black"], Branch | None] = ("red", None)

    def execute(self, command: Branch) -> None:
        self.colours = ("black", command)


_COMMAND, _STATE, _MACHINE = describe(Branch), describe(Tree), SessionMachine(Tree())
FILES = (msgspec.json.encode({"format": 1, "versions": [{"command": _COMMAND, "state": _STATE}]}),)
ANNOUNCED = (announced_classes(_MACHINE, is_serving=True),)


def run_file(data: bytes) -> None:
    for version in decode_record(data).versions:
        misfits(version.command, [_COMMAND], "")
        state_misfits(version.state or _STATE, [_STATE, _COMMAND])


def run_announced(data: bytes) -> None:
    joining_misfit(_MACHINE, data)
    contact_with(_MACHINE, data)
