"""Tables of a TOML file whose values are taken by type, and whose mistakes are named with their lines."""

import difflib
import re
import tomllib
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import date, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

from matchengine.errors import InputError
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.up.venue_file.model import clock_time_ns
from matchengine.util.user_files import expand_home, read_text

MAX_CHARACTERS: Final = 1_000_000
_SHOWN: Final = 40
_SECRETS: Final = ("key", "secret", "password")
#: A message begins with its field: "tick: …", "tick = …" or "tick …".
_AFTER_FIELD: Final = re.compile(r":? (?:= )?|$")

#: The keys that lead from the top of a file to a value.
type _Place = tuple[str, ...]
#: Far more than any setting has.
_MAX_DEPTH: Final = 32


class TomlSource(NamedTuple):
    """A text that the user has written, and its values."""

    path: Path
    text: str
    values: dict[str, Any]


def read_source(path: Path, text: str | None = None) -> TomlSource:
    """A file, which is read unless its ``text`` is given; InputError if that fails."""
    try:
        text = read_text(path) if text is None else text
    except ValueError as error:
        raise InputError(str(error)) from None
    if len(text) > MAX_CHARACTERS:
        raise InputError(
            f"{path}: has more than {MAX_CHARACTERS:,} characters; use `count` to declare many accounts in one table"
        )
    try:
        values = tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        raise InputError(f"{path}: not TOML: {error}{_foreign_character(text, str(error))}") from None
    if _is_deeper_than(_MAX_DEPTH, values):
        raise InputError(f"{path}: its keys, tables and lists are nested more than {_MAX_DEPTH} deep")
    return TomlSource(path, text, values)


def _is_deeper_than(depth: int, value: object) -> bool:
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return depth < 0 or any(_is_deeper_than(depth - 1, each) for each in inner)


def _foreign_character(text: str, error: str) -> str:
    """Words on the character at the place of an error, which may only look like a quote or a space."""
    found = re.search(r"line (\d+), column (\d+)", error)
    character = text.split("\n")[int(found[1]) - 1][int(found[2]) - 1 :][:1] if found else ""
    if character.isascii():
        return ""
    return f"; that is {unicodedata.name(character, 'another character')}, and only ASCII can stand there"


