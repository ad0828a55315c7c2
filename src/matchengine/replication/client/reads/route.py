"""Routes one read or stream over the nodes: which node is next, when to give up, and when to accept a gap in the data.

Rules of this file.  There is no IO, only responses, failures and the time, so the simulator runs the same code.  Each
round asks every node once.  A read is given up when the cluster has shown no sign of life for ``timeout_s``, and never
earlier.  A gap is accepted only if every other node has one too, or keeps failing.
"""

from collections.abc import Callable, Sequence
from typing import Final

from matchengine.replication.client.contracts import ATTEMPT_S

#: After this many failures in a row, a stream accepts a gap without hearing from the failing node.  A stream
#: skips the gap for good, so it tries harder than a read, whose caller is waiting.
STREAM_FAILURES: Final = 2


def no_leader() -> str:
    """The ``leader`` of a route that does not follow the leader."""
    return ""


class _Gap:
    """Data after ``position`` that nodes lack, first seen at ``since_s``; ``starts`` has where each node resumes."""

    def __init__(self, position: int | None, since_s: float) -> None:
        self.position = position
        self.since_s = since_s
        self.starts: dict[str, int] = {}
        #: The node with the smallest gap, once all nodes have been asked.
        self.best = ""

    def keeps_most(self, *preferred: str) -> str:
        return min((*preferred, *self.starts), key=self.starts.__getitem__)


