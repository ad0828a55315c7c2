"""Moves money and busts trades while the traders trade, and compares what it was told with the final balances.

Rules of this file.  No trader ever lacks funds, so the model of one instrument needs no balances.  An instruction is
sent again until it has an answer, so in the end no outcome is unknown.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from random import Random
from typing import Final

from matchengine.errors import FundingError, MatchEngineError, RefusedError
from matchengine.exchange.types import Reason
from matchengine.tools.chaos.pace import pace
from matchengine.tools.chaos.traders import ASSETS, BASE, FEE_ACCOUNT, QUOTE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import ExchangeClient

_SOURCE: Final = "bank"
_OPEN_S: Final = 5.0
_PAUSE_S: Final = (0.05, 0.4)
#: What each trader has of each asset at first.
_AMPLE: Final = 10**12
#: How often the funder dies with a call in flight, how soon, and how many answers it forgets at most.
_DIES: Final = 0.1
_LAST_MOMENT_S: Final = 0.01
_FORGOTTEN: Final = 20
_ENDINGS: Final = (pb.FUNDING_KIND_POST_WITHDRAWAL, pb.FUNDING_KIND_VOID_WITHDRAWAL)

#: Free and locked, by account and asset; none has only zeros.
type Balances = Mapping[tuple[int, str], tuple[Decimal, Decimal]]


class Funder:
    """A bank and a back office; ``may_bust`` gives ids of trades, and ``tls`` is a funder's certificate."""

    def __init__(
        self,
        addresses: Sequence[str],
        accounts: Sequence[int],
        may_bust: Callable[[], Sequence[int]],
        chance: Random,
        tls: str = "",
    ) -> None:
        self._addresses = addresses
        self._accounts = accounts
        self._may_bust = may_bust
        self._chance = chance
        self._tls = tls
        self._outbox: list[pb.Funding] = []
        self._number = 0
        #: The place in the outbox of the first instruction to send.
        self._next = 0
        self._open_withdrawals: list[int] = []
        self._unanswered_busts: set[int] = set()
        #: The reason in the first answer to each instruction of the outbox.
        self._reasons: list[str] = []
        self.busted: set[int] = set()
        self.repeats = 0
        self.problems: list[str] = []

    def executed(self) -> list[pb.Funding]:
        """The instructions of which it was told that they were executed."""
        return [each for each, reason in zip(self._outbox, self._reasons, strict=False) if not reason]

    async def fund_all(self) -> None:
        """Fund the accounts, before anybody trades; raises NoLeaderError."""
        async with self._client() as client:
            for asset in ASSETS:
                for account in self._accounts:
                    self._add(fundings.deposit(account, asset, str(_AMPLE)))
            await self._send(client)

    async def run(self) -> None:
        """Instruct and bust, until cancelled; it begins each session with some answers forgotten."""
        while True:
            self._next = max(0, self._next - self._chance.randint(1, _FORGOTTEN))
            with contextlib.suppress(MatchEngineError, TimeoutError):
                async with self._client() as client:
                    while True:
                        self._decide()
                        if self._chance.random() < _DIES:
                            await asyncio.wait_for(self._send(client), self._chance.uniform(0, _LAST_MOMENT_S))
                            break
                        await self._send(client)
                        await pace(self._chance.uniform(*_PAUSE_S))
            await asyncio.sleep(0.1)

    async def finish(self) -> bool:
        """Send what has no answer once more; whether all has one now."""
        with contextlib.suppress(MatchEngineError):
            async with self._client() as client:
                await self._send(client)
        return len(self._reasons) == len(self._outbox) and not self._unanswered_busts

    def _client(self) -> ExchangeClient:
        return ExchangeClient(self._addresses, name="funder", timeout_s=_OPEN_S, tls=self._tls, recv_window_s=None)

    def _add(self, instruction: pb.Funding) -> None:
        self._number += 1
        instruction.source, instruction.number = _SOURCE, self._number
        self._outbox.append(instruction)

    def _decide(self) -> None:
        """Put the next instruction into the outbox, and now and then a bust beside it."""
        chance, kind = self._chance, self._chance.random()
        account, asset = chance.choice(self._accounts), chance.choice(list(ASSETS))
        amount = f"{Decimal(chance.randint(1, 10**9)).scaleb(-ASSETS[asset]):f}"
        if kind < 0.25:
            self._add(fundings.deposit(account, asset, amount))
        elif kind < 0.5:
            others = [each for each in (FEE_ACCOUNT, *self._accounts) if each != account]
            self._add(fundings.transfer(account, chance.choice(others), asset, amount))
        elif kind < 0.8 or not self._open_withdrawals:
            self._add(fundings.withdraw(account, asset, str(2 * _AMPLE) if kind < 0.55 else amount))
            self._open_withdrawals.append(self._number)
        else:
            end = chance.choice((fundings.post_withdrawal, fundings.void_withdrawal))
            self._outbox.append(end(_SOURCE, self._open_withdrawals.pop(0)))
        if (chance.random() < 0.2 or not self.busted) and (trades := self._may_bust()):
            self._unanswered_busts.add(chance.choice(trades))

    async def _send(self, client: ExchangeClient) -> None:
        try:
            outcomes: Sequence[pb.FundingOutcome] = await client.fund(self._outbox[self._next :])
        except FundingError as error:
            outcomes = error.outcomes
        for outcome in outcomes:
            self._take(outcome)
        for trade_id in sorted(self._unanswered_busts):
            await self._bust(client, trade_id)

    def _take(self, outcome: pb.FundingOutcome) -> None:
        self.repeats += outcome.repeated
        if self._next == len(self._reasons):
            self._reasons.append(outcome.reason)
        elif outcome.reason != (first := self._reasons[self._next]) or not (first or outcome.repeated):
            second = outcome.reason or ("repeated" if outcome.repeated else "executed")
            self.problems.append(f"number {outcome.number} of the funder was {first or 'executed'}, and then {second}")
        self._next += 1

    async def _bust(self, client: ExchangeClient, trade_id: int) -> None:
        try:
            # The fee account cannot always give a fee back.
            await client.bust(trade_id, covering_account=self._accounts[0])
            if trade_id in self.busted:
                self.problems.append(f"trade {trade_id} was busted twice")
        except RefusedError as error:
            if Reason.ALREADY_BUSTED.name not in str(error):
                return  # a leader that has installed a snapshot may still lack the trade
        self.busted.add(trade_id)
        self._unanswered_busts.remove(trade_id)


