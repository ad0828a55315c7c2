"""A machine that can never work is refused with the remedy, and one that may work still starts."""

import subprocess
import sys
from collections import Counter, deque
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, Protocol

import msgspec
import pydantic
import pytest

from matchengine import Machine, Node, NodeConfig, query
from matchengine.testing import CheckedMachine


class Invoice(pydantic.BaseModel):
    cents: int


class Parcel(msgspec.Struct):
    invoice: Invoice
    inner: Parcel | None = None


class Letter(msgspec.Struct):
    enclosure: Invoice | None = None


class Shape:
    pass


@dataclass
class Circle(Shape):
    radius: int


class Priced(Protocol):
    cents: int


def returning(result):
    class Office(Machine[int, result]):
        def execute(self, command):
            pass

    return Office


@pytest.fixture
def make_node(tmp_path):
    return lambda machine: Node(NodeConfig("a", "127.0.0.1:7001", tmp_path), machine)


@pytest.mark.parametrize(
    ("result", "name"),
    [(Invoice, "Invoice"), (Parcel, "Invoice"), (tuple[int, Path], "Path"), (deque[int], "deque")],
)
def test_a_result_that_can_never_be_encoded_is_refused(make_node, result, name):
    for start in (make_node, CheckedMachine):
        with pytest.raises(TypeError, match=rf"Office\.execute has the class {name}.* a dataclass"):
            start(returning(result)())


class Dumping(Machine[int, Invoice]):
    def execute(self, command) -> dict[str, int]:
        return Invoice(cents=command).model_dump()


class Asked(returning(int)):
    @query
    def invoice(self) -> Invoice:
        return Invoice(cents=1)


@pytest.mark.parametrize("kind", [*map(returning, (Invoice | None, list[Invoice], Letter)), Dumping, Asked])
def test_a_program_that_may_never_return_such_a_result_starts_with_a_warning(make_node, kind, caplog):
    make_node(kind())
    [message] = caplog.messages
    assert "has the class Invoice, which msgspec cannot encode" in message


@pytest.mark.parametrize("result", [None, object, Shape, Priced, Counter[str], Literal[1, "a"], list[Circle]])
def test_a_type_whose_values_may_all_be_encoded_gets_no_warning(make_node, result, caplog):
    make_node(returning(result)())
    assert caplog.messages == []


def test_an_init_is_refused_with_the_remedy():
    with pytest.raises(TypeError, match=r"Office has an __init__.* as a field.* __post_init__"):

        class Office(Machine[int, int]):
            def __init__(self):
                self.total = 0


def test_the_explanation_leaves_no_trace_in_the_class():
    office = returning(int)
    assert (type(office), office.__bases__) == (msgspec.StructMeta, (Machine,))


OWN_METACLASS = """
import abc, msgspec
from matchengine import Machine

class Early(Machine[int, int]): pass
class Abstract(msgspec.StructMeta, abc.ABCMeta): pass
class Direct(Machine[int, int], metaclass=Abstract): pass
class Derived(Early, metaclass=Abstract): pass
"""


@pytest.mark.ci
def test_a_machine_may_have_a_metaclass_of_the_program():
    """In a process of its own, because the metaclass ends the explanation for all later classes."""
    subprocess.run([sys.executable, "-c", OWN_METACLASS], check=True, timeout=120)
