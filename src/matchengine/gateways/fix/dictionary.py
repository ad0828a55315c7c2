"""The allowed fields of each message, and the first mistake in a message that breaks the rules.

Rules of this file.  Only what breaks the rules of FIX is a mistake here, because a session's Reject seldom reaches the
user of a client.  What the exchange does not offer is refused by the application.  The first mistake counts, from the
first field on; what is missing comes last.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from matchengine.gateways.fix.codec import DATA_FIELDS, Message
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import parse_date, parse_time

#: The highest tag of FIX 4.4.
LAST_TAG: Final = 956
type _Parse = Callable[[str], object]


class SessionRejectReason(NamedTuple):
    """A value of the tag 373, and FIX's own name for it."""

    code: int
    text: str


INVALID_TAG: Final = SessionRejectReason(0, "Invalid tag number")
MISSING: Final = SessionRejectReason(1, "Required tag missing")
NOT_IN_THIS_MESSAGE: Final = SessionRejectReason(2, "Tag not defined for this message type")
WITHOUT_VALUE: Final = SessionRejectReason(4, "Tag specified without a value")
WRONG_VALUE: Final = SessionRejectReason(5, "Value is incorrect (out of range) for this tag")
WRONG_FORMAT: Final = SessionRejectReason(6, "Incorrect data format for value")
COMP_ID: Final = SessionRejectReason(9, "CompID problem")
SENDING_TIME: Final = SessionRejectReason(10, "SendingTime accuracy problem")
INVALID_TYPE: Final = SessionRejectReason(11, "Invalid MsgType")
REPEATED: Final = SessionRejectReason(13, "Tag appears more than once")
WRONG_ORDER: Final = SessionRejectReason(14, "Tag specified out of required order")
WRONG_COUNT: Final = SessionRejectReason(16, "Incorrect NumInGroup count for repeating group")
#: The code for any other reason, which Text (58) gives.
OTHER: Final = 99


class Problem(NamedTuple):
    """Why a message is rejected, and the tag that it is about, if any."""

    reason: SessionRejectReason
    tag: int | None = None


class Format:
    """Which values a field can have: those that match ``pattern``, and that ``parse`` accepts.

    ``reason`` is that against all others.  The pattern has no groups.
    """

    def __init__(self, pattern: str, reason: SessionRejectReason = WRONG_FORMAT, parse: _Parse | None = None) -> None:
        self.pattern = pattern
        self.parse = parse
        self._fullmatch = re.compile(pattern).fullmatch
        self._reason = reason

    def check(self, value: str) -> SessionRejectReason | None:
        """The reason against a value, or None."""
        if self._fullmatch(value) is None:
            return self._reason
        try:
            if self.parse is not None:
                self.parse(value)
        except ValueError, OverflowError:
            return self._reason
        return None


def one_of(values: str) -> Format:
    """Accepts the values that are listed, separated by spaces."""
    return Format("|".join(map(re.escape, values.split())), WRONG_VALUE)


def at_most(length: int) -> Format:
    """Accepts texts with up to this many characters."""
    return Format(f"[^\x01]{{1,{length}}}+", WRONG_VALUE)


# Repetitions are possessive, which saves a third of the time.  What follows them is never one of their characters.
TEXT: Final = Format("[^\x01]++")
WHOLE: Final = Format(r"-?+[0-9]{1,18}+")
DECIMAL: Final = Format(r"-?+(?:[0-9]{1,40}+(?:\.[0-9]{0,40}+|)|\.[0-9]{1,40}+)")
FLAG: Final = Format(r"[YN]")
# There is no 31st of June.
TIME: Final = Format(r"[0-9]{8}+-[0-9]{2}+:[0-9]{2}+:[0-9]{2}+(?:\.[0-9]{3,12}+|)", parse=parse_time)
DATE: Final = Format(r"[0-9]{8}", parse=parse_date)


