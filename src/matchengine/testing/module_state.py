"""Finds the data of a program's modules that a command changes, such as a global counter.

No snapshot holds it.  A node cannot watch it, because the rest of the program changes that data too, also on other
threads.  :mod:`matchengine.replication.machines.contents` says what is data; loggers, metrics and the caches of
``functools`` are not.
"""

import inspect
import logging
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from enum import Enum
from functools import partial
from types import BuiltinMethodType, FunctionType, MethodType, MethodWrapperType, ModuleType
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary

from matchengine.replication.machines.baselines import Baseline
from matchengine.replication.machines.class_state import class_variables_of
from matchengine.replication.machines.constants import is_of_program
from matchengine.replication.machines.contents import is_data, is_own

#: Also the program's own subclasses of these hold no state.  A weak table loses its items at any time.
_LOGS_AND_CACHES: Final = (logging.Filterer, logging.LoggerAdapter, WeakKeyDictionary, WeakSet, WeakValueDictionary)
_BOUND_METHODS: Final = (MethodType, BuiltinMethodType, MethodWrapperType)
_REMEDY: Final = (
    "keep it in a field of the machine; if it is no state, use functools.cache, or a ClassVar of the machine"
)

#: Returns the present values of some places, by their names in messages.
type _Reader = Callable[[], Iterable[tuple[str, object]]]


class ModuleState:
    """Watches the modules of ``classes``, and the program's own modules from which those import.

    That covers their variables, the attributes of their classes, and the defaults and closures of their functions.
    """

    def __init__(self, classes: Iterable[type]) -> None:
        roots = {owner.__module__ for each in classes for owner in each.__mro__}
        self._readers = [reader for module in _modules_near(roots) for reader in _readers_of(module)]
        self._baselines: dict[str, Baseline] = {}

    def before_command(self) -> None:
        """Take the present data as the program's work."""
        earlier, self._baselines = self._baselines, {}
        for label, value in self._data():
            baseline = earlier.get(label)
            if baseline is None or baseline.value is not value or not baseline.is_current():
                baseline = Baseline(value)
            self._baselines[label] = baseline

    def fault(self) -> str:
        """A place that has changed since :meth:`before_command`, and the remedy; ``""`` if there is none."""
        for label, value in self._data():
            baseline = self._baselines.get(label)
            if baseline is None or not baseline.matches(value):
                return f"has changed {label}, which no snapshot holds; {_REMEDY}"
        return ""

    def _data(self) -> Iterator[tuple[str, object]]:
        for read in self._readers:
            for label, value in read():
                # ``next_id = count().__next__`` has its data behind the method.
                held = getattr(value, "__self__", None) if type(value) in _BOUND_METHODS else value
                if is_data(held) and not issubclass(type(held), _LOGS_AND_CACHES):
                    yield label, held


def _modules_near(roots: set[str]) -> list[ModuleType]:
    """An installed machine's own package counts as the program, and other installed packages do not."""
    names = sorted(filter(is_of_program, roots))
    packages = {name.partition(".")[0] for name in names}
    for name in names:  # the list grows meanwhile
        for other in dict.fromkeys(map(_module_of, vars(sys.modules[name]).copy().values())):
            is_of_same_package = is_of_program(other) and other.partition(".")[0] in packages
            if other not in names and (is_of_same_package or is_own(other)):
                names.append(other)
    return [sys.modules[name] for name in names]


def _module_of(value: Any) -> str:
    kind = type(value)  # isinstance would wake a lazy proxy, such as a web framework's settings
    if kind is ModuleType:
        return str(value.__name__)
    is_definition = kind is FunctionType or issubclass(kind, type)
    return str((value if is_definition else kind).__module__)


def _readers_of(module: ModuleType) -> Iterator[_Reader]:
    yield partial(_variables_in, vars(module), f"the module variable {module.__name__}")
    for name, member in vars(module).copy().items():
        if type(member) is FunctionType:
            yield partial(_held_by, member, f"{module.__name__}.{name}")
        elif issubclass(type(member), type) and member.__module__ == module.__name__:
            yield from _readers_of_class(member, f"{module.__name__}.{name}")


def _readers_of_class(kind: type, label: str) -> Iterator[_Reader]:
    if issubclass(kind, Enum):  # it remembers the combinations of flags
        return
    declared = {name for owner in kind.__mro__ for name in class_variables_of(owner)}
    yield partial(_variables_in, vars(kind), f"the class attribute {label}", declared)
    for name, member in vars(kind).copy().items():
        function = member.__func__ if type(member) in (staticmethod, classmethod) else member
        if type(function) is FunctionType and not name.startswith("__"):
            yield partial(_held_by, function, f"{label}.{name}")


def _variables_in(
    namespace: Mapping[str, object], label: str, ignored: Iterable[str] = ()
) -> Iterator[tuple[str, object]]:
    for name, value in dict(namespace).items():
        if not name.startswith("__") and name not in ignored:
            yield f"{label}.{name}", value


def _held_by(function: FunctionType, label: str) -> Iterator[tuple[str, object]]:
    """What a decorator keeps is left out, because that is usually a cache or a measurement."""
    inner = inspect.unwrap(function)
    if type(inner) is not FunctionType or not is_own(inner.__globals__.get("__name__", "")):
        return
    defaults = (*(inner.__defaults__ or ()), *(inner.__kwdefaults__ or {}).values())
    yield from ((f"the default {number} of {label}()", each) for number, each in enumerate(defaults, 1))
    yield from _variables_in(vars(inner), f"the function attribute {label}")
    for name, cell in zip(inner.__code__.co_freevars, inner.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            yield f"the variable {name} in the closure of {label}()", cell.cell_contents
