"""The issuer: a client that lists an asset with a market and a closing time, trades in it, and redeems it.

Rules of this file.  It has one batch in flight at a time.  What the issuer knows of the exchange is true, and may be
outdated when its batch arrives.
"""

from collections.abc import Generator, Iterator
from itertools import count
from typing import Final

from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.codec import BATCH_HEADER_BYTES, CommandRecord, Definition, pack_batch, pack_definition
from matchengine.exchange.decimals import REDEMPTION_DECIMALS
from matchengine.exchange.funding import AUTO_SOURCE
from matchengine.exchange.money_codec import (
    AssetNaming,
    FundingRequest,
    RedemptionTerms,
    pack_asset,
    pack_freeze,
    pack_funding,
    pack_redemption,
)
from matchengine.exchange.queries import Asset
from matchengine.exchange.spot_listing import RuleSetting, SpotListing
from matchengine.exchange.types import CommandType, MovementKind, OrdType, Phase, Rule, Side, TimeInForce
from matchengine.replication.sessions import SessionAnswer
from matchengine.testing.simulator.back_office import ASSETS, OFFICE
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.market_operator import ACCOUNTS, SYMBOLS, set_rules
from matchengine.venue.exchange_machine import RecordedExchange

#: Its number as a client; the numbers of administrators are odd.
_ISSUER: Final = 21
#: Other clients use the first account too, and subscribers follow it.
_TRADERS: Final = (ACCOUNTS[0], 20, 21)
_FROZEN: Final = 22
_HOLDERS: Final = (*_TRADERS, _FROZEN, 23, 24, 25)
#: The first one holds units itself.
_PAYERS: Final = (_HOLDERS[-1], 26)
_CURRENCY: Final = ASSETS[0]
_DECIMALS: Final = (0, 3)
#: The most whole units that a holder is given.
_MAX_UNITS: Final = 30
_WHOLE: Final = 10**REDEMPTION_DECIMALS
#: At a third, nearly every payment is rounded.
_PRICES: Final = (0, _WHOLE, _WHOLE // 3, _WHOLE // 3)
_MS_NS: Final = 1_000_000
#: How long after its listing a market closes.  With the longest time, the redemption finds open orders.
_OPEN_NS: Final = (50 * _MS_NS, 300 * _MS_NS, 1000 * _MS_NS, 60_000 * _MS_NS)
_FEE: Final = 700
#: Above the ids of all other clients' commands.
_FIRST_ID: Final = 2**45
#: How often it sends the next batch as soon as it has an answer, because a run is short.
_HURRIES: Final = 0.75
#: After this many batches it takes its time, so that a long run does not fill up with assets.
_HURRIED_BATCHES: Final = 80


class Issuer(SimulatedClient):
    """An administrator that lists one asset after the other, and pays in the first asset of the back office."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, cluster.checkers, cluster.network, _ISSUER)
        exchange = cluster.checkers.oracle.user
        assert isinstance(exchange, RecordedExchange)
        self._engine = exchange.engine
        self._ids = count(_FIRST_ID)
        self._batches = (batch for number in count(1) for batch in self._life_of(f"YES{number}"))

    def submit(self) -> None:
        """See :class:`SimulatedClient`; it lets the others take the first numbers of assets and instruments."""
        engine = self._engine
        is_set_up = len(engine.assets) >= len(ASSETS) and len(engine.instruments) >= len(SYMBOLS)
        if is_set_up and engine.level >= levels.REDEMPTIONS and not self.queue:
            super().submit()

    def take(self, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        """See :class:`SimulatedClient`."""
        super().take(ticket, sequence, answer)
        hurries = self.submitted < _HURRIED_BATCHES and self._chance.happens(_HURRIES)
        if hurries and not self.context.is_closing:
            self.context.timeline.after(0, self.submit)

    def _command(self) -> bytes:
        return next(self._batches)

    def _life_of(self, symbol: str) -> Iterator[bytes]:
        """The batches of an asset's whole life.  It does not wait for the payouts, so redemptions overlap."""
        chance = self._chance
        asset, market = yield from self._list(symbol)
        yield pack_funding([*self._deposits(asset)])
        if _FROZEN not in self._engine.frozen_accounts():
            yield pack_freeze(_FROZEN, is_frozen=True)
        for _ in range(chance.randrange(1, 5)):
            yield self._orders(market)
            if chance.happens(0.3):
                phase = chance.choice((Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.CLOSING_AUCTION))
                yield set_rules([(Rule.PHASE, phase)], market, next(self._ids))
        terms = RedemptionTerms(asset.number, chance.choice(_PRICES), _CURRENCY, chance.choice(_PAYERS))
        yield from self._redeem(terms)
        too_late = (
            self._redemption(terms),
            self._redemption(replace(terms, price=terms.price + 1)),
            pack_funding([*self._deposits(asset)]),
            set_rules([(Rule.PHASE, Phase.CONTINUOUS)], market, next(self._ids)),
            self._orders(market),
        )
        yield from chance.sample(too_late, 2)

    def _list(self, symbol: str) -> Generator[bytes, None, tuple[Asset, int]]:
        """Create the asset and its market; returns the asset, and the market's number."""
        engine = self._engine
        while (asset := engine.find_asset(symbol)) is None:
            yield pack_asset(symbol, self._chance.choice(_DECIMALS))
        definition = pack_definition(Definition(symbol.encode(), 2, 0, 1, 1))[BATCH_HEADER_BYTES:]
        while (market := engine.find_instrument(symbol)) is None:
            naming = AssetNaming(0, asset.number, _CURRENCY, OFFICE, _FEE + self.submitted)
            rules = (
                RuleSetting(Rule.CLOSES_AT, engine.time + self._chance.choice(_OPEN_NS)),
                RuleSetting(Rule.TAKER_FEE, _FEE),
                RuleSetting(Rule.POSITIONS, 1),
            )
            yield SpotListing(definition, naming, rules=rules).pack()
        return asset, market.number

    def _deposits(self, asset: Asset) -> Iterator[FundingRequest]:
        for account in _HOLDERS:
            yield _deposit(account, asset.number, self._chance.randrange(1, _MAX_UNITS * 10**asset.decimals))
        for account in _TRADERS:
            yield _deposit(account, _CURRENCY, self._coins(_MAX_UNITS))

    def _orders(self, market: int) -> bytes:
        """Limit orders near half a coin, of which some trade and some rest."""
        chance = self._chance
        orders = (
            CommandRecord(
                CommandType.NEW,
                side,
                OrdType.LIMIT,
                TimeInForce.GTC,
                instrument=market,
                account=chance.choice(_TRADERS),
                cl_ord_id=next(self._ids),
                price=chance.randrange(48, 53),
                quantity=chance.randrange(1, 4),
            )
            for side in (Side.BUY, Side.SELL) * 2
        )
        return pack_batch(b"".join(order.pack() for order in orders))

    def _redeem(self, terms: RedemptionTerms) -> Iterator[bytes]:
        """Ask until the redemption is decided.  The payer gets money only after an attempt has failed."""
        yield self._redemption(terms)
        while self._engine.redemption(terms.asset) is None:
            yield pack_funding([_deposit(terms.payer, _CURRENCY, self._coins(_MAX_UNITS * len(_HOLDERS)))])
            yield self._redemption(terms)

    def _redemption(self, terms: RedemptionTerms) -> bytes:
        """The request with its first page, in which an account may have nothing, or have been paid."""
        return pack_redemption(terms, self._chance.sample((*_HOLDERS, OFFICE), self.context.holders_per_entry))

    def _coins(self, whole: int) -> int:
        """About this many whole coins of the currency, and a different amount in each batch."""
        amount: int = whole * 10 ** self._engine.assets[_CURRENCY - 1].decimals + self.submitted
        return amount


def _deposit(account: int, asset: int, amount: int) -> FundingRequest:
    return FundingRequest(MovementKind.DEPOSIT, AUTO_SOURCE, 0, account, asset, amount)
