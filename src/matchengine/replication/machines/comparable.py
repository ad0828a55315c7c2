"""What replicas of a ``Machine`` compare from library level 7 on: its JSON, without what may differ in equal replicas.

With ``omit_defaults``, msgspec leaves a field out only if its value is the very object that is the default.  A value
from a snapshot is another object, so a restarted node writes ``"currency":"EUR"`` where the others write nothing.
"""

import re
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from matchengine.replication.machines.shapes import Description, describe

#: Defaults that msgspec always recognizes, because they are empty or Python has only one such object.
_RECOGNIZED: Final = frozenset({"null", "true", "false", '""', "[]", "{}", *map(str, range(-5, 257))})


class Comparable:
    """The JSON forms of ``types``, which are a machine's commands, results and state."""

    def __init__(self, types: Iterable[Any]) -> None:
        self.descriptions = [_description_of(kind) for kind in types]
        defaults = {
            msgspec.json.encode(field.name) + b":" + field.default.encode()
            for description in self.descriptions
            for each in description.classes
            for field in each.fields
            if field.may_be_omitted and field.default and field.default not in _RECOGNIZED
        }
        any_default = b"|".join(map(re.escape, sorted(defaults)))
        self._written_default = re.compile(rb"(?<=[{,])(?:%b)(?:,|(?=}))" % any_default) if defaults else None

    def json(self, data: bytes) -> bytes:
        """``data`` without the fields that have their defaults and might as well have been left out."""
        if self._written_default is None:
            return data
        return self._written_default.sub(b"", data).replace(b",}", b"}")


def _description_of(kind: Any) -> Description:
    try:
        return describe(kind)
    except Exception:  # noqa: BLE001 - a machine with its own snapshots may have any annotations
        return describe(msgspec.defstruct("Fields", getattr(kind, "__struct_fields__", ())))
