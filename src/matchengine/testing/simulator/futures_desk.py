"""The futures desk: a client that lists contracts, moves their marks, lets funding times come, and trades.

Rules of this file.  No two batches are equal.  No batch has two marks, so a rule of the simulator can tell
which mark was in force for a report.  What the desk knows of the exchange is true, and may be outdated when its batch
arrives.
"""

from collections import deque
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.codec import CommandRecord, Definition, pack_batch
from matchengine.exchange.futures.contracts import MAX_FUNDING_RATE, Bracket, ContractTerms, pack_listing
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import FuturesCommand, Phase, Rule
from matchengine.replication.sessions import SessionAnswer
from matchengine.testing.simulator.back_office import ASSETS
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.futures_orders import LEVERAGES, futures_command, moving
from matchengine.testing.simulator.market_operator import (
    ACCOUNTS,
    CONTRACTS,
    FUND,
    TradedInstrument,
    halt,
    set_rules,
)
from matchengine.testing.simulator.own_rates import CONTRACT_RATES, RateChanges
from matchengine.testing.simulator.timeline import HOUR
from matchengine.testing.simulator.workloads import traded_contracts
from matchengine.venue.exchange_machine import RecordedExchange

#: Its number as a client; the numbers of administrators are odd.
_DESK: Final = 11
_ACCOUNTS: Final = range(ACCOUNTS[0], ACCOUNTS[1] + 1)
#: Above the ids of all other clients' commands.
_FIRST_ID: Final = 2**44
_MAX_COMMANDS: Final = 24
#: A spot instrument, as the first one nearly always is.
_NO_CONTRACT: Final = TradedInstrument(1, 1000)
#: The caps are in whole coins, and a few orders exceed the first one.
_BRACKETS: Final = (Bracket(300, 50, 8_000), Bracket(800, 20, 15_000), Bracket(2_000, 5, 60_000))
#: How far a pinned mark is from the usual price at most, as a fraction of it.
_MOVES: Final = (0.002, 0.01, 0.03, 0.1, 0.2, 0.4)
#: How often an hour is skipped before a batch, after which funding is due.
_SKIPS: Final = 0.06


