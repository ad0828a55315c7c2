"""Gives each machine a copy of the start values that can change.

msgspec copies only an empty ``list``, ``dict``, ``set`` or ``bytearray``.  Any other default, such as
``defaultdict(int)``, would be one object in all machines, and ``omit_defaults`` would never write it.
"""

from collections.abc import Callable, Iterable, MutableMapping, MutableSequence, MutableSet
from contextlib import suppress
from copy import copy, deepcopy
from functools import cache, wraps
from typing import Any, Final, NamedTuple

from matchengine.replication.machines.closed_list import is_record, is_value
from matchengine.replication.machines.constants import constants_near
from matchengine.replication.machines.fields import field_names, set_field
from matchengine.replication.machines.ordering import result_json
from matchengine.replication.machines.places import CONTAINERS, is_edited_in_place
from matchengine.replication.machines.round_trip import ENCODE_ERRORS

_MUTABLE_CONTAINERS: Final = (MutableMapping, MutableSequence, MutableSet)


def copy_start_values_in(kind: Any) -> None:
    """Make a new class of machines copy its start values, before the program's ``__post_init__`` can use them."""
    own = vars(kind).get("__post_init__")

    def post_init(machine: Any) -> None:
        _copy_start_values(machine)
        if own is not None:
            own(machine)
        elif inherited := getattr(super(kind, machine), "__post_init__", None):
            inherited()

    kind.__post_init__ = _marked_as_added(post_init) if own is None else wraps(own)(post_init)


def _marked_as_added(method: Callable[[Any], None]) -> Callable[[Any], None]:
    """See :func:`shapes.has_post_init`."""
    method.__dict__["is_added"] = True
    return method


def _copy_start_values(machine: Any) -> None:
    start = _start_of(machine.__class__)
    # One memo for all fields, so that two of them still share what their start values share.
    memo = dict(start.kept)
    for name, value in start.values.items():
        if getattr(machine, name) is value:
            with suppress(TypeError):  # a machine with its own snapshots may hold a connection or a lock
                set_field(machine, name, deepcopy(value, memo))


def omits_start_values(kind: Any) -> bool:
    """Whether the class has ``omit_defaults``, and a start value that each machine gets a copy of."""
    return bool(kind.__struct_config__.omit_defaults and _start_of(kind).values)


def as_written(machine: Any) -> object:
    """The machine for msgspec, whose ``omit_defaults`` does not recognize an unchanged copy of a start value."""
    if not omits_start_values(machine.__class__):
        return machine
    written = copy(machine)
    for name, value in _start_of(machine.__class__).values.items():
        with suppress(*ENCODE_ERRORS):  # the caller meets the error again, and names the place
            if result_json(getattr(machine, name)) == result_json(value):
                set_field(written, name, value)
    return written


class _Start(NamedTuple):
    #: The start values to copy, by field.
    values: dict[str, object]
    #: The objects inside them that a copy refers to as well, by their ids.
    kept: dict[int, object]


@cache
def _start_of(kind: Any) -> _Start:
    defaults = zip(reversed(kind.__struct_fields__), reversed(kind.__struct_defaults__), strict=False)
    values = {name: value for name, value in defaults if is_mutable(value)}
    if not values:
        return _Start({}, {})
    constants = constants_near(kind)
    # A program may recognize these by their identity, and its commands must keep their results.
    tables = (each for each in constants.named.values() if issubclass(type(each), CONTAINERS))
    entries = {id(part) for table in tables for part in _parts_of(table) if is_record(type(part))}
    recognized = entries | constants.sentinels.keys()
    kept = {}
    visited = set()
    waiting = list(values.values())
    while waiting:
        value = waiting.pop()
        if id(value) in recognized or not is_mutable(value):
            kept[id(value)] = value
        elif id(value) not in visited:
            visited.add(id(value))
            waiting += _parts_of(value)
    return _Start({name: value for name, value in values.items() if id(value) not in kept}, kept)


def is_mutable(value: Any) -> bool:
    """Whether the value is a container or a record that can change, or has one inside."""
    kind = value.__class__
    if is_value(kind):
        return False
    can_change = issubclass(kind, _MUTABLE_CONTAINERS) or (is_record(kind) and is_edited_in_place(kind))
    return can_change or any(map(is_mutable, _parts_of(value)))


def _parts_of(value: Any) -> Iterable[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, CONTAINERS):
        return list(value)
    return [getattr(value, name, None) for name in field_names(value.__class__)]
