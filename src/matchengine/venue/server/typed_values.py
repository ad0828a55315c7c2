"""Values that operators write: names, and messages whose fields stand for numbers, such as rules and limits."""

from collections.abc import Collection, Mapping
from enum import IntEnum
from typing import Any, Final

from matchengine.exchange.decimals import FORMATTERS, MAX_TEXT, PARSERS
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import Reason, Unit
from matchengine.replication.ingress.request_errors import InvalidArgumentError


def check_name(field: str, name: str, max_bytes: int) -> None:
    """Raise InvalidArgumentError unless an instrument, an asset, a source or a calendar can have this name."""
    if not (0 < len(name) <= max_bytes and name.isascii() and name.isprintable() and " " not in name):
        rule = f"1 to {max_bytes} printable ASCII characters without spaces"
        raise InvalidArgumentError(f"{field}: {name[:MAX_TEXT]!r} is not {rule}")


class TypedValues[N: IntEnum]:
    """Translates messages of one kind, whose fields have the numbers of ``numbers``.

    Those with one of the ``units`` are decimal strings, and the others are numbers already.  The fields ``but_for`` are
    left to the caller.
    """

    def __init__(self, message: Any, numbers: type[N], units: Mapping[N, Unit], but_for: Collection[str] = ()) -> None:
        fields = (field for field in message.DESCRIPTOR.fields if field.name not in but_for)
        self.fields: Final[dict[N, str]] = {numbers(field.number): field.name for field in fields}
        self._numbers = numbers
        self._units = units

    def parse(self, message: Any, instrument: Instrument | None) -> dict[N, int]:
        """The numbers of all given fields, in their order; an empty text is 0.

        InvalidArgumentError for none, and for a text that is not valid.
        """
        given = message.ListFields()
        if not given:
            raise InvalidArgumentError("the request has no value; it needs at least one")
        found = {self._numbers(field.number): value for field, value in given if field.number in self.fields}
        return {number: self._parse(number, value, instrument) for number, value in found.items()}

    def _parse(self, number: N, value: Any, instrument: Instrument | None) -> int:
        if number not in self._units:
            return int(value)
        if instrument is None:
            raise InvalidArgumentError(f"{self.fields[number]}: this needs the symbol of an instrument")
        steps, reason = PARSERS[self._units[number]](instrument, value) if value else (0, Reason.NONE)
        if reason:
            raise InvalidArgumentError(f"{self.fields[number]}: {value[:MAX_TEXT]!r} breaks the rule {reason.name}")
        return steps

    def fill(self, message: Any, values: Mapping[N, int], instrument: Instrument | None) -> None:
        """Set the fields of all ``values`` but 0."""
        for number, value in values.items():
            if value and number in self._units and instrument is not None:
                setattr(message, self.fields[number], FORMATTERS[self._units[number]](instrument, value))
            elif value:
                setattr(message, self.fields[number], value)
