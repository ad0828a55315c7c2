"""Messages whose fields stand for numbers of the exchange, such as rules of an instrument and limits of an account."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import IntEnum
from typing import TYPE_CHECKING, Any, Final, Generic, TypeAlias, TypeVar

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, unpack_report
from matchengine.exchange.decimals import (
    MAX_TEXT,
    format_amount,
    format_price,
    format_quantity,
    parse_amount,
    parse_price,
    parse_quantity,
)
from matchengine.exchange.types import ExecType, Reason
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.venue.typed_records import reason_name

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument

N = TypeVar("N", bound=IntEnum)

#: How a text becomes a number of ticks, lots or both, and a text again.
Text: TypeAlias = "tuple[Callable[[Instrument, str], tuple[int, Reason]], Callable[[Instrument, int], str]]"

PRICE: Final[Text] = (parse_price, format_price)
QUANTITY: Final[Text] = (parse_quantity, format_quantity)
AMOUNT: Final[Text] = (parse_amount, format_amount)


class TypedValues(Generic[N]):
    """Translates messages of one kind, whose fields have the numbers of ``numbers``.

    ``texts`` says which of them are decimal strings.  The others are numbers already.  The field ``but_for`` is left to
    the caller.
    """

    def __init__(self, message: Any, numbers: type[N], texts: Mapping[N, Text], *, but_for: str = "") -> None:
        fields = (field for field in message.DESCRIPTOR.fields if field.name != but_for)
        self.fields: Final[dict[N, str]] = {numbers(field.number): field.name for field in fields}
        self._numbers = numbers
        self._texts = texts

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
        if number not in self._texts:
            return int(value)
        if instrument is None:
            raise InvalidArgumentError(f"{self.fields[number]}: this needs the symbol of an instrument")
        steps, reason = self._texts[number][0](instrument, value) if value else (0, Reason.NONE)
        if reason:
            raise InvalidArgumentError(f"{self.fields[number]}: {value[:MAX_TEXT]!r} breaks the rule {reason.name}")
        return steps

    def fill(self, message: Any, values: Mapping[N, int], instrument: Instrument | None) -> None:
        """Set the fields of all ``values`` but 0."""
        for number, value in values.items():
            if value and number in self._texts and instrument is not None:
                setattr(message, self.fields[number], self._texts[number][1](instrument, value))
            elif value:
                setattr(message, self.fields[number], value)


def refusal(answer: bytes) -> str:
    """The reason for which the exchange refused a setting, or "".  Refusals come before all other reports."""
    if len(answer) > ANSWER_HEADER_BYTES:
        report = unpack_report(answer, ANSWER_HEADER_BYTES)
        if report.exec_type == ExecType.REJECTED:
            return reason_name(report.reason)
    return ""
