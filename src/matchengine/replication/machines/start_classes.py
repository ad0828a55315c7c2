"""The classes inside start values, which neither their JSON nor their annotations show.

A node that restores a snapshot keeps the ``dict`` of an earlier version, while one that replays its log begins with the
new version's ``defaultdict``.  The same holds for what the ``default_factory`` of a record's field makes.

Rule of this file: places and names are stored and sent to other versions, so their spelling never changes.
"""

import sys
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from enum import Enum
from typing import Any, Final, get_origin

import msgspec
from msgspec import inspect as info
from msgspec.structs import replace

from matchengine.replication.machines.differences import Difference, paired_fields
from matchengine.replication.machines.fields import field_names
from matchengine.replication.machines.ordering import result_json
from matchengine.replication.machines.shapes import Description, Field, classes_in

#: For each field.  A description travels in one message, and a factory may make defaultdicts without end.
_MAX_PLACES: Final = 128
_MAX_DEPTH: Final = 8
_MAX_TEXT: Final = 60
#: The step to what a defaultdict's factory makes.  A factory counts by its result, so it may be renamed.
_NEW_KEY: Final = "[<new key>]"
_REMEDY: Final = "a backup keeps the class too, so let a command replace the value"


def with_start_classes(description: Description, machine: type) -> Description:
    """The description of ``machine``, with :attr:`Field.start_classes`."""
    survey = _Survey(machine)
    classes = []
    for described, kind in zip(description.classes, classes_in(machine), strict=True):
        record: Any = info.type_info(kind)
        pairs = zip(described.fields, record.fields, strict=True)
        fields = tuple(replace(field, start_classes=survey.of_field(kind, field, source)) for field, source in pairs)
        classes.append(replace(described, fields=fields))
    return Description(description.type, classes)


def changed_start_classes(old: Description, new: Description) -> list[Difference]:
    """The fields whose start value has another class at a place that both descriptions record."""
    found = []
    for name, (was, field) in paired_fields(old, new).items():
        if was and (change := _first_change(was, field)):
            found.append(Difference(f"the start value of {name}{change} ({_REMEDY})", is_hidden=True))
    return found


def _first_change(was: Field, field: Field) -> str:
    for place, names in field.start_classes.items():
        before = was.start_classes.get(place)
        if before and names and set(before).isdisjoint(names):
            return f"{place} was {before[0]} and is now {names[0]}"
    return ""


class _Survey:
    """Names the classes in the start values of one machine."""

    def __init__(self, machine: type) -> None:
        self._machine = machine
        self._declared = {get_origin(each) or each for each in classes_in(machine)}

    def of_field(self, owner: object, field: Field, source: info.Field) -> dict[str, tuple[str, ...]]:
        is_of_machine = owner is self._machine
        is_start_value = is_of_machine and source.default is not msgspec.NODEFAULT
        if is_start_value or isinstance(source.default, tuple | frozenset):
            return self._of_factory(lambda: source.default)
        # A record's factory of plain values often hands out ids, which a call would use up.
        has_parts = any(shape.parts or shape.kind in ("class", "any") for shape in field.type)
        if callable(source.default_factory) and (is_of_machine or has_parts):
            return self._of_factory(source.default_factory)
        return {}

    def _of_factory(self, factory: Callable[[], object]) -> dict[str, tuple[str, ...]]:
        """Leaves out what differs between calls."""
        try:
            places = self._of_value(factory())
            again = self._of_value(factory())
        except Exception:  # noqa: BLE001 - a user's factory may work only inside a command
            return {}
        return {place: names for place, names in places.items() if again.get(place) == names}

    def _of_value(self, start: object) -> dict[str, tuple[str, ...]]:
        places: dict[str, tuple[str, ...]] = {}
        waiting: deque[tuple[tuple[str, ...], object]] = deque([((), start)])
        while waiting and len(places) < _MAX_PLACES:
            steps, value = waiting.popleft()
            # The JSON of the start value has all other contents.
            contents = _contents_of(value) if _NEW_KEY in steps else ""
            places["".join(steps)] = tuple(name + contents for name in self._names_of(value))
            if len(steps) < _MAX_DEPTH:
                waiting.extend(((*steps, step), part) for step, part in _parts_of(value))
        return places

    def _names_of(self, value: object) -> list[str]:
        """A class stays the same while it keeps one of these names."""
        kind = type(value)
        if isinstance(value, Enum):
            return ["enum"]
        if isinstance(value, defaultdict) and value.default_factory is None:
            return [f"{kind.__name__} without a factory"]
        if kind in self._declared:
            return [kind.__name__, "<declared>"]
        if kind.__module__.partition(".")[0] in sys.stdlib_module_names:
            return [kind.__name__]
        # A snapshot finds a renamed class by an alias in one of these modules.
        modules = [sys.modules[each] for each in (kind.__module__, self._machine.__module__) if each in sys.modules]
        aliases = {name for module in modules for name, each in vars(module).copy().items() if each is kind}
        return [kind.__name__, *sorted(aliases - {kind.__name__})]


def _parts_of(value: Any) -> Iterator[tuple[str, object]]:
    """The values directly inside ``value``, each after the step that leads to it."""
    if isinstance(value, defaultdict) and value.default_factory is not None:
        yield _NEW_KEY, value.default_factory()
    if isinstance(value, dict):
        for key in sorted(value, key=result_json):
            yield f"[{_text_of(key)}]", value[key]
            yield f".<key {_text_of(key)}>", key
    elif isinstance(value, set | frozenset):
        yield from ((f".<member {_text_of(member)}>", member) for member in sorted(value, key=result_json))
    elif isinstance(value, list | tuple):
        yield from ((f"[{position}]", item) for position, item in enumerate(value))
    else:
        names = field_names(value.__class__)
        for name, stored in zip(names, getattr(value, "__struct_encode_fields__", names), strict=True):
            yield f".{stored}", getattr(value, name, None)


def _contents_of(value: Any) -> str:
    """Empty for a record, which may gain fields."""
    is_record = isinstance(value, msgspec.Struct) or field_names(value.__class__) or hasattr(value, "_fields")
    if is_record or value is msgspec.UNSET:
        return ""
    if isinstance(value, dict | list | tuple | set | frozenset):
        return f" of {len(value)} items"
    return f" {_text_of(value)}"


def _text_of(value: object) -> str:
    return result_json(value).decode()[:_MAX_TEXT]