class TomlTable:
    """The ``values`` at a ``place`` of a file.  A key without a default is required.

    ``sources`` are the file and the changes to it.  A value that is in none of them is inherited.  A table
    ``in_list`` at another place is written or inherited with that list.
    """

    def __init__(
        self, sources: Sequence[TomlSource], place: _Place, values: dict[str, Any], in_list: _Place = ()
    ) -> None:
        self._sources = sources
        self._place = place
        self._in_list = in_list
        self.values = values

    def __contains__(self, key: str) -> bool:
        return key in self.values

    def __iter__(self) -> Iterator[str]:
        return iter(self.values)

    @property
    def name(self) -> str:
        """The table's own key."""
        return self._place[-1]

    def is_written(self, key: str) -> bool:
        """Whether the user has written a key, which is otherwise inherited or absent."""
        return any(_is_in(each.values, self._in_list or (*self._place, key)) for each in self._sources)

    # --- mistakes ----------------------------------------------------------------------------

    def mistake(self, key: str, text: str) -> InputError:
        """The error about a key, or about the table if ``key`` is empty."""
        place = (*self._place, key) if key else self._place
        source, line = self._nearest_line(place)
        name = ".".join(each[:_SHOWN] for each in place)
        is_inherited = key in self and not self.is_written(key)
        if is_inherited:
            name += " (inherited)"
        return InputError(f"{source.path}: line {line}: {name}: {text}")

    def _nearest_line(self, place: _Place) -> tuple[TomlSource, int]:
        """The user's last line about a place or the tables around it, which may have made an inherited value wrong."""
        around = [place[:depth] for depth in range(len(place), 1, -1)]
        # An entry that is inherited whole can be wrong only for the assets to which it refers.
        for near in [*around, ("assets",), place[:1]] if around else [place]:
            for source in reversed(self._sources):
                if _is_in(source.values, near):
                    return source, _line_of(source.text, near)
        return self._sources[0], 1

    def wrong(self, key: str, rule: str) -> InputError:
        """The error about a value, which is shown unless it may be a secret."""
        value = self.values[key]
        shown = "this" if key in _SECRETS or isinstance(value, dict | list) else _spelt(value)
        return self.mistake(key, f"{shown} {rule}")

    @contextmanager
    def checking(self, key: str = "", remedy: str = "") -> Iterator[None]:
        """Place the error of another part's check: at the key with which its text begins, or else at ``key``."""
        try:
            yield
        except InputError:
            raise
        except (ValueError, InvalidArgumentError) as error:
            message = str(error)
            field, rest = _AFTER_FIELD.split(message, maxsplit=1)
            if field in self:
                raise self.mistake(field, rest + remedy) from None
            # The check has another name for the value, which the key replaces.
            if key and message.startswith(f"{field}:"):
                raise self.mistake(key, rest + remedy) from None
            raise self.mistake(key, message + remedy) from None

    def allow(self, *keys: str) -> None:
        """Raise for any other key."""
        for key in self:
            if key not in keys:
                raise self.mistake(key, f"there is no such key; {_hint(key, keys) or 'known are ' + ', '.join(keys)}")

    def require_declared(self, key: str, name: str, declared: Collection[str], section: str) -> None:
        """Raise unless ``name``, which is ``key`` or its value, is among those of another section."""
        if name not in declared:
            remedy = _hint(name, declared) or "add it there"
            raise self.mistake(key, f"{_spelt(name)} is not declared in [{section}]; {remedy}")

    # --- values ------------------------------------------------------------------------------

    def _value(self, key: str, default: object, kinds: tuple[type, ...], what: str) -> Any:
        if key not in self and default is None:
            raise self.mistake(key, f"is missing; add {what}")
        if key in self and type(self.values[key]) not in kinds:
            raise self.wrong(key, f"is not {what}")
        return self.values.get(key, default)

    def table(self, key: str) -> TomlTable:
        """The table at a key, or an empty one."""
        place = (*self._place, key)
        return TomlTable(self._sources, place, self._value(key, {}, (dict,), f"a table, as [{'.'.join(place)}]"))

    def is_wanted(self, key: str, *, is_usual: bool) -> bool:
        """Whether a key is ``true`` or a table of options, and not ``false``."""
        value = self.values.get(key, is_usual)
        if not isinstance(value, bool | dict):
            raise self.wrong(key, "is not true, false or a table")
        return value is not False

    def options(self, key: str) -> TomlTable:
        """The table at a key, or an empty one if ``true`` stands for it."""
        if self.values.get(key) is True:
            return TomlTable(self._sources, (*self._place, key), {})
        return self.table(key)

    def tables(self, key: str) -> list[TomlTable]:
        """The tables in the table at a key."""
        section = self.table(key)
        return [section.table(name) for name in section]

    def rows(self, key: str) -> list[TomlTable]:
        """The tables in the list at a key.  Their mistakes name them by their places, from 1 on."""
        rows = self._value(key, None, (list,), "a list of tables")
        if not all(isinstance(row, dict) for row in rows):
            raise self.wrong(key, "is not a list of tables")
        place = (*self._place, key)
        return [TomlTable(self._sources, (*place, str(at)), row, place) for at, row in enumerate(rows, 1)]

    def text(self, key: str, default: str | None = None) -> str:
        """A string."""
        return str(self._value(key, default, (str,), "a text in quotes"))

    def file(self, key: str, default: str | None = None) -> Path:
        """A path, counted from the directory of this file."""
        return self._path(key, self.text(key, default), "a path")

    def files(self, key: str) -> tuple[Path, ...]:
        """A path or a list of paths, each as by :meth:`file`."""
        what = "a path in quotes, or a list of such paths"
        value = self._value(key, None, (str, list), what)
        if value == []:
            raise self.mistake(key, "is an empty list; add a path")
        return tuple(self._path(key, each, what) for each in (value if isinstance(value, list) else [value]))

    def _path(self, key: str, text: object, what: str) -> Path:
        if not isinstance(text, str) or not text or "\0" in text:
            raise self.wrong(key, f"is not {what}")
        return self._sources[0].path.parent / expand_home(text)

    def flag(self, key: str, default: bool | None = None) -> bool:
        """A boolean."""
        return bool(self._value(key, default, (bool,), "true or false, without quotes"))

    def choice(self, key: str, choices: Collection[str], default: str | None = None) -> Any:
        """One of some strings."""
        what = f"one of {', '.join(map(_spelt, choices))}"
        if (value := self._value(key, default, (str,), what)) not in choices:
            raise self.wrong(key, f"is not {what}")
        return value

    def whole(self, key: str, low: int, high: int, default: int | None = None, unit: str = "") -> int:
        """An integer."""
        return int(self._number(key, low, high, default, (int,), f"a whole number{unit}"))

    def real(self, key: str, low: float, high: float, default: float) -> float:
        """A number that need not be exact."""
        return float(self._number(key, low, high, default, (int, float), "a number"))

    def time_ns(self, key: str) -> int:
        """A time with or without quotes, in nanoseconds since the epoch; see :func:`clock_time_ns`."""
        value = self._value(key, None, (str, date, datetime), "a time such as 2026-01-05T09:00:00Z")
        with self.checking():
            return clock_time_ns(key, value)

    def _number(self, key: str, low: float, high: float, default: object, kinds: tuple[type, ...], what: str) -> Any:
        what = f"{what} from {low} to {high}"
        value = self._value(key, default, kinds, f"{what}, without quotes")
        if not low <= value <= high:
            raise self.wrong(key, f"is not {what}")
        return value

    def decimal(self, key: str, default: str | None = None) -> str:
        """A decimal string, or an integer as one.  Whoever knows its unit checks the digits."""
        if type(self.values.get(key)) is float:
            raise self.wrong(key, 'is a float, which is not exact; write it in quotes, as in "0.01"')
        return str(self._value(key, default, (str, int), 'a decimal number in quotes, such as "0.01"'))