class FuturesDesk(SimulatedClient):
    """An administrator that operates the contracts, and sends commands in them for all accounts."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, cluster.checkers, cluster.network, _DESK)
        exchange = cluster.checkers.oracle.user
        assert isinstance(exchange, RecordedExchange)
        self._engine = exchange.engine
        self._think_us //= 2
        self._fee_account = self._chance.choice((ACCOUNTS[0], FUND))
        self._rate_changes = RateChanges(cluster, _DESK, _ACCOUNTS, CONTRACT_RATES)
        self._planned: deque[bytes] = deque()
        self._last_id = _FIRST_ID
        self._listings = 0
        self._is_set_up = False

    def take(self, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        """See :class:`SimulatedClient`; a run is short, so it goes on at once while trading waits for it."""
        super().take(ticket, sequence, answer)
        can_set_up = bool(self._engine.assets)
        is_awaited = self._planned or (can_set_up and not self._is_set_up)
        if is_awaited and not self.context.is_closing:
            self.context.timeline.after(0, self.submit)

    def _command(self) -> bytes:
        if not self._planned:
            self._planned += self._plan()
        return self._planned.popleft()

    def _plan(self) -> Iterator[bytes]:
        """The batches of its next task."""
        chance = self._chance
        contracts = traded_contracts(self._engine)
        if len(contracts) < len(CONTRACTS):
            # Until the asset is there, the listings are refused like the commands.
            yield self._commands([_NO_CONTRACT])
            yield from map(self._listing, CONTRACTS)
            return
        if not self._is_set_up:
            self._is_set_up = True
            yield from map(self._usual_mark, contracts)
            yield pack_batch(b"".join(self._numbered(each) for each in self._preparations(contracts)))
            return
        if chance.happens(_SKIPS):
            self.context.skip(HOUR)
        if chance.happens(0.5):
            yield from self._operation(chance.choice(contracts))
        yield from self._rate_changes.draw([each.number for each in contracts])
        yield self._commands(contracts)

    def _commands(self, contracts: list[TradedInstrument]) -> bytes:
        chance = self._chance
        commands = [
            futures_command(chance, chance.choice(_ACCOUNTS), self._next_id(), chance.choice(contracts))
            for _ in range(chance.randrange(1, _MAX_COMMANDS))
        ]
        return pack_batch(b"".join(commands))

    def _preparations(self, contracts: list[TradedInstrument]) -> Iterator[CommandRecord]:
        """Money for each account, and the settings that it could hardly change once it has orders."""
        chance = self._chance
        for account in _ACCOUNTS:
            yield moving(CommandRecord(FuturesCommand.TRANSFER, account=account), chance.randrange(500, 4000))
            if chance.happens(0.3):
                yield CommandRecord(FuturesCommand.SET_POSITION_MODE, account=account, price=1)
            for contract in contracts:
                leverage = CommandRecord(FuturesCommand.SET_LEVERAGE, instrument=contract.number, account=account)
                yield replace(leverage, price=chance.choice(LEVERAGES))
                yield replace(leverage, type=FuturesCommand.SET_MARGIN_TYPE, price=chance.randrange(0, 2))

    def _operation(self, contract: TradedInstrument) -> Iterator[bytes]:
        chance = self._chance
        listed = self._engine.futures.markets[contract.number].contract
        what = chance.random()
        if what < 0.45:
            move = chance.choice(_MOVES) * chance.choice((1, -1)) * (1 + chance.random()) / 2
            yield self._rule(
                FuturesCommand.SET_MARK, int(contract.price * listed.marks_per_tick * (1 + move)), contract
            )
            if chance.happens(0.6):
                yield self._usual_mark(contract)
        elif what < 0.65:
            yield (
                self._rule(FuturesCommand.SET_MARK, 0, contract) if chance.happens(0.2) else self._usual_mark(contract)
            )
        elif what < 0.8:
            rate = chance.choice((1, -1)) * chance.skewed(0, MAX_FUNDING_RATE)
            yield self._rule(FuturesCommand.SET_FUNDING_RATE, rate, contract)
        elif what < 0.88:
            yield self._rule(FuturesCommand.SET_EXEMPT, chance.choice((0, 0, 1)), contract, ACCOUNTS[1])
        elif what < 0.94:
            yield self._listing(chance.choice(CONTRACTS))
        else:
            if chance.happens(0.3):
                yield halt(contract.number, self._next_id())
            else:
                yield set_rules([(Rule.PHASE, Phase.HALTED)], contract.number, self._next_id())
            yield self._usual_mark(contract)
            yield set_rules([(Rule.PHASE, Phase.CONTINUOUS)], contract.number, self._next_id())

    def _usual_mark(self, contract: TradedInstrument) -> bytes:
        marks_per_tick = self._engine.futures.markets[contract.number].contract.marks_per_tick
        return self._rule(FuturesCommand.SET_MARK, contract.price * marks_per_tick, contract)

    def _listing(self, definition: Definition) -> bytes:
        """The batch that lists a contract, or gives it other fees and higher maintenance rates."""
        asset = self._engine.asset(ASSETS[0])
        coin = 10**asset.decimals if asset else 1
        self._listings += 1
        percent = min(100 + 7 * self._listings, 200)
        terms = ContractTerms(
            asset=ASSETS[0],
            fund_account=FUND,
            fee_account=self._fee_account,
            maker_fee=self._chance.choice((0, 230)),
            taker_fee=500 + self._listings,
            funding_hours=1,
            min_notional=5 * coin,
            brackets=tuple(
                Bracket(b.cap * coin, b.max_leverage, b.maintenance_rate * percent // 100) for b in _BRACKETS
            ),
        )
        return pack_listing(definition, terms)

    def _rule(self, kind: FuturesCommand, value: int, contract: TradedInstrument, account: int = 0) -> bytes:
        command = CommandRecord(kind, instrument=contract.number, account=account, price=value)
        return pack_batch(self._numbered(command), KIND_RULES)

    def _numbered(self, command: CommandRecord) -> bytes:
        return replace(command, cl_ord_id=self._next_id()).pack()

    def _next_id(self) -> int:
        self._last_id += 1
        return self._last_id
