"""When a client has sent its messages, by the gateway's clock.

Rules of this file.  A message cannot arrive before it was sent, so the smallest lag between SendingTime and arrival is
the best guess of the difference between the clocks.  A larger lag is a delay, unless a round trip proves otherwise: an
answer cannot be sent before its question.
"""

from typing import Final

from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import parse_time, resolution_of

#: A client's clock may lose one part in this many.  That is twice what ntpd corrects.
_DRIFT: Final = 1_000


class ClientClock:
    """The clock of the client of one connection.  Times are in nanoseconds since the epoch; messages are checked."""

    def __init__(self, logon: Message, now: int) -> None:
        #: How far the client's clock is behind, together with the quickest way of a message.
        self._lag = now - parse_time(logon.values[Tag.SendingTime])
        self._observed = now

    def observe(self, message: Message, now: int) -> int:
        """Learn from a message that has arrived by ``now``; returns when the client first sent it."""
        values = message.values
        text = values[Tag.SendingTime]
        sent = parse_time(text)
        drift = max(0, now - self._observed) // _DRIFT
        self._lag = min(self._lag + drift, now - sent)
        self._observed = now
        is_resent = values.get(Tag.PossDupFlag) == "Y"
        latest = _latest(values[Tag.OrigSendingTime]) if is_resent else sent + resolution_of(text)
        return min(now, latest + self._lag)

    def observe_answer(self, answer: Message, asked: int) -> None:
        """Learn from the answer to a question of the time ``asked``, which reveals a clock that was set back."""
        self._lag = max(self._lag, asked - _latest(answer.values[Tag.SendingTime]))


def _latest(text: str) -> int:
    """The end of the time that a timestamp stands for, which may be a whole second."""
    return parse_time(text) + resolution_of(text)
