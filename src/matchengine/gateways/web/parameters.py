"""The parameters of a request, read one by one as the types that a method needs."""

from __future__ import annotations

import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Final, TypeVar
from urllib.parse import unquote_plus

from matchengine.gateways.web.api_errors import ApiError, missing, wrong
from matchengine.gateways.web.numbers import NS_IN_MS

#: More than any method takes.
_MOST: Final = 64
_MOST_DIGITS: Final = 19
#: As microseconds this is in the year 1973, and as milliseconds in 5138.
_FIRST_MICROSECOND: Final = 10**14
_DECIMAL: Final = re.compile(r"[0-9]{1,40}(\.[0-9]{1,20})?")

T = TypeVar("T")


def parse_form(*texts: str) -> dict[str, str]:
    """The parameters in a query and a body; ApiError if one comes twice, or if there are too many."""
    found: dict[str, str] = {}
    for text in filter(None, texts):
        if text.count("&") >= _MOST:
            raise ApiError(-1101, f"Too many parameters; expected at most {_MOST}.")
        # As parse_qsl reads it, but a part without escapes is not decoded.
        for pair in filter(None, text.split("&")):
            name, _, value = pair.partition("=")
            if "%" in pair or "+" in pair:
                name, value = unquote_plus(name), unquote_plus(value)
            if name in found:
                raise ApiError(-1101, f"Duplicate values for parameter '{name[:40]}' detected.")
            found[name] = value
    return found


class Parameters:
    """Texts by name; all methods raise :class:`ApiError` for what they cannot read."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        self._read: set[str] = set()

    def has(self, name: str) -> bool:
        """Whether the parameter was sent."""
        return name in self._values

    def text(self, name: str) -> str:
        """The text of a required parameter."""
        value = self.optional(name)
        if not value:
            raise missing(name, f"{name} is missing")
        return value

    def optional(self, name: str) -> str:
        """A parameter, or ``""``."""
        self._read.add(name)
        value = self._values.get(name)
        if value == "":
            raise ApiError(-1105, f"Parameter '{name}' was empty.")
        return value or ""

    def number(self, name: str, default: int | None = None, *, low: int = 0, high: int = 2**63 - 1) -> int:
        """A whole number; a missing one is ``default``, unless that is None."""
        if default is not None and name not in self._values:
            return default
        text = self.text(name)
        if not (text.isascii() and text.isdigit() and len(text) <= _MOST_DIGITS and low <= int(text) <= high):
            raise missing(name, wrong(name, text, f"is not a whole number from {low} to {high}"))
        return int(text)

    def time_ns(self, name: str) -> int:
        """A required time, which is sent in milliseconds or in microseconds."""
        time = self.number(name)
        return time * (1000 if time >= _FIRST_MICROSECOND else NS_IN_MS)

    def decimal(self, name: str) -> Decimal:
        """The value of a required parameter, a decimal number."""
        text = self.text(name)
        if not _DECIMAL.fullmatch(text):
            raise missing(name, wrong(name, text, "is not a decimal number such as 1000 or 0.5"))
        return Decimal(text)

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

    def choice(self, name: str, choices: Mapping[str, T], error: ApiError | None = None) -> T:
        """The value that ``choices`` has for the text; raises ``error``, by default -1130, for any other text."""
        text = self.text(name)
        if text not in choices:
            error = error or ApiError(-1130, f"Data sent for parameter '{name}' is not valid.")
            raise ApiError(error.code, error.text, detail=wrong(name, text, f"is not one of {', '.join(choices)}"))
        return choices[text]

    def require_all_read(self) -> None:
        """Raise ApiError for parameters that no method has read: an order must not lose one of its terms silently."""
        if unread := self._values.keys() - self._read:
            name = min(unread)[:40]
            sent = len(self._values)
            text = f"read '{sent - len(unread)}' parameter(s) but was sent '{sent}'; '{name}' is unknown here"
            raise ApiError(-1104, f"Not all sent parameters were read; {text}.")
