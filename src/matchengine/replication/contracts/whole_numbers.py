"""Lets an ``int`` in a field of the type ``float`` or ``Decimal`` come back from a snapshot as an ``int``.

msgspec would convert it, and ``0`` and ``0.0`` give different results and hashes.  So a snapshot spells such a number
``5E0``, which msgspec never writes, and which every version can read.  A plain ``5`` is still converted: it comes from
a version of the machine in which the field had the type ``int``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final

import msgspec

from matchengine.replication.contracts.fields import field_names, set_field

_MARK: Final = "E0"
_MARKED: Final = re.compile(r"-?[0-9]+E0")
#: The end of a marked value or key.  A string may look the same, which only costs time.
_END_OF_MARKED: Final = re.compile(rb'E0(?:[,\]}]|":)')
_CONVERTED: Final = (float, Decimal)


class _Marked(int):
    """An integer that had the mark."""


def _parse_float(text: str) -> float:
    return _Marked(text.removesuffix(_MARK)) if _MARKED.fullmatch(text) else float(text)


_PLAIN: Final = msgspec.json.Decoder(float_hook=_parse_float)


def mark_whole_numbers(state: object, data: bytes, decoded: object) -> bytes:
    """``data``, the JSON of ``state``, with a mark on each integer that has another type in ``decoded``."""
    return msgspec.json.encode(_marked(state, decoded, _PLAIN.decode(data)))


def restore_whole_numbers(data: bytes, decoded: object) -> None:
    """Puts the marked integers of ``data`` into the state that was decoded from it."""
    if _END_OF_MARKED.search(data):
        _restored(decoded, _PLAIN.decode(data))


def _is_converted(value: object, decoded: object) -> bool:
    return type(value) is int and type(decoded) in _CONVERTED


def _marked(value: object, decoded: object, written: Any) -> object:
    if _is_converted(value, decoded):
        return msgspec.Raw(f"{value}{_MARK}")
    decoded_parts = {key: part for _, part, key in _parts(decoded, written)}
    for _, part, key in _parts(value, written):
        written[key] = _marked(part, decoded_parts.get(key), written[key])
    if isinstance(value, dict) and isinstance(decoded, dict) and len(value) == len(decoded) == len(written):
        marks = [_MARK if is_converted else "" for is_converted in map(_is_converted, value, decoded)]
        return {key + mark: part for (key, part), mark in zip(written.items(), marks, strict=True)}
    return written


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
        places = {_without_types(member): place for place, member in enumerate(written)}
        keys = (places.get(_without_types(msgspec.to_builtins(member)), -1) for member in value)
    else:
        names = field_names(value.__class__)
        parts = ((name, getattr(value, name, None)) for name in names)
        keys = _keys_of_struct(value) if isinstance(value, msgspec.Struct) else names
    return [(place, part, key) for (place, part), key in zip(parts, keys, strict=False) if key in stored]


def _without_types(plain: object) -> object:
    """What identifies a member of a set in JSON, whether a number in it is an int, a float or a Decimal's string."""
    if isinstance(plain, dict):
        return tuple(map(_without_types, plain.values()))
    if isinstance(plain, list | tuple):
        return tuple(map(_without_types, plain))
    return str(plain).removesuffix(".0")


def _keys_of_struct(value: msgspec.Struct) -> Iterable[object]:
    config = value.__struct_config__
    if not config.array_like:
        return value.__struct_encode_fields__
    first = 0 if config.tag is None else 1
    return range(first, first + len(value.__struct_fields__))
