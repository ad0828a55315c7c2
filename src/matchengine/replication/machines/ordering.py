"""JSON that is the same in every process, although the order of a set is not.

Rule of this file: nodes compare these bytes with those of other versions, so a function never changes what it writes
for a value.
"""

from collections import OrderedDict
from collections.abc import Iterator
from copy import copy
from itertools import chain, pairwise, repeat
from types import NoneType
from typing import Any, Final

import msgspec

from matchengine.replication.machines.fields import field_names, set_field

_SCALARS: Final = frozenset({NoneType, bool, int, float, str})
_SETS: Final = (set, frozenset)
#: What ``<`` raises for members of a set that have no order; a Decimal that is NaN raises an ArithmeticError.
_NO_ORDER: Final = (TypeError, ArithmeticError)


def result_json(value: object) -> bytes:
    """JSON in which dicts keep their order, and sets are sorted."""
    data = msgspec.json.encode(value)  # first, because it raises for a value that contains itself
    if _is_flat(value):
        return data
    # msgspec writes an OrderedDict in the order of insertion, which ignores ``move_to_end``.
    needs_arranging = any(_instances(value, (*_SETS, OrderedDict)))
    return msgspec.json.encode(_arranged(value)) if needs_arranging else data


def _is_flat(value: object) -> bool:
    """Whether it is a scalar, or a struct of scalars.  To search such a result takes longer than a small query."""
    if isinstance(value, msgspec.Struct):
        return _SCALARS.issuperset([type(getattr(value, name, None)) for name in value.__struct_fields__])
    return type(value) in _SCALARS


def sorted_json(value: object) -> bytes:
    """JSON in which dicts are sorted too, and sets with ``<``; :func:`result_json` where that raises."""
    try:
        # The encoder's own order takes no keys but strings.
        return msgspec.json.encode(msgspec.to_builtins(value, str_keys=True, order="deterministic"))
    except _NO_ORDER:
        return result_json(value)


def state_json(value: object) -> bytes:
    """The JSON of a state for its hash: :func:`sorted_json`, unless that depends on the order of a set."""
    data = sorted_json(value)
    is_unique = all(map(_has_one_order, chain.from_iterable(_instances(value, _SETS))))
    return data if is_unique else result_json(value)


def _has_one_order(members: set[Any]) -> bool:
    """Sorting does not prove that: between sets, ``<`` means "subset", and raises nothing."""
    try:
        return all(one < other for one, other in pairwise(sorted(members)))
    except _NO_ORDER:
        return False


def _instances(value: object, wanted: tuple[type, ...]) -> Iterator[list[Any]]:
    """The instances of ``wanted`` anywhere in ``value``, in groups.

    Every result passes through here, so objects of one class are handled together, in loops that run in C.
    """
    columns: list[list[Any]] = [[value]]
    while columns:
        column = columns.pop()
        kinds: set[Any] = set(map(type, column))
        for kind in kinds:
            group: list[Any] = column if len(kinds) == 1 else [each for each in column if type(each) is kind]
            if issubclass(kind, wanted):
                yield group
            if issubclass(kind, dict):
                columns.append(list(chain.from_iterable(map(dict.values, group))))
            elif issubclass(kind, (list, tuple, *_SETS)):
                columns.append(list(chain.from_iterable(group)))
            else:
                columns += (list(map(getattr, group, repeat(name), repeat(None))) for name in field_names(kind))


def _arranged(value: Any) -> object:
    """A copy of ``value`` that msgspec writes in the right order."""
    if isinstance(value, _SETS):
        if set(map(type, value)) in ({int}, {str}):
            return sorted(value)
        members = (msgspec.json.encode(_arranged(member)) for member in value)
        return list(map(msgspec.Raw, sorted(members)))
    if isinstance(value, dict):
        return {key: _arranged(part) for key, part in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_arranged, value))
    names = field_names(value.__class__)
    if not names:
        return value
    # The copy of a frozen dataclass may be the object itself.
    arranged = copy(value) if isinstance(value, msgspec.Struct) else object.__new__(type(value))
    for name in names:
        part = getattr(value, name, msgspec.UNSET)
        # An empty part must stay the same object, for ``omit_defaults``.
        set_field(arranged, name, part and _arranged(part))
    return arranged
