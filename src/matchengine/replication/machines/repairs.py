"""Repairs: what a snapshot stores beside its JSON, so that a state comes back exactly.

JSON and the declared types do not show that two places share an object, or that a value has a more special class than
its field: an enum member as ``str``, a named tuple as ``tuple``.  The classes of this file are a stored format
(docs/specifications/files.md).

Rules of this file.  A repair names a class that the program has loaded already; nothing is imported for it.  A value
that contradicts its annotation gets no repair, because ``classes.json`` would then misdescribe the stored data.
"""

import math
import reprlib
import sys
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime, time, timezone
from enum import Enum
from functools import cache, partial
from itertools import compress
from operator import attrgetter, not_
from types import NoneType
from typing import Any, Final
from zoneinfo import ZoneInfo

import msgspec

from matchengine.replication.machines.closed_list import is_listed
from matchengine.replication.machines.migrations import Form
from matchengine.replication.machines.placeholders import read_with_placeholders
from matchengine.replication.machines.places import (
    CONTAINERS,
    MISSING,
    Edit,
    Path,
    Step,
    edited,
    in_place,
    items_of,
    values_at,
    with_items,
)
from matchengine.replication.machines.round_trip import Change
from matchengine.replication.machines.shapes import describe

USE_AN_ENUM: Final = "use a member of an enum as the sentinel"


class _Repair(msgspec.Struct, frozen=True, array_like=True, gc=False):
    path: Path


class Share(_Repair, frozen=True, tag="share"):
    """The place gets the object that is at ``source``."""

    source: Path


class Convert(_Repair, frozen=True, tag="convert"):
    """The container gets another class.  ``factory`` is for a defaultdict, and ``order`` for an OrderedDict."""

    kind: str
    factory: str = ""
    order: Sequence[int] = ()


class Replace(_Repair, frozen=True, tag="replace"):
    """The place gets a new value, from its JSON.  ``member`` is the name of an enum's member."""

    kind: str
    json: str
    member: str | None = None


class Rezone(_Repair, frozen=True, tag="rezone"):
    """The time gets the zone with this ``key`` in the IANA database, or else this ``name`` for its offset."""

    key: str | None
    name: str | None
    fold: int


type Repair = Share | Convert | Replace | Rezone


class Repairs:
    """Makes and applies the repairs of a machine whose class is in the module ``home``."""

    def __init__(self, home: str) -> None:
        self._home = home

    # --- making ----------------------------------------------------------------------------

    def repair_of(self, change: Change) -> Repair:
        """Raises ValueError with the remedy if there is no repair."""
        path, value, restored = change.path, change.value, change.restored
        if change.shared_with is not None:
            return Share(path, change.shared_with)
        is_storable = value is not MISSING and is_listed(value.__class__) and not change.is_sentinel
        if not is_storable or not _fits_annotation(change):
            raise ValueError(remedy_for(change))
        if isinstance(value, datetime | time) and _has_only_another_zone(value, restored):
            key = value.tzinfo.key if isinstance(value.tzinfo, ZoneInfo) else None
            return Rezone(path, key, value.tzname(), value.fold)
        kind = self._name_of(type(value))
        if _has_only_another_class(value, restored):
            factory = getattr(value, "default_factory", None)
            return Convert(path, kind, self._name_of(factory) if factory else "", _order_of(value))
        # JSON has no number for an infinite float.
        json = repr(value) if type(value) is float else msgspec.json.encode(value).decode()
        return Replace(path, kind, json, value.name if isinstance(value, Enum) else None)

    def _name_of(self, named: Any) -> str:
        """``module:name``.  The machine's own module is left out, because it may also run as ``__main__``."""
        module = "types" if named is NoneType else getattr(named, "__module__", "")
        qualified = getattr(named, "__qualname__", repr(named))
        name = f"{'' if module == self._home else module}:{qualified}"
        with suppress(ValueError):
            if self.find(name) is named:
                return name
        raise ValueError(f"define {qualified} under a name at the top of a module")

    def find(self, name: str) -> Any:
        """The class or function with this name.  One that has moved is also found in the machine's module."""
        module, _, qualified = name.partition(":")
        for each in (module, self._home):
            if each in sys.modules:
                with suppress(AttributeError):
                    return attrgetter(qualified)(sys.modules[each])
        raise ValueError(f"it has an object of {qualified}; make that name available in the module {self._home}")

    # --- applying --------------------------------------------------------------------------

    def apply(self, state: object, repairs: Sequence[Repair]) -> None:
        """Change ``state``; raises ValueError if the repairs do not fit it."""
        try:
            sources = values_at(state, (each.source for each in repairs if isinstance(each, Share)))
            edited(state, ((each.path, self._edit_of(each, sources)) for each in repairs), in_place)
        except (TypeError, LookupError, AttributeError, RecursionError, OSError, msgspec.MsgspecError) as error:
            raise ValueError(f"a repair does not fit the state: {error}") from error

    def _edit_of(self, repair: Repair, sources: dict[Path, object]) -> Edit:
        match repair:
            case Share():
                source = sources[repair.source]
                is_cache = repair.source == repair.path
                if source is MISSING and not is_cache:
                    raise ValueError(f"the field {repair.source[-1]} of a shared object was removed or renamed")
                return lambda _: source
            case Convert():
                factory = self.find(repair.factory) if repair.factory else None
                return partial(_converted, self.find(repair.kind), factory, repair.order)
            case Replace():
                return partial(_replaced, self.find(repair.kind), repair)
            case Rezone():
                return partial(_rezoned, repair)


