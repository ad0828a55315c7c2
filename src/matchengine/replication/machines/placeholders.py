"""Reads the JSON of well-typed values that msgspec writes, but refuses to read.

Those are a ``bool`` in the place of a number, a float that is not finite, which is written as ``null``, and the tag of
a subclass.  Each gets a placeholder, which a repair then replaces.  The stored JSON has no placeholder, so that a
version without repairs refuses it instead of restoring a wrong value.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import repeat
from typing import Any

import msgspec

from matchengine.replication.machines.migrations import Form, Reading, read
from matchengine.replication.machines.shapes import Description, Shape, Shapes


def read_with_placeholders(form: Form, data: bytes) -> Reading:
    """Like :func:`migrations.read`; raises ValueError if placeholders do not help either."""
    try:
        return read([form], data)
    except ValueError:
        with suppress(ValueError, RecursionError, msgspec.MsgspecError):
            plain = _with_placeholders(form.description, form.description.type, msgspec.json.decode(data))
            return read([form], msgspec.json.encode(plain))
        raise


def _with_placeholders(description: Description, shapes: Shapes, value: Any) -> object:
    kinds = {shape.kind for shape in shapes}
    if value is None and "float" in kinds and "none" not in kinds:
        return 0.0
    if isinstance(value, bool) and kinds.isdisjoint({"bool", "any"}):
        return int(value)
    if isinstance(value, dict):
        classes = [description.classes[shape.number] for shape in shapes if shape.kind == "class"]
        tags = [each.tag for each in classes if each.tag and not each.is_array]
        if tags and not any(value.get(field) == tag for field, tag in tags):
            value.update(tags[:1])
    if isinstance(value, list | dict):
        for shape in shapes:
            for key, inner in _parts(description, shape, value):
                value[key] = _with_placeholders(description, inner, value[key])
    return value


def _parts(description: Description, shape: Shape, value: Any) -> Iterator[tuple[Any, Shapes]]:
    """The keys or indexes in the plain JSON ``value`` with their types, if it has this shape."""
    is_array = isinstance(value, list)
    if shape.kind == "dict" and not is_array:
        yield from zip(value, repeat(shape.parts[1]))
    elif shape.kind in ("list", "set") and is_array:
        yield from zip(range(len(value)), repeat(shape.parts[0]))
    elif shape.kind == "tuple" and is_array:
        yield from zip(range(len(value)), shape.parts, strict=False)
    elif shape.kind == "class":
        owner = description.classes[shape.number]
        stored = owner.values_by_key(value) or {}
        for key, field in owner.fields_by_key().items():
            if key in stored:
                is_after_tag = isinstance(key, int) and owner.tag is not None
                yield (int(key) + 1 if is_after_tag else key), field.type
