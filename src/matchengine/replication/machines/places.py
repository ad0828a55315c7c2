"""Paths to the places in a machine's state, and edits of the values there.

A step of a path is the stored name of a field, the name of another attribute, or a position in a container.  In a dict,
``n`` is the position of a value and ``~n`` the position of its key.

Rule of this file: snapshots store paths, so a path leads to the same place in every process and every version.
"""

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable
from copy import copy
from functools import cache
from operator import is_
from typing import Any, Final

import msgspec

from matchengine.replication.machines.fields import field_names, set_field
from matchengine.replication.machines.ordering import result_json

type Step = int | str
type Path = tuple[Step, ...]
#: Returns the new value of a place, given its present one.
type Edit = Callable[[Any], object]
#: Returns an owner with other items, or None if those have not changed, and with some other attributes.
type Rebuild = Callable[[Any, list[Any] | None, dict[str, object]], object]

#: OrderedDict has methods of its own, which keep its order, so it comes before dict.
CONTAINERS: Final = (OrderedDict, dict, list, tuple, set, frozenset)
#: The value of an attribute that an object lacks.
MISSING: Final = object()


def items_of(container: Any) -> list[Any]:
    """The contents of a container, in a list whose indexes are the steps."""
    if isinstance(container, dict):
        return [*container.values(), *reversed(container)]
    if isinstance(container, set | frozenset):
        return sorted(container, key=rank_in_set)
    return list(container)


def rank_in_set(member: object) -> str:
    """Gives a member of a set the same position before and after JSON has changed its class."""
    return repr(without_types(msgspec.json.decode(result_json(member))))


def without_types(plain: object) -> object:
    """What identifies a member of a set in JSON, whether a number in it is an int, a float or a Decimal's string."""
    if isinstance(plain, dict):
        return tuple(map(without_types, plain.values()))
    if isinstance(plain, list | tuple):
        return tuple(map(without_types, plain))
    return str(plain).removesuffix(".0")


def is_key(step: Step) -> bool:
    """Whether a step leads to a key of a dict."""
    return isinstance(step, int) and step < 0


def pairs_of(items: list[Any]) -> Iterable[tuple[Any, Any]]:
    """The keys and values of the dict whose :func:`items_of` these are."""
    return zip(reversed(items), items[: len(items) // 2], strict=False)


@cache
def stored_names(kind: Any) -> dict[str, str]:
    """The step for each field of a class, by the field's name in Python."""
    names = field_names(kind)
    return dict(zip(names, getattr(kind, "__struct_encode_fields__", names), strict=True))


@cache
def _attribute_at(kind: Any, step: str) -> str:
    return next((name for name, stored in stored_names(kind).items() if stored == step), step)


def values_at(root: object, paths: Iterable[Path]) -> dict[Path, object]:
    """The value at each of the paths; each container is listed once."""

    @cache
    def items_at(path: Path) -> list[Any]:
        return items_of(value_at(path))

    def value_at(path: Path) -> Any:
        if not path:
            return root
        step = path[-1]
        if isinstance(step, int):
            return items_at(path[:-1])[step]
        owner = value_at(path[:-1])
        return getattr(owner, _attribute_at(owner.__class__, step), MISSING)

    return {path: value_at(path) for path in paths}


def named(root: object, path: Path) -> str:
    """A place as a program would spell it, such as ``Shop.orders['ann'][0]``."""
    name = type(root).__name__
    value: Any = root
    for step in path:
        owner = value
        if isinstance(step, str):
            attribute = _attribute_at(owner.__class__, step)
            name = f"{name}.{attribute}"
            value = getattr(owner, attribute, MISSING)
            continue
        items = items_of(owner)
        value = items[step]
        if isinstance(owner, dict):
            name = f"a key of {name}" if is_key(step) else f"{name}[{items[~step]!r:.40}]"
        else:
            name = f"{name}[{step}]" if isinstance(owner, list | tuple) else f"a member of {name}"
    return name


# --- editing -------------------------------------------------------------------------------


def edited(value: Any, edits: Iterable[tuple[Path, Edit]], rebuild: Rebuild, depth: int = 0) -> Any:
    """``value`` after the edits, which visit each container once.  No path may lead through the end of another."""
    here: dict[Step, Edit] = {}
    deeper: defaultdict[Step, list[tuple[Path, Edit]]] = defaultdict(list)
    for path, edit in edits:
        if len(path) == depth + 1:
            here[path[depth]] = edit
        else:
            deeper[path[depth]].append((path, edit))

    steps = deeper | here
    has_positions = any(isinstance(step, int) for step in steps)
    before = items_of(value) if has_positions else []
    items = before.copy()
    attributes = {}
    for step in steps:
        name = _attribute_at(value.__class__, step) if isinstance(step, str) else ""
        part = before[step] if isinstance(step, int) else getattr(value, name, MISSING)
        new_part = here[step](part) if step in here else edited(part, deeper[step], rebuild, depth + 1)
        if isinstance(step, int):
            items[step] = new_part
        elif new_part is not part:
            attributes[name] = new_part

    has_same_items = all(map(is_, items, before, strict=True))
    if has_same_items and not attributes:
        return value
    return rebuild(value, None if has_same_items else items, attributes)


def in_place(owner: Any, items: list[Any] | None, attributes: dict[str, object]) -> object:
    """A :data:`Rebuild` that changes a mutable owner, so that all its places see the change, and replaces any other."""
    if items is not None:
        owner = with_items(owner, items)
    elif not is_edited_in_place(owner.__class__):
        owner = _copy_of(owner)
    return _with_attributes(owner, attributes)


def for_json(owner: Any, items: list[Any] | None, attributes: dict[str, object]) -> object:
    """A :data:`Rebuild` that leaves the owner as it is, and returns something that msgspec writes in its place."""
    if items is None:
        return _with_attributes(_copy_of(owner), attributes)
    return dict(pairs_of(items)) if isinstance(owner, dict) else items


def with_items(container: Any, items: list[Any]) -> Any:
    """The container with other contents; a new one if it is immutable.  A subclass's constructor is not called."""
    base: Any = next(each for each in CONTAINERS if isinstance(container, each))
    if base in (tuple, frozenset):
        return base.__new__(type(container), items)
    base.clear(container)
    base.__init__(container, pairs_of(items) if isinstance(container, dict) else items)
    return container


def _copy_of(record: Any) -> Any:
    if isinstance(record, msgspec.Struct):
        return copy(record)
    # The copy of a frozen dataclass may be the object itself.
    names = [*getattr(record, "__dict__", ()), *field_names(record.__class__)]
    attributes = {name: getattr(record, name) for name in names if hasattr(record, name)}
    return _with_attributes(object.__new__(type(record)), attributes)


def _with_attributes(owner: object, attributes: dict[str, object]) -> object:
    for name, part in attributes.items():
        set_field(owner, name, part)
    return owner


@cache
def is_edited_in_place(kind: Any) -> bool:
    """Whether a repair changes an instance itself, and not a copy.  Stored repairs depend on the answer."""
    if issubclass(kind, msgspec.Struct):
        options = kind.__struct_config__
        if not kind.__struct_fields__ and not options.dict:  # only a tag, so nothing in it can change
            return not options.eq
    elif hasattr(kind, "__dataclass_params__"):
        options = kind.__dataclass_params__
    else:
        # By Python's convention, what compares by value and can change has no hash.
        return kind.__hash__ is None or kind.__eq__ is object.__eq__
    return not (options.frozen and options.eq)
