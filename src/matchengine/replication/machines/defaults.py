"""The defaults that stored data depends on, although it does not contain them.

Those are a machine's start values, which a node uses if it replays the whole log but not if it restores a snapshot, and
the default of a field that earlier data lacks.  If one changes, the state depends on when a node took its snapshot.
"""

from collections.abc import Callable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.replication.machines.differences import Difference, is_same_default, paired_fields
from matchengine.replication.machines.ordering import result_json
from matchengine.replication.machines.shapes import Description, Field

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
    except TypeError, ValueError, RecursionError:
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
        if not any(is_same_default(new.classes, field, default) for default in defaults):
            what = "start value" if is_start_value else "default"
            text = f"{place} had the {what} {defaults[-1][:_SHOWN]}, and now has {field.default[:_SHOWN]}"
            found.append(Difference(text, is_hidden=True))
    return found
