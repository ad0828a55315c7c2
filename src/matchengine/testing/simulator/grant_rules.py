"""The rule of grants: traders trade and read for the accounts that the log has granted them, and not for others.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the log.
"""

from bisect import bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final, NamedTuple

from matchengine.exchange.codec import answer_header, batch_header, unpack_answer, unpack_batch
from matchengine.exchange.grants import unpack_grants, unpack_traders
from matchengine.exchange.layout import (
    KIND_GRANTS,
    KIND_ORDERS,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
    KIND_TRADERS,
)
from matchengine.exchange.types import Reason
from matchengine.replication.raft.types import Entry, Index
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.gateway_requests import Request
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.market_operator import ACCOUNTS
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.shared_reads import Question
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange

_ACCOUNTS: Final = range(ACCOUNTS[0], ACCOUNTS[1] + 1)


class _Grants(NamedTuple):
    """Each trader with each account that is granted after the entry at ``since``."""

    since: Index
    granted: frozenset[tuple[str, int]]


class GrantedAccounts(Checker):
    """From the entry of a revocation on, no command of the trader for that account is executed; granted ones are.

    Each read of a message is judged by the grants of its own account.
    """

    name = "granted accounts"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: Who has sent each command, as the client's certificate says.
        self._senders: dict[bytes, str] = {}
        #: For which trader a gateway sends each order, by its id; empty for none.
        self._traders: dict[int, str] = {}
        self._granted: frozenset[tuple[str, int]] = frozenset()
        self._history = [_Grants(0, self._granted)]
        #: Which commands of a batch, by their positions, have to be refused.
        self._refused: dict[bytes, frozenset[int]] = {}

    def issued(self, client: SimulatedClient, command: bytes) -> None:
        """See :class:`Checker`."""
        self._senders[command] = client.identity

    def requested(self, request: Request) -> None:
        """See :class:`Checker`."""
        self._traders |= {order.cl_ord_id: request.trader for order in request.orders}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        if not isinstance(process.user, RecordedExchange):
            return
        batch = entry.data
        if batch not in self._refused:
            # Some node has executed every entry before, so this is the first time in the order of the log.
            self._refused[batch] = frozenset(self._judge(batch, entry.client))
            self.context.count("commands without a grant", len(self._refused[batch]))
        refused = self._refused[batch]
        # The same reason says that a gateway has lost the session for which it sends orders.
        if batch_header(batch).kind == KIND_SESSION_ORDERS or answer_header(answer).kind != KIND_ORDERS:
            return
        for position, reason in {(report.command, report.reason) for report in unpack_answer(answer)}:
            if (position in refused) != (reason == Reason.ACCOUNT_NOT_GRANTED):
                sender = entry.client
                grant = "not granted" if position in refused else "granted"
                self.broken(
                    f"{process.id} answers command {position} of {sender} at {entry.index} with {Reason(reason).name}, "
                    f"and its account is {grant}"
                )

    def applied(self, _process: SimulatedProcess, entry: Entry, _answer: bytes) -> None:
        """See :class:`Checker`."""
        if entry.index > self._history[-1].since:
            self._history.append(_Grants(entry.index, self._granted))

    def judged(
        self, client: SimulatedClient, node: str, question: Question, known: Index, index: Index, *, is_refused: bool
    ) -> None:
        """See :class:`Checker`."""
        what = f"{node} {'refuses' if is_refused else 'answers'} {question} of {client.identity} as of {index}"
        if index < known:
            self.broken(f"{what}, when {known} was known")
        _, granted = self._history[bisect_right(self._history, index, key=attrgetter("since")) - 1]
        role, name = client.identity.split()
        traders = [name] if role == "trader" else []
        traders += [question.trader] if question.trader else []
        lacks_grant = bool(question.account) and any((trader, question.account) not in granted for trader in traders)
        if is_refused != lacks_grant:
            self.broken(f"{what}, and {'a' if lacks_grant else 'no'} grant is missing")

    def _judge(self, batch: bytes, session_name: str) -> Iterator[int]:
        """Learn from the next batch of the log, and find the commands that its sender may not send."""
        kind = batch_header(batch).kind
        if kind == KIND_GRANTS:
            self._grant(batch)
        elif kind == KIND_TRADERS:
            role, gateway = session_name.partition("/")[0].split()
            own_trader = gateway if role == "trader" else ""
            # The traders that the batch names may be wrong, if requests were taken out of it.
            for at, command in enumerate(unpack_batch(unpack_traders(batch)[1])):
                traders = filter(None, (own_trader, self._traders[command.cl_ord_id]))
                if any((trader, command.account) not in self._granted for trader in traders):
                    yield at
        elif kind in (KIND_ORDERS, KIND_TEXT_ORDERS):
            role, trader = self._senders[batch].split()
            if role == "trader":
                commands = enumerate(unpack_batch(batch))
                yield from (at for at, command in commands if (trader, command.account) not in self._granted)

    def _grant(self, batch: bytes) -> None:
        grants = unpack_grants(batch, batch_header(batch).count)
        assert grants is not None
        trader, ranges, is_grant = grants
        named = {(trader, account) for first, last in ranges for account in _ACCOUNTS if first <= account <= last}
        self._granted = self._granted | named if is_grant else self._granted - named
