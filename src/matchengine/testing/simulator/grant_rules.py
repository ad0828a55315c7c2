"""The rule of grants: traders act for the accounts that the log has granted them, and not for others.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the log.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from matchengine.exchange.codec import answer_header, batch_header, unpack_answer, unpack_batch
from matchengine.exchange.grants import unpack_grants
from matchengine.exchange.layout import (
    KIND_GRANTS,
    KIND_ORDERS,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
)
from matchengine.exchange.types import Reason
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.market_operator import ACCOUNTS
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange

_ACCOUNTS: Final = range(ACCOUNTS[0], ACCOUNTS[1] + 1)


class GrantedAccounts(Checker):
    """From the entry of a revocation on, no command of the trader for that account is executed; granted ones are.

    Machine level 2 has brought this rule.
    """

    name = "granted accounts"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: Who has sent each command, as the client's certificate says.
        self._senders: dict[bytes, str] = {}
        self._granted: dict[str, set[int]] = defaultdict(set)
        #: Which commands of a batch, by their positions, have to be refused.
        self._refused: dict[bytes, frozenset[int]] = {}

    def issued(self, client: SimulatedClient, command: bytes) -> None:
        """See :class:`Checker`."""
        self._senders[command] = client.identity

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        if entry.level < 2 or not isinstance(process.user, RecordedExchange):
            return
        batch = entry.data
        if batch not in self._refused:
            # Some node has executed every entry before, so this is the first time in the order of the log.
            self._refused[batch] = frozenset(self._judge(batch))
            self.context.count("commands without a grant", len(self._refused[batch]))
        refused = self._refused[batch]
        # The same reason says that a gateway has lost the session for which it sends orders.
        if batch_header(batch).kind == KIND_SESSION_ORDERS or answer_header(answer).kind != KIND_ORDERS:
            return
        for position, reason in {(report.command, report.reason) for report in unpack_answer(answer)}:
            if (position in refused) != (reason == Reason.ACCOUNT_NOT_GRANTED):
                sender = self._senders[batch]
                self.broken(
                    f"{process.id} answers command {position} of {sender} at {entry.index} with {Reason(reason).name}, "
                    f"and its account is {'not ' * (position in refused)}granted"
                )

    def _judge(self, batch: bytes) -> Iterator[int]:
        """Learn from the next batch of the log, and find the commands that its sender may not send."""
        kind, (role, trader) = batch_header(batch).kind, self._senders[batch].split()
        if kind == KIND_GRANTS:
            self._grant(batch)
        elif role == "trader" and kind in (KIND_ORDERS, KIND_TEXT_ORDERS):
            granted = self._granted[trader]
            yield from (at for at, command in enumerate(unpack_batch(batch)) if command.account not in granted)

    def _grant(self, batch: bytes) -> None:
        grants = unpack_grants(batch, batch_header(batch).count)
        assert grants is not None
        trader, ranges, is_grant = grants
        granted = self._granted[trader]
        for first, last in ranges:
            accounts = {account for account in _ACCOUNTS if first <= account <= last}
            if is_grant:
                granted |= accounts
            else:
                granted -= accounts
