"""Finds the objects that a program keeps under a name outside its state, and the sentinels among them.

A snapshot restores a copy of such a constant.  That is right for ``DEFAULT_LIMITS``, and wrong for the ``REMOVED`` in
``task is REMOVED``.  Both may be strings or records, so only the program's comparisons tell them apart.
"""

import dis
import inspect
import sys
from collections.abc import Iterator
from functools import cache, cached_property
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final, NamedTuple

from matchengine.replication.machines.fields import field_names

_LIBRARIES: Final = sys.stdlib_module_names | {"msgspec", "matchengine"}
_COMPARISONS: Final = ("IS_OP", "COMPARE_OP", "CONTAINS_OP")
_LOCAL_LOADS: Final = ("LOAD_FAST", "LOAD_DEREF")
_LOCAL_STORES: Final = ("STORE_FAST", "STORE_DEREF")


class Constants(NamedTuple):
    """Objects by their ids."""

    named: dict[int, object]
    #: The constants that the program compares by identity.
    sentinels: dict[int, object]


class _Comparison(NamedTuple):
    """A comparison, one of whose operands is the global or the attribute ``name``."""

    name: str
    instruction: str
    #: The default of the other operand, if that is a parameter which has one.
    other_defaults: list[object]

    def shows_sentinel(self, name: str, constant: object) -> bool:
        """Whether the comparison can tell the constant of this name from a copy that a snapshot has restored."""
        # ``limits is DEFAULT`` after ``limits=DEFAULT`` asks whether the caller has left the argument out.
        is_about_argument = any(each is constant for each in self.other_defaults)
        if name != self.name or is_about_argument:
            return False
        equals_only_itself = inspect.getattr_static(type(constant), "__eq__") is object.__eq__
        return equals_only_itself or self.instruction == "IS_OP"


@cache
def constants_near(kind: Any) -> Constants:
    """The constants in the modules of a class and its bases, and in the classes and modules that those name."""
    constants = Constants({}, {})
    for module in {each.__module__ for each in kind.__mro__}:
        if not is_of_program(module):
            continue
        members = list(_members_of(sys.modules[module]))
        compared = [each for _, member in members for each in _comparisons_in(member)]
        compared_names = {each.name for each in compared}
        for name, member in members:
            constants.named[id(member)] = member
            if name in compared_names and any(each.shows_sentinel(name, member) for each in compared):
                constants.sentinels[id(member)] = member
    return constants


def is_of_program(module: str) -> bool:
    """Whether the module is loaded, and belongs neither to Python nor to this package or msgspec."""
    return module in sys.modules and module.partition(".")[0] not in _LIBRARIES


def _members_of(module: ModuleType) -> Iterator[tuple[str, Any]]:
    for name, member in vars(module).copy().items():
        yield name, member
        if type(member) is ModuleType and is_of_program(member.__name__):
            yield from vars(member).copy().items()
        elif issubclass(type(member), type) and is_of_program(member.__module__):
            yield from (each for each in vars(member).copy().items() if each[0] not in field_names(member))


def _comparisons_in(member: Any) -> Iterator[_Comparison]:
    kind = type(member)  # isinstance would wake a lazy proxy, such as a web framework's settings
    if kind is property:
        yield from _comparisons_in(member.fget)
    elif kind is cached_property:
        yield from _comparisons_in(member.func)
    elif kind in (FunctionType, staticmethod, classmethod):
        function = inspect.unwrap(member)
        if isinstance(function, FunctionType) and is_of_program(function.__module__):
            yield from _comparisons_in_function(function)


@cache
def _comparisons_in_function(function: FunctionType) -> list[_Comparison]:
    return list(_comparisons_of(function.__code__, _defaults_of(function)))


def _defaults_of(function: FunctionType) -> dict[str, object]:
    code = function.__code__
    positional = code.co_varnames[: code.co_argcount]
    defaults = dict(zip(reversed(positional), reversed(function.__defaults__ or ()), strict=False))
    return defaults | (function.__kwdefaults__ or {})


def _comparisons_of(code: CodeType, defaults: dict[str, object]) -> Iterator[_Comparison]:
    """``defaults`` are those of the parameters; an assignment to a parameter removes its default."""
    # A comparison begins where its left operand does, and directly follows its right one.
    last_at: dict[object, dis.Instruction] = {}
    previous = None
    for instruction in dis.get_instructions(code):
        start = instruction.positions and (instruction.positions.lineno, instruction.positions.col_offset)
        if instruction.opname.startswith(_LOCAL_STORES):
            defaults.pop(instruction.argval, None)
        if instruction.opname in _COMPARISONS and previous and previous.opname != "LOAD_CONST":
            operands = (last_at.get(start, previous), previous)
            variables = (each.argval for each in operands if each.opname.startswith(_LOCAL_LOADS))
            other_defaults = [defaults[each] for each in variables if each in defaults]
            names = (each.argval for each in operands if each.opname in ("LOAD_GLOBAL", "LOAD_ATTR"))
            yield from (_Comparison(name, instruction.opname, other_defaults) for name in names)
        last_at[start] = previous = instruction
    for inner in code.co_consts:
        if type(inner) is CodeType:
            yield from _comparisons_of(inner, {})
