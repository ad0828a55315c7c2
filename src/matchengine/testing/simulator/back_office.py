"""The back office: a client that names assets, moves money, busts trades, sets calendars and repairs the time.

Rules of this file.  No two batches are equal, so one of funding ends with an instruction that was never sent.  It
begins with the first one that has no answer, or after a restart with an earlier one.  What the back office knows of the
exchange is true, and may be outdated when its batch arrives.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Final

import msgspec

from matchengine.errors import MatchEngineError
from matchengine.exchange.calendars import DAY_END, SCHEDULED_PHASES, CalendarAction, Instant, Timetable, pack_change
from matchengine.exchange.codec import CommandRecord, pack_batch, pack_batch_header
from matchengine.exchange.full_reports import FullReport, unpack_full_reports
from matchengine.exchange.layout import KIND_TIME
from matchengine.exchange.money_codec import (
    MAX_REQUESTS,
    AssetNaming,
    FundingRequest,
    pack_asset,
    pack_bust,
    pack_funding,
    pack_naming,
)
from matchengine.exchange.reference.funds import fee_of
from matchengine.exchange.types import (
    MAX_INT64,
    CommandType,
    ExecType,
    MovementKind,
    OrdType,
    Phase,
    Rule,
    Side,
    TimeInForce,
)
from matchengine.replication.sessions import SessionAnswer
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.market_operator import ACCOUNTS, SYMBOLS, halt, set_rules
from matchengine.testing.simulator.own_rates import SPOT_RATES, RateChanges
from matchengine.venue.exchange_machine import RecordedExchange

#: Its number as a client, and an account that no other client trades for.
OFFICE: Final = ACCOUNTS[1] + 1
_ACCOUNTS: Final = range(ACCOUNTS[0], OFFICE + 1)
#: The quote asset of all instruments, then the base asset of each symbol.
ASSETS: Final = range(1, len(SYMBOLS) + 2)
#: The most that one instruction moves of the quote asset and of another, in whole coins: enough for a few orders.
_MAX: Final = (600, 60)
#: With the first, nearly every fee is rounded; with the second, amounts exceed 64 bits.
_DECIMALS: Final = (4, 4, 18)
_SOURCE: Final = "bank"
_MAX_FEE: Final = 700
#: Above the numbers of the operator's batches.
_OWN_NUMBERS: Final = 2**32
#: How often it dies instead of sending a batch, and how many answers it has forgotten then at most.
_DIES: Final = 0.02
_FORGOTTEN: Final = 20
#: It busts trades of this many recent batches.
_RECENT: Final = 30
_SECOND_NS: Final = 1_000_000_000


class BackOffice(SimulatedClient):
    """An administrator that sends no orders, but for buys that run out of money."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, cluster.checkers, cluster.network, OFFICE)
        exchange = cluster.checkers.oracle.user
        assert isinstance(exchange, RecordedExchange)
        self._cluster, self._exchange = cluster, exchange
        self._decimals = self._chance.choice(_DECIMALS)
        self._fee_account = self._chance.choice((ACCOUNTS[0], OFFICE))
        self._rate_changes = RateChanges(cluster, OFFICE, _ACCOUNTS, SPOT_RATES)
        self._planned: deque[bytes] = deque()
        self._sent: set[bytes] = set()
        self._outbox: list[FundingRequest] = []
        self._last_number = 0
        #: The place in the outbox of the first instruction without an answer, and where each batch ended.
        self._next = 0
        self._ends: dict[bytes, int] = {}
        for account in _ACCOUNTS:
            for asset in ASSETS:
                self._instruct(MovementKind.DEPOSIT, account, asset)

    def submit(self) -> None:
        """See :class:`SimulatedClient`; or it dies, and leaves its commands in flight to themselves."""
        if self.queue and self._chance.happens(_DIES):
            self.context.count("restarts of the back office")
            self._next = max(0, self._next - self._chance.randrange(0, _FORGOTTEN))
            self._session.driver.end(MatchEngineError("the back office has died"))
        else:
            super().submit()

    def take(self, ticket: Ticket, sequence: int, answer: SessionAnswer) -> None:
        """See :class:`SimulatedClient`."""
        super().take(ticket, sequence, answer)
        self._next = max(self._next, self._ends.pop(ticket.command, 0))
        if (self._planned or self._is_setting_up()) and not self.context.is_closing:
            self.context.timeline.after(0, self.submit)

    def _is_setting_up(self) -> bool:
        """Whether trading waits for it."""
        return not self._next or bool(self._without_assets())

    def _listed(self) -> dict[int, int]:
        """The instruments that are listed, each with the base asset that is meant for it."""
        engine = self._exchange.engine
        latest = zip((engine.find_instrument(symbol.decode()) for symbol in SYMBOLS), ASSETS[1:], strict=True)
        return {each.number: base for each, base in latest if each and not engine.is_delisted(each.number)}

    def _without_assets(self) -> list[int]:
        return [each for each in self._listed() if self._exchange.engine.instrument_assets(each) is None]

    def _command(self) -> bytes:
        if not self._planned:
            self._planned += (batch for batch in self._plan() if batch not in self._sent)
            self._sent.update(self._planned)
        return self._planned.popleft() if self._planned else self._funding()

    def _plan(self) -> Iterator[bytes]:
        """The batches of its next task, or none if that is funding."""
        engine, leader = self._exchange.engine, self._cluster.leader()
        if missing := ASSETS[len(engine.assets) :]:
            yield from (pack_asset(f"COIN{self.submitted}.{asset}", self._decimals) for asset in missing)
            return
        if leader is not None and engine.time > leader.now_ns() + _SECOND_NS:
            self.context.may_repair_time = True
            yield pack_batch_header(KIND_TIME, 0)
        if not self._next:
            yield self._funding()
        yield from self._rate_changes.draw([*self._listed()])
        for instrument, base in self._listed().items():
            if instrument in self._without_assets() and not self.queue:
                yield from self._naming(instrument, base)
            elif self._chance.happens(0.03):
                yield from self._calendar(instrument)
            elif self._chance.happens(0.1):
                yield from self._short_purchase(instrument)
        if self._chance.happens(0.3) and (trades := self._recent_trades()):
            yield pack_bust(self._chance.choice(trades), self._chance.choice((None, *_ACCOUNTS[-2:])))

    def _naming(self, instrument: int, base: int) -> Iterator[bytes]:
        is_fee_received = self._chance.happens(0.4)
        max_fee = _MAX_FEE + self.submitted
        maker_fee = 230 if is_fee_received or self._chance.happens(0.5) else -110
        yield halt(instrument, _OWN_NUMBERS + self.submitted)
        yield pack_naming(AssetNaming(instrument, base, ASSETS[0], self._fee_account, max_fee, is_fee_received))
        rules = (Rule.TAKER_FEE, max_fee), (Rule.MAKER_FEE, maker_fee), (Rule.PHASE, Phase.CONTINUOUS)
        yield set_rules(rules, instrument, _OWN_NUMBERS + self.submitted)

    def _calendar(self, instrument: int) -> Iterator[bytes]:
        """Some phases or ends of days, and continuous trading again, within a second."""
        name, now = f"calendar{self.submitted}.{instrument}", self._exchange.engine.time
        events = [*self._chance.sample((*SCHEDULED_PHASES, DAY_END), 3), Phase.CONTINUOUS]
        instants = tuple(Instant(now + place * _SECOND_NS // 4, event) for place, event in enumerate(events, 1))
        timetable = Timetable(name, Phase.CONTINUOUS, instants, MAX_INT64)
        yield pack_change(CalendarAction.SET, name, timetable=timetable.pack(now))
        yield pack_change(CalendarAction.ASSIGN, name, [instrument])

    def _short_purchase(self, instrument: int) -> Iterator[bytes]:
        """A market buy of several price levels, by an account that is left the money for the first price only."""
        engine = self._exchange.engine
        assets, (_, asks) = engine.instrument_assets(instrument), engine.depth(instrument, 3)
        if assets is None or len(asks) < 2:
            return
        lots = sum(level[1] for level in asks)
        needed = asks[0][0] * lots * assets.quote_per_amount
        needed += 0 if assets.is_fee_received else fee_of(needed, engine.fee_rates(OFFICE, instrument).taker)
        spare = engine.balance(OFFICE, assets.quote).free - needed
        payer, payee = (OFFICE, ACCOUNTS[1]) if spare > 0 else (ACCOUNTS[1], OFFICE)
        self._add(MovementKind.TRANSFER, payer, assets.quote, abs(spare), payee)
        yield self._funding()
        how, number = (CommandType.NEW, Side.BUY, OrdType.MARKET, TimeInForce.IOC), self._last_number
        yield pack_batch(
            CommandRecord(*how, instrument=instrument, account=OFFICE, cl_ord_id=number, quantity=lots).pack()
        )

    def _recent_trades(self) -> list[list[FullReport]]:
        """The two fills of each."""
        fills = defaultdict(list)
        for batch in self._exchange.journal.view.tables[-1].batches(self._exchange.index - _RECENT):
            for report in unpack_full_reports(b"".join(batch.reports)):
                if report.exec_type == ExecType.TRADE:
                    fills[report.trade_id].append(report)
        return list(fills.values())

    # --- funding ---------------------------------------------------------------------------

    def _funding(self) -> bytes:
        chance = self._chance
        withdrawals = [each for each in self._outbox if each.kind == MovementKind.WITHDRAWAL_RESERVED]
        if withdrawals and chance.happens(0.4):  # often one that was refused, or has ended
            end = chance.choice((MovementKind.WITHDRAWAL_POSTED, MovementKind.WITHDRAWAL_VOIDED))
            self._outbox.append(FundingRequest(end, _SOURCE, chance.choice(withdrawals[-3:]).number))
        kinds = MovementKind.DEPOSIT, MovementKind.TRANSFER, MovementKind.WITHDRAWAL_RESERVED
        self._instruct(chance.choice(kinds), chance.choice(_ACCOUNTS), chance.choice(ASSETS))
        # After a long outage, one batch cannot hold all that waits.  Its last instruction is then refused as too early.
        beyond = min(len(self._outbox), self._next + MAX_REQUESTS - 2)
        requests = self._outbox[self._next : beyond] + self._outbox[beyond:][-1:]
        if chance.happens(0.05):  # a mistake: the last number once more, for something else
            requests.append(msgspec.structs.replace(requests[-1], amount=requests[-1].amount + 1))
        batch = pack_funding(requests)
        self._ends[batch] = beyond
        return batch

    def _instruct(self, kind: MovementKind, account: int, asset: int) -> None:
        most = _MAX[asset != ASSETS[0]] * 10**self._decimals
        amount = self._chance.randrange(most // 2, most) // (1 if kind == MovementKind.DEPOSIT else 2)
        other = self._chance.choice(_ACCOUNTS) if kind == MovementKind.TRANSFER else 0
        self._add(kind, account, asset, amount, other)

    def _add(self, kind: MovementKind, account: int, asset: int, amount: int, other: int) -> None:
        self._last_number += 1
        self._outbox.append(FundingRequest(kind, _SOURCE, self._last_number, account, asset, amount, other))
