"""Lists markets with a closing time, trades in them and redeems their assets, and checks what the holders have got.

Rules of this file.  The markets have accounts and assets of their own and no fees, so they share only the ids of orders
and trades with the instruments of the traders.  Each call but an order is repeated until it has an answer, and the
reports tell what has become of the orders, so in the end no outcome is unknown.
"""

import asyncio
import contextlib
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import ROUND_DOWN, Decimal
from itertools import count, islice
from random import Random
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.exchange.full_reports import ReportType
from matchengine.tools.chaos.executions import read_record
from matchengine.tools.chaos.funder import misfits_of_balances
from matchengine.tools.chaos.pace import pace
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import BUY, GTC, SELL, ExchangeClient, ExchangeReader

CURRENCY: Final = "STAKE"
PAYER: Final = 3000
BUYER: Final = 3001
SELLER: Final = 3002
#: What these three accounts have of the currency at first.
AMPLE: Final = Decimal(10**9)
#: More than one log entry pays.
_HOLDERS: Final = range(3003, 3603)
_SELLERS_UNITS: Final = 1000
_CENT: Final = Decimal("0.01")
#: At the last price, most payments are rounded.
_PRICES: Final = ("0", "1", "0.333", "0.333")
_SOURCE: Final = "issuer"
#: How long after its listing a market closes, and for how long the issuer sends orders.  Either may end first.
_TRADING_S: Final = (0.5, 3.0)
_ORDER_PAUSE_S: Final = 0.2
_QUESTION_PAUSE_S: Final = (2.0, 8.0)
_OPEN_S: Final = 5.0
_RETRY_S: Final = 0.1
#: How often the issuer dies while it redeems, and how soon.
_DIES: Final = 0.5
_LAST_MOMENT_S: Final = 0.1
#: One fault can make the balance of every holder wrong.
_MAX_PROBLEMS: Final = 10


@dataclass
class Question:
    """An asset and its market, which have one symbol.  ``units`` are deposited, and ``outcomes`` were returned."""

    symbol: str
    closes_at: int
    price: str
    units: Mapping[int, int]
    is_funded: bool = False
    outcomes: list[pb.RedemptionStatus] = field(default_factory=list)


