"""Fits the repairs in a backup to classes in which fields have other types.

Rule of this file: after a conversion, no value has the old type.  A repair that would bring the old type back is
dropped or rewritten.  Where that would lose data, the conversion is refused, and needs a migration.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, Final

from msgspec.structs import replace

from matchengine.replication.machines.differences import differences
from matchengine.replication.machines.places import Path, Step, is_key
from matchengine.replication.machines.repairs import Convert, Repair, Replace, Rezone, Share
from matchengine.replication.machines.shapes import Description, Shape, Shapes, name_of

#: The classes that make an empty value, as a repair names them, by the names of their shapes.
_FACTORIES: Final = {
    "decimal": "decimal:Decimal",
    **{name: f"builtins:{name}" for name in ("int", "float", "str", "list", "tuple", "set", "frozenset", "dict")},
}


class Conversion:
    """From a state of the type ``old`` to one of the type ``new``; ``find`` looks up a name in a repair."""

    def __init__(self, old: Description, new: Description, find: Callable[[str], Any]) -> None:
        self._old = old
        self._new = new
        self._find = find

    def changes_type_at(self, path: Path) -> bool:
        """Whether the value at ``path`` itself gets another type."""
        return bool(_types_at(self._old, path) - _types_at(self._new, path))

    def _changes_types_in(self, path: Path) -> bool:
        old, new = (replace(each, type=_shapes_at(each, path)) for each in (self._old, self._new))
        return any(each.is_conversion for each in differences(old, new, ""))

    def fitted(self, repair: Repair) -> Repair | None:
        """The repair for the new types, or None if they need none; raises ValueError, which names the field."""
        fitted: Repair | None
        match repair:
            case Share():
                fitted = self._fitted_share(repair)
            case Convert():
                fitted = self._fitted_container(repair)
            case Replace():
                fitted = self._fitted_value(repair)
            case Rezone():
                is_still_time = bool(_types_at(self._new, repair.path).keys() & {"datetime", "time"})
                fitted = repair if is_still_time or not self.changes_type_at(repair.path) else None
        if fitted:
            self._require_same_positions(repair.path)
        return fitted

    def _require_same_positions(self, path: Path) -> None:
        for owner in (path[:depth] for depth in range(len(path))):
            old, new = ({shape.kind for shape in _shapes_at(each, owner)} for each in (self._old, self._new))
            if "set" in old ^ new:
                raise _refusal(owner, "has items that JSON alone does not restore, and a set has no order")

    def _fitted_share(self, repair: Share) -> Share | None:
        here, there = (_shapes_at(self._new, path) for path in (repair.path, repair.source))
        have_one_type = not here or any(shape in there for shape in here if shape.kind != "none")
        if have_one_type or not any(map(self._changes_types_in, (repair.path, repair.source))):
            was_immutable = self._was_immutable(repair.path)
            if was_immutable and self.changes_type_at(repair.path):  # one tuple must not become one list
                return None
            self._require_same_positions(repair.source)
            return repair
        if self._was_immutable(repair.path):
            return None
        raise _refusal(repair.path, "shares an object with a place of another type")

    def _was_immutable(self, path: Path) -> bool:
        return _types_at(self._old, path).keys() <= {"tuple", "vartuple", "namedtuple", "frozenset", "none"}

    def _fitted_container(self, repair: Convert) -> Convert | None:
        if self.changes_type_at(repair.path) and "dict" not in _types_at(self._new, repair.path):
            return None
        values = (*repair.path, 0)
        if not repair.factory or not self._changes_types_in(values):
            return repair
        wanted = [name_of(shape, self._new.classes).lower() for shape in _shapes_at(self._new, values)]
        made = self._find(repair.factory)()
        if any(kind.__name__.lower() in wanted for kind in type(made).__mro__):
            return repair
        factory = next(filter(None, map(_FACTORIES.get, wanted)), None)
        if factory and repair.factory in _FACTORIES.values():
            return replace(repair, factory=factory)
        raise _refusal(repair.path, f"is a defaultdict whose factory makes the old type {type(made).__name__}")

    def _fitted_value(self, repair: Replace) -> Replace | None:
        path = repair.path
        if self.changes_type_at(path):
            is_in_json = repair.kind != _FACTORIES["float"] or math.isfinite(float(repair.json))
            if is_in_json:
                return None
            raise _refusal(path, f"is {repair.json}")
        # An attribute that is not a field may have been computed from any field of its owner.
        while not _shapes_at(self._old, path):
            path = path[:-1]
        if repair.kind in _FACTORIES.values() and self._changes_types_in(path):
            raise _refusal(repair.path, "is stored without a declared type")
        return repair


def _refusal(path: Path, reason: str) -> ValueError:
    field = ".".join(step for step in path if isinstance(step, str))
    return ValueError(f"{field} cannot be converted: it {reason}")


def _types_at(description: Description, path: Path) -> Counter[str]:
    return Counter(shape.python_type() for shape in _shapes_at(description, path))


def _shapes_at(description: Description, path: Path) -> Shapes:
    """All types that may be declared for a place; none for an attribute that is not a field."""
    shapes = description.type
    for step in path:
        shapes = tuple(inner for shape in shapes for inner in _shapes_in(description, shape, step))
    return shapes


def _shapes_in(description: Description, shape: Shape, step: Step) -> Iterator[Shape]:
    if shape.kind == "any":
        yield shape
    elif shape.kind == "class":
        for position, field in enumerate(description.classes[shape.number].fields):
            # The keys of a typed dict may have any order.
            if step in (field.name, position) or shape.python == "typeddict":
                yield from field.type
    elif shape.kind == "dict":
        yield from shape.parts[0 if is_key(step) else 1]
    else:
        for position, part in enumerate(shape.parts):
            if shape.kind != "tuple" or step == position:
                yield from part
