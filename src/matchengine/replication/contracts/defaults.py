"""The defaults that stored data depends on, although it does not contain them.

Those are a machine's start values, which a node uses if it replays the whole log but not if it restores a snapshot, and
the default of a field that earlier data lacks.  If one changes, the state depends on when a node took its snapshot.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from matchengine.replication.contracts.ordering import result_json
from matchengine.replication.contracts.shapes import Class, Description, Difference, Field, Shapes, paired_fields

#: A description travels in one message, so it holds no larger start value.
_MAX_BYTES: Final = 16 * 1024
_SHOWN: Final = 60


def with_start_values(description: Description, machine: type[msgspec.Struct]) -> Description:
    """The description of a machine, with the start values that its ``default_factory`` functions make."""
    state, *others = description.classes
    factories = (each.default_factory for each in msgspec.structs.fields(machine))
    fields = tuple(
        replace(field, default=_json_of(factory)) if callable(factory) else field
        for field, factory in zip(state.fields, factories, strict=True)
    )
    return Description(description.type, [replace(state, fields=fields), *others])


def _json_of(factory: Callable[[], object]) -> str:
    """Empty if the value cannot be stored, is large, or differs between calls."""
    try:
        data = result_json(factory())
        again = result_json(factory())
    except (TypeError, ValueError, RecursionError):
        return ""
    return data.decode() if data == again and len(data) <= _MAX_BYTES else ""


def changed_defaults(history: Sequence[Description], new: Description, *, is_state: bool) -> list[Difference]:
    """The defaults of ``new`` that data of the versions in ``history`` depends on, and that none of them had."""
    earlier: dict[str, list[Field | None]] = {}
    fields: dict[str, Field] = {}
    for old in history:
        for place, (was, field) in paired_fields(old, new).items():
            earlier.setdefault(place, []).append(was)
            fields[place] = field
    found = []
    for place, field in fields.items():
        is_start_value = is_state and any(field is each for each in new.classes[0].fields)
        is_relied_on = is_start_value or None in earlier[place]
        defaults = [was.default for was in earlier[place] if was and was.default]
        if not (is_relied_on and defaults and field.default):
            continue
        if not any(_is_same_default(new.classes, field, default) for default in defaults):
            what = "start value" if is_start_value else "default"
            text = f"{place} had the {what} {defaults[-1][:_SHOWN]}, and now has {field.default[:_SHOWN]}"
            found.append(Difference(text, is_hidden=True))
    return found


def _is_same_default(classes: list[Class], field: Field, default: str) -> bool:
    try:
        return _is_same(classes, field.type, msgspec.json.decode(default), msgspec.json.decode(field.default))
    except (ValueError, RecursionError, msgspec.MsgspecError):  # a damaged description
        return False


def _is_same(classes: list[Class], shapes: Shapes, old: Any, new: Any) -> bool:
    """Whether two plain JSON values are equal apart from the order of sets, new fields and wider types."""
    if old == new:
        return True
    are_lists = isinstance(old, list) and isinstance(new, list)
    are_dicts = isinstance(old, dict) and isinstance(new, dict)
    for shape in shapes:
        if shape.kind == "decimal" and str(old) == new:
            return True
        if shape.kind == "class" and (are_lists or are_dicts) and _is_same_object(classes, shape.number, old, new):
            return True
        if shape.kind == "dict" and are_dicts and old.keys() == new.keys():
            return all(_is_same(classes, shape.parts[1], old[key], new[key]) for key in old)
        if shape.kind in ("list", "set", "tuple") and shape.parts and are_lists and len(old) == len(new):
            items = tuple(each for part in shape.parts for each in part)
            if shape.kind == "set":
                return all(any(_is_same(classes, items, one, other) for other in new) for one in old)
            return all(_is_same(classes, items, one, other) for one, other in zip(old, new, strict=True))
    return False


def _is_same_object(classes: list[Class], number: int, old: Any, new: Any) -> bool:
    owner = classes[number]
    before, now = owner.values_by_key(old), owner.values_by_key(new)
    if before is None or now is None:
        return False
    for key, field in owner.fields_by_key().items():
        if key in before and key in now:
            is_same = _is_same(classes, field.type, before[key], now[key])
        elif key in before or key in now:
            is_same = _is_same_default(classes, field, msgspec.json.encode((before | now)[key]).decode())
        else:
            is_same = True
        if not is_same:
            return False
    return True
