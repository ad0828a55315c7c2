"""Reads the messages of a client by the shapes of earlier ones, which nearly all of them have.

Rules of this file.  A shape is a type and the tags after it, in their order.  One regular expression reads and checks
a whole message, in a quarter of the time that it takes to look at each field.  It accepts only what the dictionary
accepts.  Everything else is read field by field, so a shape never decides what is wrong with a message.
"""

import re
from functools import lru_cache
from typing import Final

from matchengine.gateways.fix.codec import Message, parse
from matchengine.gateways.fix.dictionary import Dictionary
from matchengine.gateways.fix.tags import Tag

#: To learn a shape takes a millisecond, so each connection can only teach this many.
_MAX_LEARNED: Final = 64


class ShapeReader:
    """Reads the messages of one connection."""

    def __init__(self, dictionary: Dictionary) -> None:
        self._dictionary = dictionary
        #: By the beginning of a body and the number of its fields.
        self._shapes: dict[tuple[str, int], _Shape] = {}
        self._left = _MAX_LEARNED

    def read(self, begin: str, body: str) -> Message | None:
        """See :func:`matchengine.gateways.fix.codec.parse`."""
        key = (body[:5], body.count("\x01"))
        shape = self._shapes.get(key)
        message = None if shape is None else shape.read(begin, body)
        if message is None:
            message = parse(begin, body)
            if message is not None and self._left and self._can_teach(message):
                self._left -= 1
                self._shapes[key] = _shape(self._dictionary, message.type, tuple(message.values))
        return message

    def _can_teach(self, message: Message) -> bool:
        """Whether all messages with the same tags are correct if their values are."""
        # Whether OrigSendingTime is required depends on the value of PossDupFlag.
        may_lack_field = Tag.PossDupFlag in message.values and Tag.OrigSendingTime not in message.values
        if message.type not in self._dictionary or may_lack_field:
            return False
        return self._dictionary.is_flat(message) and self._dictionary.check(message) is None


class _Shape:
    """Messages of one type with these tags."""

    def __init__(self, dictionary: Dictionary, kind: str, tags: tuple[int, ...]) -> None:
        self._kind = kind
        self._tags = tags
        formats = [(tag, dictionary.format_of(tag)) for tag in tags]
        self._parsed = [(tag, each.parse) for tag, each in formats if each.parse is not None]
        fields = [f"35={re.escape(kind)}", *(f"{tag}=({each.pattern})" for tag, each in formats)]
        self._fullmatch = re.compile("\x01".join(fields)).fullmatch

    def read(self, begin: str, body: str) -> Message | None:
        """The message, which is correct; None if it is not, or does not have this shape."""
        found = self._fullmatch(body)
        if found is None:
            return None
        values = dict(zip(self._tags, found.groups()))  # noqa: B905 - the keyword takes a third of the time
        try:
            for tag, parse_value in self._parsed:
                parse_value(values[tag])
        except ValueError, OverflowError:
            return None
        message = Message(begin, self._kind, values)
        message.is_correct = True
        return message


# Many clients use the same library, and their messages have the same shapes.
_shape = lru_cache(maxsize=256)(_Shape)
