"""Finds the class attributes that commands have changed, such as ``values = {}`` without its annotation.

No snapshot holds them.  A constant table looks the same in the class, so only its use can tell the two apart.

Rules of this file.  A small attribute is compared before and after commands, which shows who has changed it.  A command
must not pay for a large table, so only its identity and length are compared then, and its contents for a snapshot.
A difference that nobody was seen to make fails the snapshot too.
"""

from annotationlib import Format, get_annotations
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, get_origin

from msgspec import inspect as info

from matchengine.replication.machines.baselines import Baseline
from matchengine.replication.machines.constants import is_of_program
from matchengine.replication.machines.contents import is_data
from matchengine.replication.machines.fields import field_names
from matchengine.replication.machines.start_values import is_mutable

_DECLARE: Final = "give it a type annotation in the machine, which makes it a field, or ClassVar if it is no state"
_USE_A_FACTORY: Final = "make it with default_factory, and give no other object a reference to it"


class _Place:
    """Watches one value in a class."""

    def __init__(self, namespace: Mapping[str, object], name: str, remedy: str) -> None:
        self._namespace = namespace
        self._name = name
        self._remedy = remedy
        self._baseline = Baseline(None)
        #: While this is set the baseline stays, because the change may yet be undone.
        self._is_changed_by_command = False
        self._is_in_doubt = False

    @property
    def _value(self) -> object:
        return self._namespace.get(self._name)

    @property
    def is_suspect(self) -> bool:
        return self._is_changed_by_command or self._is_in_doubt

    def accept_setting(self) -> None:
        if not self.is_suspect or self._baseline.matches(self._value):
            self._baseline = Baseline(self._value)
            self._is_changed_by_command = False
            self._is_in_doubt = False

    def before_commands(self) -> None:
        baseline = self._baseline
        is_same_object = self._value is baseline.value
        if (is_same_object and baseline.is_fixed) or self.is_suspect:
            return
        if baseline.is_large:
            baseline.accept_length()
            if is_same_object:
                return
            self._is_in_doubt = not baseline.matches(baseline.value)
        elif is_same_object and baseline.is_current():
            return
        self.accept_setting()

    def after_commands(self) -> None:
        baseline = self._baseline
        is_same_object = self._value is baseline.value
        if (is_same_object and baseline.is_fixed) or self.is_suspect:
            return
        if not baseline.is_large:
            self._is_changed_by_command = not baseline.matches(self._value)
        elif is_same_object and isinstance(self._value, defaultdict):  # a read adds keys too
            self._is_in_doubt = baseline.is_resized()
        else:
            self._is_changed_by_command = not is_same_object or baseline.is_resized()

    def fault(self, label: str) -> str:
        if not self.is_suspect and not self._baseline.is_large:
            return ""
        if self._baseline.is_large:
            self.before_commands()
        if not is_data(self._value) or self._baseline.matches(self._value):
            self._is_changed_by_command = False
            self._is_in_doubt = False
            if self._baseline.has_additions:  # frees the items that the program has removed
                self.accept_setting()
            return ""
        if self._is_changed_by_command:
            return f"a command has changed {label}, which no snapshot holds; {self._remedy}"
        self._is_in_doubt = True
        return (
            f"the node cannot tell whether a command or the program has changed {label}, which is too large to "
            f"compare at each command, and which no snapshot holds; {self._remedy}"
        )


class ClassState:
    """Watches ``classes``, which are a machine and the records in its types, for all such machines in the process."""

    def __init__(self, classes: Iterable[Any]) -> None:
        self.classes = list(dict.fromkeys(get_origin(each) or each for each in classes))
        self._namespaces = [vars(owner) for each in self.classes for owner in _owners_of(each)]
        self._namespace_sizes: list[int] = []
        #: By their names in messages.
        self._places = dict(place for each in self.classes for place in _mutable_defaults_of(each))
        self._has_begun = False

    def accept_settings(self) -> None:
        """Take what the program has put into its classes as constant, as when a test has replaced a table."""
        self._has_begun = False

    def before_commands(self) -> None:
        """Note what the program has changed since the last commands."""
        self._find_new_places()
        for place in self._places.values():
            if self._has_begun:
                place.before_commands()
            else:  # a program may fill its tables after it has defined the class, so this waits for a command
                place.accept_setting()
        self._has_begun = True

    def after_commands(self) -> None:
        """Note what the commands have changed."""
        self._find_new_places()
        for place in self._places.values():
            place.after_commands()

    def fault(self) -> str:
        """A place that commands have or may have changed, and the remedy; ``""`` if there is none."""
        for label, place in self._places.items():
            if (self._has_begun or place.is_suspect) and (fault := place.fault(label)):
                return fault
        return ""

    def _find_new_places(self) -> None:
        sizes = list(map(len, self._namespaces))
        if sizes != self._namespace_sizes or not self._has_begun:
            self._places = dict(place for each in self.classes for place in _attributes_of(each)) | self._places
            self._namespace_sizes = sizes


def _owners_of(kind: Any) -> list[type]:
    return [each for each in kind.__mro__ if is_of_program(each.__module__)]


def _attributes_of(kind: Any) -> Iterator[tuple[str, _Place]]:
    owners = _owners_of(kind)
    declared = {*field_names(kind), *(name for each in owners for name in class_variables_of(each))}
    for owner in owners:
        for name, value in vars(owner).copy().items():
            is_method = hasattr(type(value), "__get__") and not is_data(value)
            if name not in declared and not name.startswith("__") and not is_method:
                yield f"the class attribute {owner.__name__}.{name}", _Place(vars(owner), name, _DECLARE)


def class_variables_of(kind: type) -> Iterator[str]:
    """The names that the class itself annotates with ``ClassVar``, which says that they are no state."""
    # Evaluating them would fail at a name that only type checkers import.
    annotations = get_annotations(kind, format=Format.FORWARDREF)
    return (name for name, annotation in annotations.items() if "ClassVar" in str(annotation))


def _mutable_defaults_of(kind: Any) -> Iterator[tuple[str, _Place]]:
    """All records share such a default, and one that is restored from a snapshot would not."""
    record: Any = info.type_info(kind)
    for field in getattr(record, "fields", ()):
        if is_mutable(field.default):
            place = _Place({field.name: field.default}, field.name, _USE_A_FACTORY)
            yield f"the shared default of {kind.__name__}.{field.name}", place
