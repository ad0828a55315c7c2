"""A machine's annotations may be written in each way that Python offers."""

import sys
from types import ModuleType

import pytest

from matchengine.testing import CheckedMachine

PROGRAM = """
import msgspec

from matchengine import Machine, migration, query

type Command = Add | None
type Tree = int | list[Tree]

class Counter(Machine[Command, int]):
    pages: list[Page[int]] = []

    def execute(self, command: Command) -> OnlyForTypeCheckers:
        self.pages.append(Page(command.step))
        return self.total()

    def total(self) -> OnlyForTypeCheckers:
        return sum(page.first for page in self.pages)

    @query
    def last(self) -> Page[int]:
        return self.pages[-1]

    @migration
    @classmethod
    def from_number(cls, step: int) -> Command:
        return Add(step)

class Add(msgspec.Struct):
    step: int

class Page[T](msgspec.Struct):
    first: T

class Hidden(Machine[int, int]):
    def execute(self, command):
        return command

    @query
    def read(self) -> OnlyForTypeCheckers:
        return 0

class Forest(Machine[Tree, int]):
    def execute(self, command):
        return 0
"""


@pytest.fixture(params=["", "from __future__ import annotations"])
def program(request, monkeypatch):
    module = ModuleType("annotated_program")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    exec(request.param + PROGRAM, vars(module))
    return module


def test_later_classes_aliases_and_type_parameters_are_resolved(program):
    counter = CheckedMachine(program.Counter())
    assert [counter.apply(program.Add(step)) for step in (2, 3)] == [2, 5]
    assert counter.query(program.Counter.last) == program.Page(3)


@pytest.mark.parametrize(
    ("name", "words"),
    [("Hidden", "name 'OnlyForTypeCheckers' is not defined; define"), ("Forest", "a type alias cannot contain itself")],
)
def test_a_type_that_has_to_travel_and_cannot_be_resolved_is_refused(program, name, words):
    with pytest.raises(TypeError, match=f"machine: {name}: {words}"):
        CheckedMachine(getattr(program, name)())
