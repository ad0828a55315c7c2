"""Searches for the leader: asks all known nodes, independently of each other, until one reports that it leads.

It also asks the leader that a node names, so one correct address is enough.  The search has no IO and no
clock, so the simulator runs the same code.
"""

from collections.abc import Callable, Sequence
from typing import Final

from matchengine.replication.client.contracts import Nodes, NodeStatus

_PAUSE_S: Final = (0.010, 0.030)
_MAX_HINTS: Final = 16
_MAX_ASKED: Final = 64


def pause_s(jitter: float) -> float:
    """The pause before the next attempt; ``jitter``, from 0 to 1, keeps clients from retrying at the same time."""
    least, most = _PAUSE_S
    return least + jitter * (most - least)


class LeaderSearch:
    """Searches for the leader among ``addresses`` and the leaders that nodes name; ``is_on`` during a search.

    Searches of one owner may share ``hints``.  ``members()`` returns more addresses, and may grow during a search.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        nodes: Nodes,
        hints: dict[str, None] | None = None,
        members: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        self._members = members
        self.addresses = tuple(addresses)
        self._nodes = nodes
        self._hints: dict[str, None] = {} if hints is None else hints
        self._asked: set[str] = set()
        self.is_on = False
        #: The nodes that have said during this search that they do not lead.
        self.not_leading = set[str]()
        #: The number of the search; answers to earlier ones are ignored.
        self._round = 0

    def begin(self, found: Callable[[str], None]) -> None:
        """Search, and call ``found`` with the leader's address; ends an earlier search."""
        self.stop()
        self._asked = set()
        self.is_on = True
        for address in self.known_addresses:
            self._ask(address, found)

    @property
    def known_addresses(self) -> tuple[str, ...]:
        """The addresses to search: the given ones, and those that nodes have reported."""
        return tuple(dict.fromkeys((*self.addresses, *self._hints, *self._members())))

    def stop(self) -> None:
        """End the search."""
        self._round += 1
        self.not_leading.clear()
        self.is_on = False

    def hint(self, address: str) -> None:
        """Add an address that a node has sent as the leader's."""
        if address and address not in self.addresses:
            self._hints.pop(address, None)
            self._hints[address] = None
            while len(self._hints) > _MAX_HINTS:
                self._hints.pop(next(iter(self._hints)))

    def _ask(self, address: str, found: Callable[[str], None]) -> None:
        if address and address not in self._asked and len(self._asked) < _MAX_ASKED:
            self._asked.add(address)
            self._poll(address, found)

    def _poll(self, address: str, found: Callable[[str], None]) -> None:
        this_round = self._round

        def heard(status: NodeStatus | None) -> None:
            if self._round != this_round:
                return
            if status is not None and status.leads:
                self.stop()
                found(address)
                return
            self._nodes.later(pause_s(self._nodes.jitter()), again)
            if status is not None:
                self.not_leading.add(address)
                self.hint(status.leader_address)
                self._ask(status.leader_address, found)

        def again() -> None:
            if self._round == this_round:
                self._poll(address, found)
                for member in self._members():
                    self._ask(member, found)

        self._nodes.ask_status(address, heard)
