"""Finds the place in a state that does not survive being written as JSON and read back."""

from __future__ import annotations

import dataclasses
import reprlib
from decimal import Decimal
from typing import Any, Final

import msgspec

#: What msgspec raises for a value that it cannot encode; a lone surrogate is a ValueError.
ENCODE_ERRORS: Final = (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError)
#: The search for an unencodable value ends at this depth, because a state may contain itself.
_MAX_DEPTH: Final = 8


def unencodable_place(value: object, place: str, depth: int = 0) -> str:
    """The innermost place in ``value`` that msgspec cannot encode; ``value`` itself is at ``place``."""
    for name, part in _parts(value) if depth < _MAX_DEPTH else ():
        try:
            msgspec.json.encode(part)
        except ENCODE_ERRORS:
            return unencodable_place(part, place + name, depth + 1)
    return place


def first_change(value: object, restored: object, place: str) -> str:
    """Where and how ``restored`` differs from ``value``, in words; ``""`` if it does not."""
    is_same_type = type(value) is type(restored)
    try:
        # A defaultdict or a Counter equals the dict that it comes back as, but behaves differently.
        if (is_same_type or not isinstance(value, dict)) and value == restored:
            return ""
    except ArithmeticError:  # a signalling NaN cannot be compared
        pass
    if is_same_type and isinstance(value, Decimal) and str(value) == str(restored):
        return ""  # NaN
    changed = f"{place} is {_shown(value)} and would come back as {_shown(restored)}"
    if not is_same_type:
        return changed
    if isinstance(value, dict) and isinstance(restored, dict):
        for key, restored_key in zip(value, restored, strict=False):
            if key != restored_key:
                return f"the key {_shown(key)} of {place} would come back as {_shown(restored_key)}"
    # Objects that compare by identity are never equal, so their fields decide.
    parts, restored_parts = _parts(value), _parts(restored)
    if len(parts) != len(restored_parts) or (not parts and _field_names(value) is None):
        return changed
    pairs = zip(parts, restored_parts, strict=True)
    return next(filter(None, (first_change(one, other, place + name) for (name, one), (_, other) in pairs)), "")


def _shown(value: object) -> str:
    return f"{reprlib.repr(value)} ({type(value).__name__})"


def _parts(value: object) -> list[tuple[str, object]]:
    """What is directly in ``value``, each with the text that follows the name of ``value`` to name it."""
    if isinstance(value, dict):
        return [(f"[{key!r:.40}]", part) for key, part in value.items()]
    if isinstance(value, list | tuple):
        return [(f"[{number}]", part) for number, part in enumerate(value)]
    if isinstance(value, set | frozenset):
        return [("[...]", part) for part in sorted(value, key=_order)]
    return [(f".{name}", getattr(value, name, None)) for name in _field_names(value) or ()]


def _order(member: object) -> bytes:
    try:
        return msgspec.json.encode(member)
    except ENCODE_ERRORS:
        return b""


def _field_names(value: Any) -> tuple[str, ...] | None:
    """The fields of a struct, a dataclass or an attrs class; None for any other value."""
    if isinstance(value, msgspec.Struct):
        return value.__struct_fields__
    fields = dataclasses.fields(value) if dataclasses.is_dataclass(value) else getattr(value, "__attrs_attrs__", None)
    return None if fields is None else tuple(field.name for field in fields)
