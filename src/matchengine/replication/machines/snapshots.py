"""The bytes of a :class:`matchengine.Machine`'s snapshot: the JSON of its fields, and the repairs that it needs.

Rules of this file.  A snapshot replaces the log from which a corrected program can make the state again, so it is read
back and compared before it is used.  A state that needs no repair is written as every release can read it.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from matchengine.errors import UnstorableStateError
from matchengine.replication.machines.constants import constants_near
from matchengine.replication.machines.conversions import Conversion
from matchengine.replication.machines.fields import field_names, is_cached_property, set_field
from matchengine.replication.machines.migrations import Form, Reading, first_complete, read
from matchengine.replication.machines.placeholders import read_with_placeholders
from matchengine.replication.machines.places import (
    CONTAINERS,
    MISSING,
    Path,
    edited,
    in_place,
    named,
    stored_names,
    values_at,
)
from matchengine.replication.machines.repairs import (
    USE_AN_ENUM,
    Repair,
    Repairs,
    caches_of,
    described,
    in_rounds,
    remedy_for,
    steps_of,
)
from matchengine.replication.machines.round_trip import ENCODE_ERRORS, Change, changes_of
from matchengine.replication.machines.start_values import as_written
from matchengine.replication.machines.whole_numbers import are_marks_certain, mark_whole_numbers, restore_whole_numbers
from matchengine.util.decoded_types import prepared

#: A repair can uncover further changes inside its value, which the next round repairs.
type _Rounds = list[list[Repair]]

#: The last field of the JSON.  msgspec writes a line break only as a part of a ``msgspec.Raw``.
_REPAIRS_FIELD: Final = b'\n"$repairs":'
_decode_rounds: Final = msgspec.json.Decoder(prepared(_Rounds)).decode
#: The search for an unencodable value ends at this depth, because a state may contain itself.
_MAX_DEPTH: Final = 8


def encode_state(machine: Any) -> bytes:
    """The JSON of the fields; raises UnstorableStateError, which names the place."""
    try:
        # Not ordered: a dict must come back in the order that the others have.
        return msgspec.json.encode(as_written(machine))
    except ENCODE_ERRORS as error:
        place, value = _unencodable_place(machine, type(machine).__name__)
        if isinstance(error, RecursionError):
            reason = f"{place} contains itself, or is nested too deeply; store a key instead of the object"
        elif type(value) is object or id(value) in constants_near(machine.__class__).sentinels:
            reason = f"{place} cannot be encoded: {error}; {USE_AN_ENUM}"
        else:
            reason = f"{place} cannot be encoded: {error}; store a value of the declared type"
        raise _unstorable(machine, reason) from error


def write_state(machine: object, form: Form) -> bytes:
    """A snapshot that restores ``machine``, whose type is ``form``, exactly; raises UnstorableStateError."""
    try:
        return _checked_snapshot(machine, form, encode_state(machine))
    except UnstorableStateError:
        raise
    except RecursionError as error:
        raise _unstorable(machine, "the state is nested too deeply; store a key instead of the object") from error
    except Exception as error:  # the user's __post_init__ may raise anything, and the state itself is still right
        reason = f"reading it back raises {error!r}; let __post_init__ accept every value that the state can have"
        raise _unstorable(machine, reason) from error


def _checked_snapshot(machine: object, form: Form, data: bytes) -> bytes:
    changes = changes_of(machine, _derived(_read_back(machine, form, data)))
    looks_repaired = _REPAIRS_FIELD in data
    marked = None if looks_repaired else mark_whole_numbers(as_written(machine), data, changes)
    if marked and are_marks_certain(machine, changes):
        return marked
    if marked and not changes_of(machine, _derived(read_state([form], marked, type(machine).__module__).value)):
        return marked
    return _repaired_snapshot(machine, form, data, changes)


def _repaired_snapshot(machine: object, form: Form, data: bytes, changes: list[Change]) -> bytes:
    """Adds repairs until the snapshot, read as a node reads it, restores ``machine``."""
    separator = b"" if len(data) == len(b"{}") else b","
    rounds: _Rounds = []
    tried: list[list[Repair]] = []
    while True:
        repairs = _repairs_of(machine, changes)
        if repairs in tried:
            raise _unrepaired(machine, changes[0], remedy_for(changes[0]))
        tried.append(repairs)
        rounds += in_rounds(repairs)
        del changes[1:]  # the next restore needs as much memory again
        snapshot = b"".join((data[:-1], separator, _REPAIRS_FIELD, msgspec.json.encode(rounds), data[-1:]))
        try:
            reading = read_state([form], snapshot, type(machine).__module__)
        except ValueError as error:
            raise _unrepaired(machine, changes[0], f"{error}; store a value of the declared type") from error
        changes = changes_of(machine, _derived(reading.value, reading.caches))
        if not changes:
            break
    if reading.unknown:
        raise _unstorable(machine, f"{reading.unknown[0]} would be lost; store a value of the declared type")
    return snapshot


def _derived(restored: object, caches: Sequence[Path] = ()) -> object:
    take_state(restored, restored, caches)
    return restored


def read_state(forms: Sequence[Form], data: bytes, home: str) -> Reading:
    """A snapshot in one of ``forms``, of a machine in the module ``home``; raises ValueError if it does not fit."""
    head, has_repairs, tail = data.rpartition(_REPAIRS_FIELD)
    if not has_repairs:
        reading = read(forms, data)
        restore_whole_numbers(data, reading.value)
        if conversion := _conversion_to(reading.form, Repairs(home)):
            _convert_whole_numbers(reading, data, conversion)
        return reading
    try:
        rounds = _decode_rounds(tail[:-1])
    except (RecursionError, msgspec.MsgspecError) as error:
        raise ValueError(f"its repairs cannot be read: {error}") from error
    fields = head.removesuffix(b",") + tail[-1:]
    return first_complete(forms, lambda form: _read_repaired(form, fields, rounds, Repairs(home)))


def _conversion_to(form: Form, repairs: Repairs) -> Conversion | None:
    return Conversion(form.converts_from, form.description, repairs.find) if form.converts_from else None


def _convert_whole_numbers(reading: Reading, data: bytes, conversion: Conversion) -> None:
    """Undoes the marks of the integers whose places have another type now."""
    changes = changes_of(reading.value, reading.form.decoder.decode(data))
    marked = [each for each in changes if type(each.value) is int and conversion.changes_type_at(each.path)]
    edited(reading.value, [(each.path, type(each.restored)) for each in marked], in_place)


def _read_repaired(form: Form, fields: bytes, rounds: _Rounds, repairs: Repairs) -> Reading:
    reading = read_with_placeholders(form, fields)
    if conversion := _conversion_to(form, repairs):
        rounds = [list(filter(None, map(conversion.fitted, each))) for each in rounds]
    for each in rounds:
        try:
            repairs.apply(reading.value, each)
        except ValueError as error:
            steps = steps_of(each)
            if lacking := next((field for field in reading.unknown if field.key in steps), None):
                raise ValueError(f"this program lacks the field {lacking}, so {error}") from error
            raise
    reading = msgspec.structs.replace(reading, caches=[path for each in rounds for path in caches_of(each)])
    if not reading.unknown:
        return reading
    # The declared class lacks the fields of a subclass, which its repair has brought back.
    rewritten = read_with_placeholders(form, msgspec.json.encode(reading.value))
    held = {(field.owner, field.key) for field in rewritten.unknown}
    return msgspec.structs.replace(
        reading, unknown=[field for field in reading.unknown if (field.owner, field.key) not in held]
    )


def take_state(machine: Any, restored: Any, caches: Sequence[Path]) -> None:
    """Gives ``machine`` the fields of ``restored``, derives its other attributes afresh, and fills their ``caches``."""
    for name in machine.__struct_fields__:
        set_field(machine, name, getattr(restored, name))
    if not hasattr(machine, "__dict__"):
        return
    cached = [name for name in getattr(restored, "__dict__", ()) if is_cached_property(type(machine), name)]
    for name, value in vars(machine).copy().items():
        # A callback that the program has attached to its machine cannot be derived.
        is_callback = callable(value) and getattr(value, "__self__", None) is not machine
        if not is_callback or is_cached_property(type(machine), name):
            del vars(machine)[name]
    if hasattr(machine, "__post_init__"):
        machine.__post_init__()
    for name in cached:
        getattr(machine, name)
    with suppress(TypeError, LookupError):  # another version of the program may derive other attributes
        values_at(machine, [path for path in caches if path[0] in vars(machine)])


def _read_back(machine: object, form: Form, data: bytes) -> object:
    try:
        return form.decoder.decode(data)
    except msgspec.MsgspecError, TypeError:
        try:
            return read_with_placeholders(form, data).value
        except ValueError as error:
            raise _unstorable(machine, f"{error}; store a value of the declared type") from error


def _repairs_of(machine: Any, changes: list[Change]) -> list[Repair]:
    repairs = Repairs(type(machine).__module__)
    fields = set(stored_names(machine.__class__).values())
    # The other attributes are derived again after a restore, which undoes any repair except that of an empty cache.
    lasting = [each for each in changes if each.path[0] in fields or each.is_empty_cache]
    if changes and not lasting:
        raise _unrepaired(machine, changes[0], _remedy_for_attribute(changes[0]))
    return [_repair_of(machine, repairs, change) for change in lasting]


def _remedy_for_attribute(change: Change) -> str:
    is_derived = len(change.path) > 1 or change.restored is not MISSING
    if is_derived:
        return "keep its data in fields, and let every command leave it as __post_init__ would derive it from them"
    return "declare it as a field, or derive it in __post_init__"


def _repair_of(machine: object, repairs: Repairs, change: Change) -> Repair:
    try:
        return repairs.repair_of(change)
    except (TypeError, msgspec.MsgspecError) as error:  # an attribute that msgspec has not encoded before
        raise _unrepaired(machine, change, remedy_for(change)) from error
    except ValueError as remedy:
        raise _unrepaired(machine, change, str(remedy)) from None


def _unrepaired(machine: object, change: Change, remedy: str) -> UnstorableStateError:
    return _unstorable(machine, f"{named(machine, change.path)} {described(change)}; {remedy}")


def _unstorable(machine: object, reason: str) -> UnstorableStateError:
    return UnstorableStateError(f"snapshot of {type(machine).__name__}: {reason}")


def _unencodable_place(value: Any, place: str, depth: int = 0) -> tuple[str, object]:
    """The innermost place in ``value`` that msgspec cannot encode, and its value; ``value`` itself is at ``place``."""
    if isinstance(value, dict):
        parts = [(f"[{key!r:.40}]", part) for key, part in value.items()]
    elif isinstance(value, CONTAINERS):
        parts = [(f"[{position}]", part) for position, part in enumerate(value)]
    else:
        parts = [(f".{name}", getattr(value, name, None)) for name in field_names(value.__class__)]
    for step, part in parts if depth < _MAX_DEPTH else ():
        try:
            msgspec.json.encode(part)
        except ENCODE_ERRORS:
            return _unencodable_place(part, place + step, depth + 1)
    return place, value
