"""Finds the class attributes that commands have changed, such as ``values = {}`` without its annotation.

No snapshot holds them.  A constant table looks the same in the class, so only its use can tell the two apart.

Rule of this file: a command costs the same with a table of any size.  So around commands, only the identity and the
length of each value are compared, which shows who has changed it.  Its contents are compared for a snapshot.
"""

from __future__ import annotations

import inspect
import sys
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple, get_origin

from msgspec import inspect as info

from matchengine.replication.machines.constants import is_of_program
from matchengine.replication.machines.data_digests import digest_of, is_data
from matchengine.replication.machines.fields import field_names
from matchengine.replication.machines.places import CONTAINERS
from matchengine.replication.machines.start_values import is_mutable

_SIZED: Final = (*CONTAINERS, deque)
_DECLARE: Final = "give it a type annotation in the machine, which makes it a field, or ClassVar if it is no state"
_USE_A_FACTORY: Final = "make it with default_factory, and give no other object a reference to it"


class _Place(NamedTuple):
    """A value in a class, with the words for a message."""

    namespace: Mapping[str, object]
    name: str
    remedy: str

    @property
    def value(self) -> object:
        return self.namespace.get(self.name)

    def outline(self) -> tuple[int, int]:
        value = self.namespace.get(self.name)
        return id(value), len(value) if issubclass(type(value), _SIZED) else 0  # type: ignore[arg-type]


class ClassState:
    """Watches ``classes``, which are a machine and the records in its types, for all such machines in the process."""

    def __init__(self, classes: Iterable[Any]) -> None:
        self._classes = list(dict.fromkeys(get_origin(each) or each for each in classes))
        self._defaults = dict(place for each in self._classes for place in _mutable_defaults_of(each))
        self._has_begun = False
        # All of these are by the name of a place in messages.
        self._places: dict[str, _Place] = {}
        self._outlines: dict[str, tuple[int, int]] = {}
        self._start_digests: dict[str, bytes] = {}
        self._changed_by_commands: set[str] = set()
        self._changed_by_program: set[str] = set()

    def accept_settings(self) -> None:
        """Take what the program has put into its classes as constant, as when a test has replaced a table."""
        self._has_begun = False

    def before_commands(self) -> None:
        """Note what the program has changed since the last commands."""
        if self._has_begun:
            self._note_changes(self._changed_by_program)
        else:
            self._begin()

    def after_commands(self) -> None:
        """Note what the commands have changed."""
        self._note_changes(self._changed_by_commands)

    def fault(self) -> str:
        """A place that commands have changed, and the remedy; ``""`` if there is none."""
        for label, place in self._present_places().items():
            if self._is_suspect(label, place) and digest_of(place.value) != self._start_digests.get(label):
                self._changed_by_commands.add(label)
                return f"a command has changed {label}, which no snapshot holds; {place.remedy}"
        return ""

    def _begin(self) -> None:
        # A program may fill its tables after it has defined the class, so this waits for the first command.
        places = self._present_places()
        digests = {label: digest_of(place.value) for label, place in places.items()}
        for label in list(self._changed_by_commands):
            digests[label] = self._start_digests.get(label, b"")
        self._start_digests = digests
        self._outlines = {label: place.outline() for label, place in places.items()}
        self._places = places
        self._changed_by_program = set()
        self._has_begun = True

    def _note_changes(self, changed: set[str]) -> None:
        for label, place in self._places.items():
            outline = place.outline()
            if outline != self._outlines.get(label):
                self._outlines[label] = outline
                changed.add(label)

    def _is_suspect(self, label: str, place: _Place) -> bool:
        if label in self._changed_by_commands:
            return True
        outline = place.outline()
        is_changed_since_commands = outline != self._outlines.get(label, outline)
        return self._has_begun and not is_changed_since_commands and label not in self._changed_by_program

    def _present_places(self) -> dict[str, _Place]:
        return dict(place for each in self._classes for place in _attributes_of(each)) | self._defaults


def _attributes_of(kind: Any) -> Iterator[tuple[str, _Place]]:
    owners = [each for each in kind.__mro__ if is_of_program(each.__module__)]
    declared = {*field_names(kind), *(name for each in owners for name in _class_variables_of(each))}
    for owner in owners:
        for name, value in vars(owner).copy().items():
            if name not in declared and not name.startswith("__") and is_data(value):
                yield f"the class attribute {owner.__name__}.{name}", _Place(vars(owner), name, _DECLARE)


def _class_variables_of(kind: type) -> Iterator[str]:
    if sys.version_info >= (3, 14):
        from annotationlib import Format  # noqa: PLC0415 - earlier versions lack it

        # Evaluating them would fail at a name that only type checkers import.
        annotations = inspect.get_annotations(kind, format=Format.FORWARDREF)
    else:
        annotations = inspect.get_annotations(kind)
    return (name for name, annotation in annotations.items() if "ClassVar" in str(annotation))


def _mutable_defaults_of(kind: Any) -> Iterator[tuple[str, _Place]]:
    """All records share such a default, and one that is restored from a snapshot would not."""
    record: Any = info.type_info(kind)
    for field in getattr(record, "fields", ()):
        if is_mutable(field.default):
            place = _Place({field.name: field.default}, field.name, _USE_A_FACTORY)
            yield f"the shared default of {kind.__name__}.{field.name}", place