def expected_balances(executed: Iterable[pb.Funding], fills: Iterable[pb.Report]) -> Balances:
    """What these instructions, and the fills that were not busted, leave when no order is open."""
    free, locked = defaultdict[tuple[int, str], Decimal](Decimal), defaultdict[tuple[int, str], Decimal](Decimal)
    withdrawals: dict[int, pb.Funding] = {}
    for instruction in executed:
        kind = instruction.kind
        moved = withdrawals.pop(instruction.number) if kind in _ENDINGS else instruction
        place, amount = (moved.account, moved.asset), Decimal(moved.amount)
        if kind in (pb.FUNDING_KIND_DEPOSIT, pb.FUNDING_KIND_VOID_WITHDRAWAL):
            free[place] += amount
        elif kind != pb.FUNDING_KIND_POST_WITHDRAWAL:
            free[place] -= amount
        if kind == pb.FUNDING_KIND_TRANSFER:
            free[moved.to_account, moved.asset] += amount
        elif kind == pb.FUNDING_KIND_WITHDRAW:
            withdrawals[moved.number] = moved
    for open_one in withdrawals.values():
        locked[open_one.account, open_one.asset] += Decimal(open_one.amount)
    for fill in fills:
        bought = Decimal(fill.last_qty) * (1 if fill.side == pb.SIDE_BUY else -1)
        free[fill.account, BASE] += bought
        free[fill.account, QUOTE] -= bought * Decimal(fill.last_px)
        free[fill.account, fill.fee_asset] -= Decimal(fill.fee)
        free[FEE_ACCOUNT, fill.fee_asset] += Decimal(fill.fee)
    return {place: (amount, locked[place]) for place, amount in free.items() if amount or locked[place]}


def misfits_of_balances(right: Balances, balances: Iterable[pb.Balance]) -> Iterator[str]:
    """Each balance that is not the right one."""
    found = {(each.account, each.asset): (Decimal(each.free), Decimal(each.locked)) for each in balances}
    for place in sorted(right.keys() | found.keys()):
        has, told = found.get(place, (0, 0)), right.get(place, (0, 0))
        if has != told:
            amounts = (f"{Decimal(amount):f}" for amount in (*has, *told))
            yield "account {} has of {} {} free and {} locked, and was told of {} and {}".format(*place, *amounts)
