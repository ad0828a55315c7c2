"""Text from elsewhere on a terminal and in a log: no id, name or error can write a line or a colour of its own."""

from __future__ import annotations

import json

import msgspec


def printable(text: str) -> str:
    r"""``text`` with all control characters escaped, also those of Unicode that turn its direction: ``\x1b``."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text)


def printable_lines(text: str) -> str:
    """The same for several lines.  All but the first are indented, so that none looks like a line of its own."""
    first, *others = map(printable, text.split("\n"))
    return "\n".join([first, *(each if each.startswith(" ") else f"  {each}" for each in others)])


def json_line(value: object) -> str:
    """``value`` as JSON that any terminal shows as it is; parsers find the original characters."""
    try:
        text = msgspec.json.encode(value).decode()
    except UnicodeEncodeError:
        # Python has surrogates for the bytes of a path that are not UTF-8.
        return json.dumps(msgspec.to_builtins(value), separators=(",", ":"))
    return text if text.isprintable() else "".join(each if each.isprintable() else _escaped(each) for each in text)


def _escaped(character: str) -> str:
    units = character.encode("utf-16-be")
    return "".join(f"\\u{units[at : at + 2].hex()}" for at in range(0, len(units), 2))
