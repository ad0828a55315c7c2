"""Reads a command or a state that the present classes have written, or earlier ones for which there is a migration."""

import inspect
from collections.abc import Callable, Sequence
from itertools import combinations
from typing import Any, Self, get_type_hints

import msgspec

from matchengine.replication.machines.differences import differences
from matchengine.replication.machines.places import Path
from matchengine.replication.machines.round_trip import ENCODE_ERRORS
from matchengine.replication.machines.shapes import Description, UnknownField, describe, has_post_init, unknown_fields
from matchengine.util.decoded_types import prepared


def migration[F: Callable[..., Any]](method: F) -> F:
    """Mark a :class:`Machine` class method that converts a command or the state of an earlier version.

    Annotate its only parameter with the earlier class.  It returns ``Self`` for a state, and otherwise a command, and
    must be deterministic.  A node calls it for data that the current classes cannot read completely.
    :func:`matchengine.restore` also calls it for a backup whose fields have the earlier types.  If there can be no such
    data, the machine's nodes and clients raise TypeError.
    """
    getattr(method, "__func__", method).__dict__["is_migration"] = True
    return method


class Form:
    """A type in which commands or states are stored; ``convert`` makes the present type of it."""

    def __init__(self, kind: Any, convert: Callable[[Any], Any] = lambda value: value) -> None:
        self.decoder: msgspec.json.Decoder[Any] = msgspec.json.Decoder(prepared(kind))
        self.description = describe(kind)
        #: Whether code of the user may refuse a value that the description allows.
        self.has_own_checks = has_post_init(kind)
        self.convert = convert
        #: The type that wrote a backup, if reading it in this form converts values.
        self.converts_from: Description | None = None

    def read(self, data: bytes) -> Reading:
        """Raises ValueError unless this form accepts ``data``."""
        try:
            value = self.decoder.decode(data)
        except (msgspec.MsgspecError, TypeError) as error:  # a list cannot be in a set, for example
            raise ValueError(str(error)) from None
        return Reading(self, value, self.unknown_fields(data, value))

    def unknown_fields(self, data: bytes, value: object) -> Sequence[UnknownField]:
        """The fields that were skipped when ``data`` was decoded to ``value``."""
        try:
            # Nearly always these classes have written the bytes, and then writing them again is the quickest proof.
            if msgspec.json.encode(value) == data:
                return ()
        except ENCODE_ERRORS:
            pass  # __post_init__ may put anything into a field
        try:
            plain = msgspec.json.decode(data)
        except ValueError, msgspec.MsgspecError:  # a number or a text that only a skipped field or a Decimal can hold
            return ()
        return list(unknown_fields(self.description, self.description.type, plain, "value"))


class Reading(msgspec.Struct, frozen=True):
    """A decoded value that ``form`` has yet to convert, and the fields of the bytes that it lacks."""

    form: Form
    value: Any
    unknown: Sequence[UnknownField]
    #: The cached properties that were filled in a snapshot's state.
    caches: Sequence[Path] = ()


def read(forms: Sequence[Form], data: bytes) -> Reading:
    """``data`` in the first form that has all its fields, or else in the first that accepts it.

    Raises ValueError with the reason of the first form if none does.
    """
    return first_complete(forms, lambda form: form.read(data))


def first_complete(forms: Sequence[Form], read_in: Callable[[Form], Reading]) -> Reading:
    """:func:`read` with another way to read one form, which raises ValueError if the form does not accept the data."""
    partial: Reading | None = None
    reason = ""
    for form in forms:
        try:
            reading = read_in(form)
        except ValueError as error:
            reason = reason or str(error)
            continue
        if not reading.unknown:
            return reading
        partial = partial or reading
    if partial is None:
        raise ValueError(reason)
    return partial


def require_reachable(machine: str, forms: Sequence[Form]) -> None:
    """Raise TypeError for a migration that neither :func:`read` nor the classes of a backup would ever choose."""
    for (place, first), (_, later) in combinations(enumerate(forms), 2):
        if first.has_own_checks or differences(later.description, first.description, ""):
            continue
        reader = f"the class of {machine}.{first.convert.__name__} reads" if place else "the present classes read"
        raise TypeError(
            f"machine: the migration {machine}.{later.convert.__name__} can never run, because {reader} all its "
            "data. Delete it, or give the changed field a new name; a field that it computes must be required, or "
            "come with a renamed one"
        )


def migrations_of(machine: type) -> tuple[list[Form], list[Form]]:
    """The earlier forms of commands, and those of the state; raises TypeError for a migration that names no types."""
    commands: list[Form] = []
    states: list[Form] = []
    for name, method in inspect.getmembers(machine, lambda member: getattr(member, "is_migration", False)):
        hints, parameters = get_type_hints(method), list(inspect.signature(method).parameters)
        if len(parameters) != 1 or not {*parameters, "return"} <= hints.keys():
            raise TypeError(
                f"machine: the migration {machine.__name__}.{name} must be a class method with one parameter, "
                "and declare its type and that of the result"
            )
        is_state = hints["return"] is Self or hints["return"] in machine.__mro__[:-1]
        (states if is_state else commands).append(Form(hints[parameters[0]], method))
    return commands, states
