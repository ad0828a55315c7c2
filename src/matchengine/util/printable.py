"""Text from elsewhere on a terminal, in a log and in a spreadsheet: it can write no line, colour or formula."""

import csv
import io
import json
import re
from collections.abc import Iterable
from typing import Final

import msgspec

#: What a spreadsheet leaves as it is: a short whole number, or a text that begins with a letter.  It would execute
#: =1+1, -x and @x, and change 007, 1e5 and numbers of twelve digits.
_PLAIN: Final = re.compile(r"[1-9][0-9]{0,10}|[^\W\d_].*", re.DOTALL)
#: Of those texts, it takes these for truth values and dates.
_VALUE: Final = re.compile(
    r"true|false|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-/.,]?\d.*", re.IGNORECASE
)
_NOT_PRINTABLE_ASCII: Final = re.compile(r"[^ -~]")


def printable(text: str) -> str:
    r"""``text`` with all control characters escaped, also those of Unicode that turn its direction: ``\x1b``."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text)


def printable_lines(text: str) -> str:
    """The same for several lines.  All but the first are indented, so that none looks like a line of its own."""
    first, *others = map(printable, text.split("\n"))
    return "\n".join([first, *(each if each.startswith(" ") else f"  {each}" for each in others)])


def spreadsheet_text(text: str) -> str:
    """A user's text, with an apostrophe before it if a spreadsheet would execute it or take it for a value.

    A text that begins with an apostrophe gets one, too, so a program can always remove the first.
    """
    return text if _PLAIN.fullmatch(text) and not _VALUE.fullmatch(text) else f"'{text}"


def spreadsheet_csv(rows: Iterable[Iterable[object]]) -> str:
    """CSV (RFC 4180).  Unless it is ASCII it begins with a byte order mark, without which Excel misreads UTF-8."""
    csv.writer(buffer := io.StringIO(), lineterminator="\n").writerows(rows)
    text = buffer.getvalue()
    return text if text.isascii() else f"\ufeff{text}"


def json_line(value: object) -> str:
    """``value`` as JSON in printable ASCII, which survives any terminal and encoding; parsers find every character."""
    try:
        text = msgspec.json.encode(value).decode()
    except UnicodeEncodeError:
        # Python has surrogates for the bytes of a path that are not UTF-8.
        return json.dumps(msgspec.to_builtins(value), separators=(",", ":"))
    return _NOT_PRINTABLE_ASCII.sub(_escaped, text)


def _escaped(character: re.Match[str]) -> str:
    units = character[0].encode("utf-16-be")
    return "".join(f"\\u{units[at : at + 2].hex()}" for at in range(0, len(units), 2))