def steps_of(repairs: Sequence[Repair]) -> set[Step]:
    """The fields and positions through which the repairs lead."""
    paths = [each.path for each in repairs]
    paths += [each.source for each in repairs if isinstance(each, Share)]
    return {step for path in paths for step in path}


def caches_of(repairs: Sequence[Repair]) -> list[Path]:
    """The cached properties that the repairs fill."""
    return [each.path for each in repairs if isinstance(each, Share) and each.source == each.path]


def in_rounds(repairs: list[Repair]) -> Iterator[list[Repair]]:
    """An object is shared after the repairs inside it, because those replace a frozen object with a copy."""
    while repairs:
        owners = {each.path[:-1] for each in repairs}
        unfinished = {owner[:depth] for owner in owners for depth in range(len(owner) + 1)}
        are_ready = [not isinstance(each, Share) or each.source not in unfinished for each in repairs]
        if not any(are_ready):  # objects that refer to each other
            yield repairs
            return
        yield list(compress(repairs, are_ready))
        repairs = list(compress(repairs, map(not_, are_ready)))


def _converted(kind: type, factory: Callable[[], object] | None, order: Sequence[int], container: Any) -> object:
    base: Any = next((each for each in CONTAINERS if issubclass(kind, each)), None)
    if base is None:
        raise TypeError(f"{kind.__name__} is not a container")
    empty = base.__new__(kind)
    if isinstance(empty, defaultdict):
        empty.default_factory = factory
    if order:
        pairs = list(container.items())
        container = dict(pairs[position] for position in order)
    return with_items(empty, items_of(container))


_form_of = cache(Form)


def _replaced(kind: type, repair: Replace, _present: object) -> object:
    if kind is float:
        return float(repair.json)
    reading = read_with_placeholders(_form_of(kind), repair.json.encode())
    if reading.unknown:
        raise ValueError(f"{reading.unknown[0]} was removed or renamed")
    if isinstance(reading.value, Enum) and reading.value.name != repair.member:
        raise ValueError(f"the member {repair.member} of {kind.__name__} was {repair.json}, and now has another value")
    return reading.value


