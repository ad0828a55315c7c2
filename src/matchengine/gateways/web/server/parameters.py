"""The parameters of a request, read one by one as the types that a method needs."""

import re
from collections import Counter
from collections.abc import ItemsView, Mapping
from collections.abc import Set as AbstractSet
from copy import copy
from decimal import Decimal
from typing import Any, Final
from urllib.parse import unquote_plus

import msgspec

from matchengine.gateways.web.server.api_errors import ApiError, illegal, invalid, missing, wrong
from matchengine.gateways.web.server.numbers import NS_IN_MS

#: More than any method takes.
_MAX: Final = 64
_MAX_DIGITS: Final = 19
_MAX_DECIMAL_LENGTH: Final = 64
#: As microseconds this is in the year 1973, and as milliseconds in 5138.
_FIRST_MICROSECOND: Final = 10**14
#: A name and its value, as parse_qsl finds them.
_PAIR: Final = re.compile("(?=[^&])([^&=]*)=?([^&]*)")
_DECIMAL: Final = re.compile(r"[0-9]+(\.[0-9]+)?")
#: How Binance's errors spell a decimal number and a whole one.
_DECIMAL_RANGE: Final = r"^([0-9]{1,20})(\.[0-9]{1,20})?$"
_WHOLE_RANGE: Final = "^[0-9]{1,20}$"
#: The parameters that have an error of their own if they are empty.
_EMPTY: Final = {
    "newClientOrderId": (-1118, "New client order ID was empty."),
    "origClientOrderId": (-1119, "Original client order ID was empty."),
}


def parse_form(*texts: str) -> dict[str, str]:
    """The parameters in a query and a body; of one that is in both, that of the query counts.

    ApiError if one of the two has a parameter twice, or too many.
    """
    values: dict[str, str] = {}
    for text in filter(None, texts):
        if text.count("&") >= _MAX:
            raise ApiError(-1101, f"Too many parameters; expected at most {_MAX}.")
        pairs = _PAIR.findall(text)
        if "%" in text or "+" in text:
            pairs = [(unquote_plus(name), unquote_plus(value)) for name, value in pairs]
        found = dict(pairs)
        if len(found) < len(pairs):
            ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
            raise ApiError(-1101, "Duplicate values for a parameter detected.", detail=f"{name[:40]} is there twice")
        values = found | values
    return values


def texts_of(values: Mapping[str, Any]) -> dict[str, str]:
    """The values of a request as REST would have them; those that are null are left out."""
    return {
        name: value if isinstance(value, str) else msgspec.json.encode(value).decode()
        for name, value in values.items()
        if value is not None
    }


def without_empty(values: Mapping[str, str]) -> dict[str, str]:
    """The parameters that have a value.  In Binance's futures an empty parameter counts as absent; spot refuses it."""
    return {name: value for name, value in values.items() if value}


class Parameters:
    """Texts by name; all methods raise :class:`ApiError` for what they cannot read.

    ``sent_as`` has the name in the request of each parameter that has another one here.
    """

    def __init__(self, values: Mapping[str, str], sent_as: Mapping[str, str] | None = None) -> None:
        self._values = values
        self._sent_as = sent_as
        self._read: set[str] = set()

    def has(self, name: str) -> bool:
        """Whether the parameter was sent."""
        return name in self._values

    def has_any(self, names: AbstractSet[str]) -> bool:
        """Whether one of these parameters was sent."""
        return not names.isdisjoint(self._values)

    def items(self) -> ItemsView[str, str]:
        """All names with their texts; this does not count as reading them."""
        return self._values.items()

    def peek(self, name: str) -> str:
        """The text of a parameter, or ``""``; this does not count as reading it."""
        return self._values.get(name, "")

    def replaced(self, name: str, text: str) -> Parameters:
        """These parameters with another text for one of them.  What is read there counts as read here too."""
        changed = copy(self)
        changed._values = {**self._values, name: text}  # noqa: SLF001 - a copy of this object
        return changed

    def sent_as(self, name: str) -> str:
        """The name of a parameter for an error."""
        return self._sent_as.get(name, name) if self._sent_as else name

    def text(self, name: str) -> str:
        """The text of a required parameter."""
        self._read.add(name)
        if value := self._values.get(name):
            return value
        raise missing(self.sent_as(name), f"{self.sent_as(name)} is {'missing' if value is None else 'empty'}")

    def optional(self, name: str) -> str:
        """A parameter, or ``""``."""
        self._read.add(name)
        value = self._values.get(name)
        if value == "":
            raise ApiError(*_EMPTY.get(name, (-1105, f"Parameter '{name}' was empty.")))
        return value or ""

    def number(self, name: str, default: int | None = None, *, low: int = 0, high: int = 2**63 - 1) -> int:
        """A whole number; a missing one is ``default``, unless that is None."""
        if default is not None and name not in self._values:
            return default
        text = self.text(name) if default is None else self.optional(name)
        is_whole = text.isascii() and text.isdigit()
        if is_whole and len(text) <= _MAX_DIGITS and low <= (number := int(text)) <= high:
            return number
        name = self.sent_as(name)
        detail = wrong(name, text, f"is not a whole number from {low} to {high}")
        if default is None:
            raise missing(name, detail)
        raise invalid(name, detail) if is_whole else illegal(name, _WHOLE_RANGE, detail)

    def time_ns(self, name: str) -> int:
        """A required time, which is sent in milliseconds or in microseconds."""
        time = self.number(name)
        return time * (1000 if time >= _FIRST_MICROSECOND else NS_IN_MS)

    def decimal(self, name: str) -> Decimal:
        """The value of a required parameter, a decimal number."""
        return Decimal(self.decimal_text(name))

    def decimal_text(self, name: str, default: str | None = None) -> str:
        """A decimal number as it was sent; a missing one is ``default``, unless that is None."""
        if default is not None and name not in self._values:
            return default
        text = self.text(name) if default is None else self.optional(name)
        if len(text) > _MAX_DECIMAL_LENGTH or not _DECIMAL.fullmatch(text):
            name = self.sent_as(name)
            raise illegal(name, _DECIMAL_RANGE, wrong(name, text, "is not a decimal number such as 1000 or 0.5"))
        return text

    def flag(self, name: str, *, default: bool = False) -> bool:
        """A Boolean.  Clients in Python write ``True``."""
        if name not in self._values:
            return default
        text = self.optional(name)
        if text.lower() not in ("true", "false"):
            detail = wrong(name, text, "is neither true nor false")
            raise ApiError(-1100, f"Illegal characters found in parameter '{name}'.", detail=detail)
        return text.lower() == "true"

    def limit(self, default: int, high: int) -> int:
        """The number of results that is wanted; a number above the highest one counts as that, as at Binance."""
        return min(self.number("limit", default, low=1), high)

    def choice[T](self, name: str, choices: Mapping[str, T], error: ApiError | None = None) -> T:
        """The value that ``choices`` has for the text; raises ``error``, by default -1130, for any other text."""
        text = self.text(name)
        if text not in choices:
            error = error or invalid(name)
            raise ApiError(error.code, error.text, detail=wrong(name, text, f"is not one of {', '.join(choices)}"))
        return choices[text]

    def require_all_read(self) -> None:
        """Raise ApiError for parameters that no method has read: an order must not lose one of its terms silently."""
        if unread := self._values.keys() - self._read:
            name = min(unread)[:40]
            sent = len(self._values)
            text = f"read '{sent - len(unread)}' parameter(s) but was sent '{sent}'; '{name}' is unknown here"
            raise ApiError(-1104, f"Not all sent parameters were read; {text}.")