class ReadRoute:
    """The route of a read that begins at ``now_s`` with the nodes in ``order``; ``nodes`` gives each later round.

    A node that has failed ``max_failures`` times in a row does not keep the others from reporting a gap.  Whenever
    ``leader()`` changes, the new leader is asked next.
    """

    def __init__(
        self,
        order: Sequence[str],
        nodes: Callable[[], Sequence[str]],
        timeout_s: float,
        now_s: float,
        *,
        max_failures: int = 1,
        leader: Callable[[], str] = no_leader,
    ) -> None:
        self.timeout_s = timeout_s
        #: Whether a response has ever restarted the timeout.
        self.was_served = False
        self._nodes = nodes
        self._max_failures = max_failures
        self._leader = leader
        self._followed = ""
        #: The times of the last response, and of the last sign of life, which may also be the answer to a probe.
        self._responded_s = now_s
        self._heard_s = now_s
        self._chosen = ""
        self._untried = [*order]
        #: The nodes at which the read is in flight.
        self._asked: list[str] = []
        #: How often nodes have failed or were slow since their last answer.
        self._failures: dict[str, int] = {}
        #: For each node that has not served the read: True if its last attempt was slow, False if it failed.
        self._is_slow: dict[str, bool] = {}
        self._has_failure = False
        self._reason = ""
        #: Whether that reason is a quota, or too much work.
        self._is_busy = False
        self._probe: ReadRoute | None = None
        self._gap: _Gap | None = None

    # --- which node is next ----------------------------------------------------------------

    def next_node(self) -> str:
        """The node to ask now; ``""`` if the round is over, and the next one should begin after a pause."""
        if self.has_new_leader():
            self._followed = self._leader()
            self.choose(self._followed)
        if self._chosen:
            address = self._chosen
            self._chosen = ""
        elif self._untried:
            address = self._untried.pop(0)
        else:
            return ""
        self._asked.append(address)
        return address

    def begin_round(self, without: str = "") -> bool:
        """Begin a round of the nodes at which the read is not in flight; False if there are none."""
        self._untried = [each for each in self._nodes() if each != without and each not in self._asked]
        return bool(self._untried)

    def begin_with(self, order: Sequence[str]) -> None:
        """Begin a round of the nodes in ``order``.  The read must not be in flight anywhere."""
        self._untried = [*order]

    def choose(self, address: str) -> None:
        """Ask this node next, unless the read is in flight there, and then continue the round."""
        self._chosen = "" if address in self._asked else address
        if address in self._untried:
            self._untried.remove(address)

    def has_new_leader(self) -> bool:
        """Whether there is a new leader that this route has not followed yet."""
        return self._leader() not in ("", self._followed)

    # --- what became of an attempt ---------------------------------------------------------

    def answered(self, address: str) -> None:
        """A node has answered, and the calls at other nodes are cancelled."""
        self._asked.clear()
        self._failures.pop(address, None)

    def failed(self, address: str, reason: str, *, is_cancelled: bool = False, is_busy: bool = False) -> bool:
        """A call has failed, for a ``reason`` if the node gave one.  Returns whether another node is to be asked.

        If a call fails at the moment of its cancellation, gRPC reports the failure instead of the cancellation.
        """
        if is_cancelled:
            return False
        if address in self._asked:
            self._asked.remove(address)
        self._reason = reason or self._reason
        if reason:
            self._is_busy = is_busy
        self._has_failure = True
        self._is_slow[address] = False
        self._count_failure(address)
        return True

    def slow(self, address: str) -> None:
        """A node has not answered within the caller's patience.  The read stays in flight, and may still succeed."""
        self._is_slow[address] = True

    def passed_over(self, address: str) -> None:
        """Another node is asked in addition to this slow one, which counts as a failure."""
        self._count_failure(address)

    def _count_failure(self, address: str) -> None:
        self._failures[address] = self._failures.get(address, 0) + 1
        gap = self._gap
        if gap is None:
            return
        if address in gap.starts:
            del gap.starts[address]
            gap.best = ""
        if gap.starts and self.has_asked_all():
            self.choose(gap.keeps_most())

    # --- when to give up -------------------------------------------------------------------

    @property
    def deadline_s(self) -> float:
        """When the read is given up, unless the cluster shows a sign of life."""
        return self._heard_s + self.timeout_s

    def heard(self, now_s: float) -> None:
        """A response has shown that its node is in touch with the cluster, so the timeout restarts."""
        self.was_served = True
        self._responded_s = now_s
        self._begin_timeout(now_s)

    def _begin_timeout(self, now_s: float) -> None:
        self._heard_s = now_s
        self._is_slow.clear()
        self._has_failure = False
        self._reason = ""
        self._probe = None

    def for_probe(self, address: str, now_s: float) -> ReadRoute:
        """The route of a linearizable read that finds out why the stream at ``address`` is quiet."""
        others = [each for each in self._nodes() if each != address]
        self._probe = ReadRoute([address, *others], self._nodes, self.timeout_s, now_s)
        return self._probe

    def vouched(self, address: str, witness: str, now_s: float, max_silence_s: float) -> bool:
        """``witness`` has answered the probe first.  Returns whether the stream stays at ``address``.

        Probes stand in for the stream's responses only for ``max_silence_s``.
        """
        self._begin_timeout(min(now_s, self._responded_s + max_silence_s))
        # While a gap is open, the round has to reach every node.
        if witness != address and self._gap is None:
            self.choose(witness)
        return witness == address

    def postpone(self, absent_s: float) -> None:
        """Extend the timeout by a time in which the client was not listening, and so could not hear the cluster."""
        if absent_s > 0:
            self._responded_s += absent_s
            self._heard_s += absent_s

    def quiet_s(self, heartbeat_s: float) -> float:
        """How long a stream with a heartbeat every ``heartbeat_s`` may be quiet before its node is suspected.

        Most of a short timeout is left for finding another node.
        """
        return heartbeat_s if 2 * heartbeat_s <= self.timeout_s else self.timeout_s / 3

    def doubt_at_s(self, heartbeat_s: float) -> float:
        """The time at which the node of a quiet stream is suspected of having failed."""
        return self._heard_s + self.quiet_s(heartbeat_s)

    def probe_at_s(self, now_s: float, heartbeat_s: float, *, is_first: bool) -> float:
        """When to probe a stream that starts waiting for a response now; sooner if it waits for its first one."""
        due_s = max(now_s, self.doubt_at_s(heartbeat_s))
        return min(due_s, now_s + self.patience_s) if is_first else due_s

    @property
    def patience_s(self) -> float:
        """How long a stream that is looking for a node waits for each node before it asks the next."""
        return min(ATTEMPT_S, self.timeout_s / 6)

    @property
    def silent(self) -> Sequence[str]:
        """The nodes at which the read is in flight."""
        return self._asked

    def hanging(self) -> list[str]:
        """The silent nodes that an error reports as hung; not those that have failed and are being retried."""
        return [address for address in self._asked if self._is_slow.get(address, True)]

    def must_explain_failures(self) -> bool:
        """Whether an error has to say why calls have failed, besides naming the nodes that hang."""
        return self._has_failure or bool(self.stated_reason()) or not self.hanging()

    def stated_reason(self) -> str:
        """The last reason that a running node gave for a failure.  It says more than another node's silence."""
        of_probe = "" if self._probe is None else self._probe.stated_reason()
        return self._reason or of_probe

    def is_refused_as_busy(self) -> bool:
        """Whether the :meth:`stated_reason` is a quota, or too much work."""
        if self._reason:
            return self._is_busy
        return self._probe is not None and self._probe.is_refused_as_busy()

    # --- when to accept a gap --------------------------------------------------------------

    @property
    def has_gap(self) -> bool:
        """Whether a node has reported that it lacks the next data."""
        return self._gap is not None

    def reached(self, position: int | None) -> None:
        """A stream has delivered everything up to ``position``."""
        if self._gap is not None and self._gap.position != position:
            self._gap = None

    def lacks(self, address: str, position: int | None, start: int, now_s: float) -> None:
        """A node lacks what follows ``position``, and would continue at ``start``."""
        self.reached(position)
        if self._gap is None:
            self._gap = _Gap(position, now_s)
            self._failures.clear()  # those nodes may have come back long ago
            self.begin_round(without=address)
        self._gap.starts[address] = start

    def has_asked_all(self) -> bool:
        """Whether every node has reported the gap, or keeps failing."""
        assert self._gap is not None
        others = (each for each in self._nodes() if each not in self._gap.starts)
        return all(self._failures.get(each, 0) >= self._max_failures for each in others)

    def judge_gap(self, address: str) -> str:
        """After ``address`` has reported the gap: the node to believe, or ``""`` while another may have more.

        That is the node with the smallest gap.  When it reports the gap again it is believed, even if its gap now seems
        larger than the others': all nodes keep discarding old data, so their earlier reports are outdated.
        """
        gap = self._gap
        assert gap is not None
        if not self.has_asked_all():
            gap.best = ""
        elif address != gap.best:
            gap.best = gap.keeps_most(address)
        return gap.best

    def is_repair_overdue(self, now_s: float) -> bool:
        """Whether the read has already waited ``timeout_s`` for a node to fill the gap."""
        assert self._gap is not None
        return now_s - self._gap.since_s >= self.timeout_s

    def doubt_gap(self) -> None:
        """A node may fill the gap, so all are asked again after a pause."""
        assert self._gap is not None
        self._gap = _Gap(self._gap.position, self._gap.since_s)
        self._untried.clear()