def _spelt(value: object) -> str:
    if isinstance(value, str):
        return f'"{value[:_SHOWN]}"'
    # Python refuses to print the longest integers.
    return "this" if isinstance(value, int) and abs(value) > 10**_SHOWN else str(value).lower()


def _hint(name: str, known: Collection[str]) -> str:
    folded = {each.casefold(): each for each in known}
    close = difflib.get_close_matches(name[:_SHOWN].casefold(), folded, n=1)
    return f"did you mean {folded[close[0]]}?" if close else ""


def _is_in(values: Any, place: _Place) -> bool:
    for key in place:
        if not isinstance(values, dict) or key not in values:
            return False
        values = values[key]
    return True


def _line_of(text: str, place: _Place) -> int:
    """The first line of the first statement that defines something at a place.

    ``tomllib`` tells no positions, but a statement is the fewest lines that it accepts by themselves.
    """
    lines, first = text.split("\n"), 0
    header: _Place = ()
    for last, line in enumerate(lines):
        # Only a bracket or a quote can end a statement of several lines.
        if last > first and not re.search(r"""[]}"']""", line):
            continue
        try:
            defined = tomllib.loads("\n".join(lines[first : last + 1]))
        except tomllib.TOMLDecodeError:
            continue
        is_header = lines[first].lstrip().startswith("[")
        header = next(_places(defined)) if is_header else header
        if any(each[: len(place)] == place for each in ([header] if is_header else _places(defined, header))):
            break
        first = last + 1
    return first + 1


def _places(values: Mapping[str, Any], above: _Place = ()) -> Iterator[_Place]:
    for key, value in values.items():
        yield from _places(value, (*above, key)) if value and isinstance(value, dict) else [(*above, key)]
