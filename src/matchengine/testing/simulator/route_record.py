"""What a client's route was told, recorded apart from the route, and the rules that its decisions have to keep."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from matchengine.replication.client.reads.route import ReadRoute
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import GAPS, NEXT_NODE, STATED_CAUSE, TIMEOUTS
from matchengine.testing.simulator.timeline import MS, SECOND

#: Routes count in seconds, and the timeline in whole microseconds.
_ROUNDING_US: Final = 1 * MS
#: Once every node has been heard, one response sends a stream to the node that keeps most, and the next is believed.
_MAX_RESPONSES_TO_JUDGE: Final = 2


class RouteRecord:
    """What has happened on ``route``, which belongs to the client ``name``; ``nodes`` are those that it may ask."""

    def __init__(
        self, context: Context, name: str, route: ReadRoute, nodes: Callable[[], Sequence[str]], max_failures: int
    ) -> None:
        self._context = context
        self._name = name
        self._route = route
        self._nodes = nodes
        self._max_failures = max_failures
        #: Of the open gap: its position, where each node has said that it continues, and the failures since.
        self._position: int | None = None
        self._starts: dict[str, list[int]] = {}
        self._failures = Counter[str]()
        self._unjudged = 0
        self.heard()

    def heard(self) -> None:
        """The cluster has shown a sign of life."""
        self.vouched(self._context.timeline.now / SECOND)

    def vouched(self, time_s: float) -> None:
        """The cluster counts as alive at this time."""
        self._heard_at = round(time_s * SECOND)
        #: Whether the client has its whole timeout for asking other nodes.
        self._has_time = self._heard_at == self._context.timeline.now
        self._known = set(self._nodes())
        self._asked = set[str]()
        #: The nodes whose last attempt has failed, and whose retry has not been slow.
        self._failing = set[str]()
        self._has_failure = False
        self._has_reason = False

    def _fail(self, rule: str, text: str) -> None:
        self._context.fail(rule, f"{self._name} {text}")

    # --- attempts --------------------------------------------------------------------------

    def cancelled(self, *, must_retry: bool) -> None:
        """A call has failed at the moment of its cancellation."""
        if must_retry:
            self._fail(NEXT_NODE, "tries a read again that was cancelled")

    def asked(self, address: str, others: Sequence[str]) -> None:
        """A call goes to a node, while the ``others`` have one."""
        if address in others:
            self._fail(NEXT_NODE, f"asks {address}, which has the read already")
        self.probed(address)

    def probed(self, address: str) -> None:
        """A call or a probe goes to a node."""
        self.require_in_time()
        self._asked.add(address)

    def failed(self, address: str, reason: str) -> None:
        """A call has failed."""
        self._failing.add(address)
        self._has_failure = True
        self._has_reason |= bool(reason)
        self._missed(address)

    def slow(self, address: str) -> None:
        """A node has been passed over, because it is slow."""
        self._failing.discard(address)
        self._missed(address)

    def witnessed(self, address: str, witness: str, *, is_kept: bool) -> None:
        """``witness`` has answered the probe of a quiet stream at ``address``."""
        if is_kept and witness != address:
            self._fail(NEXT_NODE, f"trusts the silence of {address}, although only {witness} has answered")

    def _missed(self, address: str) -> None:
        self._failures[address] += 1
        self._starts.pop(address, None)
        self._unjudged = 0

    # --- giving up -------------------------------------------------------------------------

    def _overdue_us(self) -> int:
        return self._context.timeline.now - self._heard_at - round(self._route.timeout_s * SECOND)

    def require_in_time(self) -> None:
        """The client is still waiting."""
        if self._overdue_us() > _ROUNDING_US:
            self._fail(TIMEOUTS, f"still waits, {self._overdue_us()} us after its timeout")

    def given_up(self, silent: Sequence[str]) -> None:
        """The client gets an error, while the ``silent`` nodes have its call."""
        self._context.count("routes given up")
        self.require_in_time()
        if self._overdue_us() < -_ROUNDING_US:
            self._fail(TIMEOUTS, f"gives up {-self._overdue_us()} us before its timeout")
        if self._has_time and len(self._asked) < min(2, len(self._known.intersection(self._nodes()))):
            self._fail(NEXT_NODE, f"gives up, and has asked only {sorted(self._asked)}")
        route = self._route
        if blamed := sorted(self._failing.intersection(route.hanging())):
            self._fail(STATED_CAUSE, f"says that {blamed} hang, whose calls have failed")
        if unnamed := sorted(set(silent) - self._failing - set(route.hanging())):
            self._fail(STATED_CAUSE, f"does not say that {unnamed} hang")
        if self._has_failure and not route.must_explain_failures():
            self._fail(STATED_CAUSE, "does not say why its calls have failed")
        if self._has_reason and not route.stated_reason():
            self._fail(STATED_CAUSE, "does not say what a running node has answered")

    # --- gaps ------------------------------------------------------------------------------

    def lacks(self, address: str, position: int, start: int) -> None:
        """A node lacks what follows ``position``, and would continue at ``start``."""
        if position != self._position:
            self._position = position
            self._starts.clear()
            self._failures.clear()
            self._unjudged = 0
        self._starts.setdefault(address, []).append(start)
        del self._failures[address]
        self._unjudged = 0 if self._unheard() else self._unjudged + 1
        if self._unjudged > _MAX_RESPONSES_TO_JUDGE:
            self._fail(GAPS, f"keeps asking for what follows {position}, which no node that answers has")

    def _unheard(self) -> list[str]:
        others = (each for each in self._nodes() if each not in self._starts)
        return [each for each in others if self._failures[each] < self._max_failures]

    def believed(self, address: str) -> None:
        """The client takes the gap of this node for final."""
        self._context.count("gaps believed")
        if unheard := self._unheard():
            self._fail(GAPS, f"believes in a gap after {self._position}, and has not heard {unheard}")
        if better := [each for each, starts in self._starts.items() if starts[-1] < min(self._starts[address])]:
            self._fail(GAPS, f"continues at {address} after {self._position}, although {better} keep more")
        self._position = None
