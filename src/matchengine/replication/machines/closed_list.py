"""The closed list of the classes whose objects a snapshot can see completely (docs/reference/machines.md).

Rule of this file: a class is listed exactly, never by ``issubclass``.  A class written in Python can only add
attributes to its built-in base, so that base decides.  An unlisted object is never stored.  It passes only if
``__post_init__`` makes it again, with the same :func:`recipe_of`.
"""

import copyreg
import gc
from collections import OrderedDict, defaultdict
from collections.abc import MappingView
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache
from types import BuiltinFunctionType, CellType, FunctionType, MappingProxyType, MethodType, NoneType, SimpleNamespace
from typing import Any, Final
from uuid import UUID
from weakref import ReferenceType

import msgspec

#: Equal values of one of these classes cannot be told apart.
SAME_IF_EQUAL: Final = frozenset({NoneType, bool, int, str, bytes, date, timedelta, UUID})
_VALUES: Final = SAME_IF_EQUAL | {float, Decimal, datetime, time, memoryview, msgspec.Raw}
_CONTAINERS: Final = frozenset({list, tuple, set, frozenset, dict, defaultdict, OrderedDict, bytearray})
_RECORD_BASES: Final = frozenset({object, SimpleNamespace, msgspec.Struct.__base__})

#: ``Py_TPFLAGS_IMMUTABLETYPE``, which a ``class`` statement never sets.
_IMMUTABLE_TYPE: Final = 1 << 8
_COPY_PROTOCOL: Final = 4


def is_value(kind: type) -> bool:
    """Whether the class is a plain value, which has neither parts nor an identity to keep."""
    return kind in _VALUES or issubclass(kind, Enum)


def is_record(kind: type) -> bool:
    """Whether the class declares fields, as a struct, a dataclass and an attrs class do."""
    return any(hasattr(kind, name) for name in ("__struct_fields__", "__dataclass_fields__", "__attrs_attrs__"))


@cache
def is_listed(kind: Any) -> bool:
    """Whether an object of the class is a plain value, or consists of nothing but its items and attributes."""
    base = kind
    while not _is_built_in(base):
        base = base.__base__
    return is_value(kind) or base in _CONTAINERS or base in _RECORD_BASES


def _is_built_in(kind: type) -> bool:
    return bool(kind.__flags__ & _IMMUTABLE_TYPE) or isinstance(vars(kind).get("__new__"), BuiltinFunctionType)


def recipe_of(unlisted: Any) -> list[object] | None:
    """The parts from which Python would make a copy of the object; None if the object does not reveal them."""
    if isinstance(unlisted, FunctionType):
        return [unlisted.__code__, unlisted.__defaults__, unlisted.__kwdefaults__, unlisted.__closure__]
    if isinstance(unlisted, MethodType | CellType | MappingProxyType | MappingView):  # these only refer to others
        return gc.get_referents(unlisted)
    if isinstance(unlisted, ReferenceType):
        return [unlisted()]
    reducer = copyreg.dispatch_table.get(type(unlisted))
    try:
        recipe: Any = reducer(unlisted) if reducer else unlisted.__reduce_ex__(_COPY_PROTOCOL)
    except TypeError:
        return None
    if isinstance(recipe, str):  # only a name
        return None
    return [*recipe[:3], *(list(items or ()) for items in recipe[3:5])]
