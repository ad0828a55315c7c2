"""Lets an ``int`` in a field of the type ``float`` or ``Decimal`` come back from a snapshot as an ``int``.

msgspec would convert it, and ``0`` and ``0.0`` give different results and hashes.  So a snapshot spells such a number
``5E0``, which msgspec never writes, and which every version can read.  A plain ``5`` is still converted: it comes from
a version of the machine in which the field had the type ``int``.

A repair (:mod:`machines.repairs`) could do the same, but it needs a trial that takes several times as long as the
snapshot, and such states are common.  So a snapshot has marks if they are all that it needs.
"""

import re
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec

from matchengine.replication.machines.fields import field_names, set_field
from matchengine.replication.machines.places import edited, for_json, is_key, without_types
from matchengine.replication.machines.round_trip import Change

_MARK: Final = "E0"
_MARKED: Final = re.compile(r"-?[0-9]+E0")
#: The end of a marked value or key.  A string may look the same, which only costs time.
_END_OF_MARKED: Final = re.compile(rb'E0(?:[,\]}]|":)')
_CONVERTED: Final = (float, Decimal)
_MAX_PLAIN_FLOAT: Final = 10**15


class _Marked(int):
    """An integer that had the mark."""


def _parse_float(text: str) -> float:
    return _Marked(text.removesuffix(_MARK)) if _MARKED.fullmatch(text) else float(text)


_PLAIN: Final = msgspec.json.Decoder(float_hook=_parse_float)


def mark_whole_numbers(state: object, data: bytes, changes: Sequence[Change]) -> bytes | None:
    """``data``, the JSON of ``state``, with a mark for each of the changes; None unless marks undo them all."""
    if not changes:
        return data
    if not all(type(each.value) is int and type(each.restored) in _CONVERTED for each in changes):
        return None
    edits = [(each.path, _marked_key if is_key(each.path[-1]) else _marked_value) for each in changes]
    marked = msgspec.json.encode(edited(state, edits, for_json))
    # An attribute that is not a field has no place in the JSON.
    has_all_marks = len(marked) == len(data) + len(changes) * len(_MARK)
    return marked if has_all_marks else None


def are_marks_certain(state: object, changes: Sequence[Change]) -> bool:
    """Whether the marks for these changes need no trial, which would take several times as long as the snapshot.

    Marks can change what a machine derives from its fields.  And a member of a set is found by its digits, which a
    large float does not show.
    """
    if not changes:
        return True
    return not hasattr(state, "__dict__") and all(abs(each.value) < _MAX_PLAIN_FLOAT for each in changes)


def _marked_key(number: int) -> str:
    return f"{number}{_MARK}"


def _marked_value(number: int) -> msgspec.Raw:
    return msgspec.Raw(_marked_key(number))


def restore_whole_numbers(data: bytes, decoded: object) -> None:
    """Puts the marked integers of ``data`` into the state that was decoded from it."""
    if _END_OF_MARKED.search(data):
        _restored(decoded, _PLAIN.decode(data))


def _restored(value: Any, written: Any) -> object:
    if isinstance(written, _Marked) and type(value) in _CONVERTED:
        return int(written)
    parts = _parts(value, written)
    if not parts:
        return value
    restored = {place: _restored(part, written[key]) for place, part, key in parts}
    if isinstance(value, dict):
        keys = {place: _restored_key(place, key) for place, _, key in parts}
        items = [(keys.get(key, key), restored.get(key, part)) for key, part in value.items()]
        value.clear()
        value.update(items)
    elif isinstance(value, list):
        value[: len(restored)] = restored.values()
    elif isinstance(value, tuple):
        return tuple.__new__(type(value), (restored.get(place, part) for place, part in enumerate(value)))
    elif isinstance(value, set | frozenset):
        return type(value)(restored.get(member, member) for member in value)
    else:
        for name, part in restored.items():
            set_field(value, name, part)
    return value


def _restored_key(key: object, text: str) -> object:
    is_marked = type(key) in _CONVERTED and _MARKED.fullmatch(text)
    return int(text.removesuffix(_MARK)) if is_marked else key


def _parts(value: Any, written: Any) -> list[tuple[Any, object, Any]]:
    """Each part of ``value`` that the plain JSON ``written`` has: its place, the part, and its key in the JSON."""
    if not isinstance(written, list | dict):
        return []
    stored = written.keys() if isinstance(written, dict) else range(len(written))
    parts: Iterable[tuple[Any, object]]
    keys: Iterable[object]
    if isinstance(value, dict):
        parts = value.items()
        # Keys of other types are strings in JSON, in the same order.
        keys = value if all(key in stored for key in value) else stored
    elif isinstance(value, list | tuple):
        parts = enumerate(value)
        keys = stored
    elif isinstance(value, set | frozenset):
        parts = ((member, member) for member in value)
        places = {without_types(member): place for place, member in enumerate(written)}
        keys = (places.get(without_types(msgspec.to_builtins(member)), -1) for member in value)
    else:
        names = field_names(value.__class__)
        parts = ((name, getattr(value, name, None)) for name in names)
        keys = _keys_of_struct(value) if isinstance(value, msgspec.Struct) else names
    return [(place, part, key) for (place, part), key in zip(parts, keys, strict=False) if key in stored]


def _keys_of_struct(value: msgspec.Struct) -> Iterable[object]:
    config = value.__struct_config__
    if not config.array_like:
        return value.__struct_encode_fields__
    first = 0 if config.tag is None else 1
    return range(first, first + len(value.__struct_fields__))