class RepeatingGroup(NamedTuple):
    """A repeating group: each of its entries begins with the field ``first``."""

    first: int
    others: frozenset[int] = frozenset()


class Layout(NamedTuple):
    """The fields of a message's body; ``groups`` by the tags of their counts, which are optional.

    A message that ``is_open`` may have any other fields too, also in groups that are not named here.
    """

    required: tuple[int, ...] = ()
    optional: frozenset[int] = frozenset()
    groups: Mapping[int, RepeatingGroup] = {}
    is_open: bool = False


#: The entries of NoHops (627).
_HOPS: Final = frozenset({628, 629, 630})
_HEADER: Final = _HOPS.union(
    {34, 43, 49, 50, 52, 56, 57, 90, 91, 97, 115, 116, 122, 128, 129, 142, 143, 144, 145, 212, 213, 347, 369, 627}
)
_REQUIRED_HEADER: Final = (49, 56, 34, 52)
_TRAILER: Final = frozenset({93, 89})


class Dictionary:
    """Knows the layouts of messages by their types, and by their tags the fields that are not plain text."""

    def __init__(self, layouts: Mapping[str, Layout], fields: Mapping[int, Format]) -> None:
        self._layouts = layouts
        self._fields = fields
        #: The tags that a message may have once, and those of its groups.
        self._single = {
            kind: {*each.required, *each.optional, *each.groups, *_TRAILER, *(_HEADER - _HOPS)}
            for kind, each in layouts.items()
        }
        self._grouped = {
            kind: _HOPS.union(*({group.first, *group.others} for group in each.groups.values()))
            for kind, each in layouts.items()
        }

    def __contains__(self, kind: str) -> bool:
        return kind in self._layouts

    def check(self, message: Message) -> Problem | None:
        """The first mistake of a message whose type is known."""
        if message.is_correct:
            return None
        layout = self._layouts[message.type]
        problem = self._check_fields(message, layout)
        if problem is not None:
            return problem
        values = message.values
        for count, group in layout.groups.items():
            if count in values and int(values[count]) != len(message.all(group.first)):
                return Problem(WRONG_COUNT, count)
        for tag in (*_REQUIRED_HEADER, *layout.required):
            if tag not in values:
                return Problem(MISSING, tag)
        if values.get(Tag.PossDupFlag) == "Y" and Tag.OrigSendingTime not in values:
            return Problem(MISSING, 122)
        message.is_correct = True
        return None

    def is_flat(self, message: Message) -> bool:
        """Whether a message whose type is known has no field that says how many others follow, or how long they are."""
        values = message.values
        has_count = not (self._layouts[message.type].groups.keys() | DATA_FIELDS.keys()).isdisjoint(values)
        return not has_count and len(values) == len(message.fields)

    def format_of(self, tag: int) -> Format:
        """Which values a field can have."""
        return self._fields.get(tag, TEXT)

    def _check_fields(self, message: Message, layout: Layout) -> Problem | None:
        single, grouped = self._single[message.type], self._grouped[message.type]
        seen: set[int] = set()
        is_in_header = True
        for tag, value in message.fields:
            is_in_header = is_in_header and tag in _HEADER
            if tag <= 0 or (tag > LAST_TAG and tag not in single and not layout.is_open):
                return Problem(INVALID_TAG, tag)
            reason = self._check_value(tag, value)
            if reason is not None:
                return Problem(reason, tag)
            if tag in _HEADER and not is_in_header:
                return Problem(WRONG_ORDER, tag)
            if tag in single:
                if tag in seen:
                    return Problem(REPEATED, tag)
                seen.add(tag)
            elif tag not in grouped and not layout.is_open:
                return Problem(NOT_IN_THIS_MESSAGE, tag)
        return None

    def _check_value(self, tag: int, value: str) -> SessionRejectReason | None:
        if not value:
            return WITHOUT_VALUE
        return None if tag in DATA_FIELDS else self.format_of(tag).check(value)
