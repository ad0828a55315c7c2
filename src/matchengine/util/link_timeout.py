"""The timeout of a call over a link of unknown speed.

A fixed timeout that suits loopback is too short for a large message on a slow link.  The call is then repeated, times
out again, and never succeeds.  gRPC does not show how much of a message has arrived, so two rules stand in for that:

* A message gets the time that its bytes need on a slow link.  Only the time after that counts as silence.
* A timeout that has expired doubles, like TCP's retransmission timeout.  It shrinks when responses are quick again.

A caller that receives many messages starts its timer anew with each of them, and never counts the time in a queue.
"""

from typing import Final

#: Half a Mbit/s, which is less than TCP carries at a round trip of 150 ms with 1 % loss.
SLOW_LINK_BYTES_PER_S: Final = 64 * 1024
#: After an outage of any length, a lost call is still repeated within this multiple of the first timeout.
MAX_BACKOFF: Final = 16


def transfer_s(size_bytes: int) -> float:
    """The time that a message of this size may take before its receiver counts as silent."""
    return size_bytes / SLOW_LINK_BYTES_PER_S


class LinkTimeout:
    """The timeout for one kind of call to one peer.  At first, a small call may go unanswered for ``silence_s``."""

    def __init__(self, silence_s: float) -> None:
        self._silence_s = silence_s
        self._backoff = 1

    def limit_s(self, size_bytes: int = 0) -> float:
        """How long to wait for the response to a call that moves ``size_bytes``."""
        return self._backoff * (self._silence_s + transfer_s(size_bytes))

    def expired(self) -> None:
        """A call has had no response within its limit, so the next one gets twice as long."""
        self._backoff = min(2 * self._backoff, MAX_BACKOFF)

    def answered(self, waited_s: float, size_bytes: int = 0) -> None:
        """A response came after ``waited_s``.  The limit shrinks as long as it stays at least twice that time."""
        while self._backoff > 1 and 4 * waited_s <= self.limit_s(size_bytes):
            self._backoff //= 2