def _rezoned(repair: Rezone, moment: datetime | time) -> object:
    zone = moment.tzinfo
    offset = moment.utcoffset()
    if repair.key is not None:
        zone = ZoneInfo(repair.key)
    elif offset is not None and repair.name not in (None, moment.tzname()):
        zone = timezone(offset, str(repair.name))
    return moment.replace(tzinfo=zone, fold=repair.fold)


# --- what has changed ----------------------------------------------------------------------


def _has_only_another_zone(value: datetime | time, restored: Any) -> bool:
    return type(value) is type(restored) and value.replace(tzinfo=None) == restored.replace(tzinfo=None)


def _has_only_another_class(value: Any, restored: Any) -> bool:
    are_containers = isinstance(value, CONTAINERS) and isinstance(restored, CONTAINERS)
    if not are_containers or type(value) is type(restored):
        return False
    return isinstance(value, dict) == isinstance(restored, dict) and len(value) == len(restored)


def _order_of(container: object) -> list[int]:
    """The position in the JSON of each item of an OrderedDict; msgspec ignores ``move_to_end``."""
    if not isinstance(container, OrderedDict):
        return []
    written = msgspec.json.decode(msgspec.json.encode(OrderedDict.fromkeys(dict.keys(container))))
    wanted = msgspec.json.decode(msgspec.json.encode(dict.fromkeys(container)))
    positions = {key: position for position, key in enumerate(written)}
    return [positions[key] for key in wanted]


def _fits_annotation(change: Change) -> bool:
    value, restored = change.value, change.restored
    if isinstance(value, type(restored)) or _has_only_another_class(value, restored):
        return True
    is_not_finite = isinstance(value, float) and not math.isfinite(value)
    # An equal value of another class, such as an int for a float or a Decimal, is as good as the declared one.
    is_number = isinstance(value, int) and isinstance(restored, float)
    with suppress(ArithmeticError):  # a signalling NaN cannot be compared
        if is_not_finite or is_number or value == restored:
            return True
    return _allows_any_class(*change.field)


@cache
def _allows_any_class(owner: type, step: str) -> bool:
    """Whether ``Any`` occurs in the type of a field, or the attribute has no declared type at all."""
    description = describe(owner)
    fields = description.classes[0].fields if description.classes else ()
    shapes = [shape for field in fields if field.name == step for shape in field.type]
    if not shapes:
        return True
    seen: set[int] = set()
    for shape in shapes:
        shapes += [inner for part in shape.parts for inner in part]
        if shape.kind == "class" and shape.number not in seen:
            seen.add(shape.number)
            shapes += [inner for field in description.classes[shape.number].fields for inner in field.type]
    return any(shape.kind == "any" for shape in shapes)


def remedy_for(change: Change) -> str:
    """What the program can do about a change for which there is no repair."""
    is_bare_object = type(change.value) is object and change.value is not MISSING
    if change.is_sentinel or is_bare_object:
        return USE_AN_ENUM
    if isinstance(change.value, datetime | time) and type(change.value) is type(change.restored):
        return "use a time zone from zoneinfo"
    if type(change.value) is type(change.restored) or change.value is MISSING or change.restored is MISSING:
        return "keep all data in fields, and let __post_init__ only derive attributes from them"
    return "store a value of the declared type"


def described(change: Change) -> str:
    """What happens to the value, as the rest of a sentence about its place."""
    if change.is_sentinel:
        return f"is {_shown(change.value)}, which the program compares by identity, and would come back as a copy"
    if not is_listed(change.value.__class__):
        return f"is a {type(change.value).__name__}, which a snapshot cannot hold"
    if change.is_merged:
        return "is a separate object, and would come back as the object of another place"
    if change.shared_with is not None and not change.is_empty_cache:
        return "is a shared object, and would come back as a copy"
    return f"is {_shown(change.value)} and would come back as {_shown(change.restored)}"


def _shown(value: object) -> str:
    if value is MISSING:
        return "nothing"
    text = repr(value) if isinstance(value, datetime | time) else reprlib.repr(value)
    return f"{text} ({type(value).__name__})"