class Issuer:
    """Asks one question after the other; ``tls`` is an administrator's certificate.

    :meth:`judge` sets ``record`` and ``problems``.
    """

    def __init__(self, addresses: Sequence[str], chance: Random, tls: str = "") -> None:
        self.record: list[pb.Report] = []
        self.problems: list[str] = []
        self._addresses = addresses
        self._chance = chance
        self._tls = tls
        self._questions: list[Question] = []
        self._client_ids = count(1)

    @property
    def redemptions(self) -> int:
        """How many redemptions it has seen finished."""
        return sum(bool(question.outcomes) for question in self._questions)

    async def add_currency(self) -> None:
        """Create the currency and deposit it, before any fault; raises NoLeaderError."""
        async with self._client() as client:
            await client.add_asset(CURRENCY, 2)
            await client.fund([fundings.deposit(account, CURRENCY, str(AMPLE)) for account in (PAYER, BUYER, SELLER)])

    async def run(self) -> None:
        """List, trade and redeem, until cancelled."""
        while True:
            question = self._new_question()
            while not question.outcomes:
                with contextlib.suppress(MatchEngineError, TimeoutError):
                    await self._attempt(question)
                await asyncio.sleep(_RETRY_S)
            await pace(self._chance.uniform(*_QUESTION_PAUSE_S))

    async def judge(self, timeout_s: float) -> None:
        """End the last question, repeat every redemption, and check the results; raises MatchEngineError."""
        async with self._client(timeout_s) as client:
            for question in self._questions:
                await self._list(client, question)
                try:
                    await asyncio.wait_for(self._redeem(client, question), timeout_s)
                except TimeoutError:
                    self.problems.append(f"redemptions: {question.symbol} is not finished after {timeout_s:g} s")
        async with ExchangeReader(self._addresses, timeout_s=timeout_s, tls=self._tls) as reader:
            self.record = await read_record(reader, (BUYER, SELLER))
            balances = [each async for each in reader.all_balances() if PAYER <= each.account <= _HOLDERS[-1]]
        found = islice(misfits(self._questions, self.record, balances), _MAX_PROBLEMS)
        self.problems += (f"redemptions: {each}" for each in found)

    def _client(self, timeout_s: float = _OPEN_S) -> ExchangeClient:
        return ExchangeClient(self._addresses, name="issuer", timeout_s=timeout_s, tls=self._tls, recv_window_s=None)

    def _new_question(self) -> Question:
        chance = self._chance
        symbol = f"YES{len(self._questions) + 1}"
        closes_at = time.time_ns() + round(chance.uniform(*_TRADING_S) * 1e9)
        units = {SELLER: _SELLERS_UNITS} | {account: chance.randint(1, 100) for account in _HOLDERS}
        self._questions.append(Question(symbol, closes_at, chance.choice(_PRICES), units))
        return self._questions[-1]

    async def _attempt(self, question: Question) -> None:
        """Go on with a question in a new session."""
        chance = self._chance
        async with self._client() as client:
            if not question.is_funded:
                await self._list(client, question)
                await self._trade(client, question.symbol)
            lifetime_s = chance.uniform(0, _LAST_MOMENT_S) if chance.random() < _DIES else None
            await asyncio.wait_for(self._redeem(client, question), lifetime_s)

    async def _list(self, client: ExchangeClient, question: Question) -> None:
        """List the market and give the asset its holders, unless that has been done."""
        if question.is_funded:
            return
        symbol = question.symbol
        await client.add_asset(symbol, 0)
        listed = await client.add_instrument(
            symbol, "0.01", "1", base=symbol, quote=CURRENCY, closes_at=question.closes_at
        )
        if listed.reason:
            self.problems.append(f"redemptions: the listing of {symbol} was refused with {listed.reason}")
        deposits = [fundings.deposit(account, symbol, str(units)) for account, units in question.units.items()]
        # Only the last question can lack its holders, and all have equally many.
        for number, deposit in enumerate(deposits, (len(self._questions) - 1) * len(deposits) + 1):
            deposit.source = _SOURCE
            deposit.number = number
        await client.fund(deposits)
        question.is_funded = True

    async def _trade(self, client: ExchangeClient, symbol: str) -> None:
        end_s = time.monotonic() + self._chance.uniform(*_TRADING_S)
        while time.monotonic() < end_s:
            await client.send([self._order(BUYER, BUY, symbol), self._order(SELLER, SELL, symbol)])
            await pace(_ORDER_PAUSE_S)

    def _order(self, account: int, side: pb.Side, symbol: str) -> pb.Command:
        order = pb.NewOrder(
            cl_ord_id=next(self._client_ids),
            symbol=symbol,
            side=side,
            ord_type=pb.ORD_TYPE_LIMIT,
            time_in_force=GTC,
            price=f"0.{self._chance.randint(48, 52)}",
            quantity=str(self._chance.randint(1, 5)),
        )
        return pb.Command(account=account, new_order=order)

    async def _redeem(self, client: ExchangeClient, question: Question) -> None:
        question.outcomes.append(await client.redeem(question.symbol, question.price, CURRENCY, PAYER))


def misfits(
    questions: Iterable[Question], record: Sequence[pb.Report], balances: Iterable[pb.Balance]
) -> Iterator[str]:
    """What is wrong after all questions have been redeemed; ``record`` has the reports of the buyer and the seller."""
    money = defaultdict(Decimal, dict.fromkeys((PAYER, BUYER, SELLER), AMPLE))
    for question in questions:
        units = defaultdict(Decimal, {account: Decimal(amount) for account, amount in question.units.items()})
        for report in record:
            if report.symbol != question.symbol or report.exec_type not in (ReportType.NEW, ReportType.TRADE):
                continue
            if report.exchange_time >= question.closes_at:
                yield f"order {report.order_id} was accepted or filled after the closing time of {question.symbol}"
            if report.exec_type == ReportType.TRADE:
                bought = Decimal(report.last_qty) * (1 if report.side == BUY else -1)
                units[report.account] += bought
                money[report.account] -= bought * Decimal(report.last_px)
        price = Decimal(question.price)
        payments = {account: (owned * price).quantize(_CENT, ROUND_DOWN) for account, owned in units.items() if owned}
        for account, payment in payments.items():
            money[account] += payment
            money[PAYER] -= payment
        yield from _misfits_of_outcomes(question, len(payments), sum(payments.values(), Decimal()))
    right = {(account, CURRENCY): (amount, Decimal()) for account, amount in money.items() if amount}
    yield from misfits_of_balances(right, balances)


def _misfits_of_outcomes(question: Question, holders: int, paid: Decimal) -> Iterator[str]:
    for place, outcome in enumerate(question.outcomes):
        if (outcome.holders, Decimal(outcome.paid)) != (holders, paid):
            told = f"{outcome.paid} to {outcome.holders} holders"
            yield f"{question.symbol} is said to have paid {told}, not {paid} to {holders}"
        if place and not outcome.repeated:
            yield f"{question.symbol} was redeemed twice"
