"""The cashier: a client that moves money in groups, lists instruments with their assets, and repeats its requests.

Rules of this file.  Each request has the key of a request id.  Its instructions have no numbers, so only that key
keeps a repetition from moving money twice.  No two requests have equal batches.
"""

from collections import deque
from typing import Final

from matchengine.exchange.codec import BATCH_HEADER_BYTES, Definition, pack_definition
from matchengine.exchange.funding import AUTO_SOURCE
from matchengine.exchange.money_codec import AssetNaming, FundingRequest, pack_funding
from matchengine.exchange.spot_listing import SpotListing
from matchengine.exchange.types import MovementKind
from matchengine.replication.ingress.request_ids import key_name, private_name
from matchengine.replication.sessions import SessionAnswer, SessionStatus
from matchengine.replication.sessions.keyed import IdempotencyKey
from matchengine.testing.simulator.back_office import ASSETS, OFFICE
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.gateway_requests import CASHIER, GatewayMessage, pack_message
from matchengine.testing.simulator.market_operator import ACCOUNTS, SYMBOLS
from matchengine.testing.simulator.money_rules import ConservedMoney
from matchengine.venue.exchange_machine import RecordedExchange

#: The shares of requests that repeat one of the recent ones, and of new requests that list an instrument.
_REPEATED: Final = 0.3
_LISTINGS: Final = 0.15
_RECENT: Final = 20
_ALL_OR_NOTHING: Final = 0.7
_MAX_TRANSFERS: Final = 3
#: The base asset of each symbol.  The operator's symbols are seldom free, so the cashier has one of its own.
_BASES: Final = dict(zip(SYMBOLS, ASSETS[1:], strict=True)) | {b"GADGET": ASSETS[1]}
#: Above every fee that the operator sets.
_MAX_FEE: Final = 700


class Cashier(SimulatedClient):
    """An administrator that uses the assets of the back office."""

    may_use_order_entry = False

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, cluster.checkers, cluster.network, CASHIER)
        self._oracle = cluster.checkers.oracle
        assert isinstance(self._oracle.user, RecordedExchange)
        self._exchange = self._oracle.user
        self._recent: deque[bytes] = deque(maxlen=_RECENT)
        self._first_answers: dict[bytes, SessionAnswer] = {}

    def submit(self) -> None:
        """See :class:`SimulatedClient`; it waits until the cluster has the assets."""
        if len(self._exchange.engine.assets) >= len(ASSETS):
            super().submit()

    def _command(self) -> bytes:
        if self._recent and self._chance.happens(_REPEATED):
            return self._chance.choice(self._recent)
        batch = self._listing() if self._chance.happens(_LISTINGS) else self._funding()
        name = private_name(self.identity, key_name(self.identity, str(self.submitted)))
        self._recent.append(pack_message(GatewayMessage(batch, key=IdempotencyKey(name, self._oracle.time))))
        return self._recent[-1]

    def _listing(self) -> bytes:
        symbol = self._chance.choice([*_BASES])
        definition = pack_definition(Definition(symbol, 2, 0, 1, 1))[BATCH_HEADER_BYTES:]
        naming = AssetNaming(0, _BASES[symbol], ASSETS[0], OFFICE, _MAX_FEE + self.submitted)
        return SpotListing(definition, naming, may_relist=True).pack()

    def _funding(self) -> bytes:
        """A deposit, and transfers from its account, of which two fit its present balance and three do not."""
        chance = self._chance
        payer, payee = chance.sample(range(ACCOUNTS[0], OFFICE + 1), 2)
        asset = chance.choice(ASSETS)
        amount = (self._exchange.engine.balance(payer, asset).free + self.submitted) * 2 // 5
        deposit = FundingRequest(MovementKind.DEPOSIT, AUTO_SOURCE, 0, payer, asset, self.submitted)
        transfer = FundingRequest(MovementKind.TRANSFER, AUTO_SOURCE, 0, payer, asset, amount, payee)
        transfers = [transfer] * chance.randrange(1, _MAX_TRANSFERS + 1)
        return pack_funding([deposit, *transfers], all_or_nothing=chance.happens(_ALL_OR_NOTHING))

    def _tell(self, ticket: Ticket, _sequence: int, answer: SessionAnswer) -> None:
        if answer.status is SessionStatus.FORGOTTEN:
            return
        self.context.count("repeated request ids", ticket.command in self._first_answers)
        first = self._first_answers.setdefault(ticket.command, answer)
        if answer != first:
            self.context.fail(ConservedMoney.name, f"{self.id} repeats a request, and gets {answer} after {first}")
