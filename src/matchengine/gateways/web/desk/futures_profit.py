"""The profit of an account in all contracts together.

Rules of this file.  The profit is the futures wallet with its positions at the mark, minus what the account has not
earned by trading: its net transfers, and the fees that it has collected.  The wallet has their sum, unless it was
opened below the level PROFIT_TOTALS.  Then they come from the journal, and count exactly up to the wallet's sequence,
so a transfer between the two reads changes no profit.
"""

from collections.abc import Mapping
from contextlib import aclosing
from decimal import Decimal
from typing import Final

from matchengine.gateways.web.server.numbers import EXACT, ZERO, total
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import WalletResponse
from matchengine.venue.client.reader import ExchangeReader

_UNEARNED_EVENTS: Final = (pb.FUTURES_EVENT_TRANSFER, pb.FUTURES_EVENT_FEE)


class FuturesProfits:
    """Marks futures wallets.  It remembers what it has read of the journal, and continues from there."""

    def __init__(self) -> None:
        #: For each cluster and account: the unearned sum, and the place in the reports up to which it goes.
        self._unearned: dict[tuple[str, int], tuple[Decimal, bytes]] = {}

    async def of(self, reader: ExchangeReader, marks: Mapping[str, str]) -> Decimal:
        """The profit of the reader's account in the contracts' asset; GapError if the journal may lack a transfer."""
        key = reader.cluster.id, reader.account
        # Taken before the wallet is read, so that the sum has nothing newer than the wallet.
        unearned, place = self._unearned.get(key, (ZERO, b""))
        wallet = await reader.wallet()
        equity = _equity(wallet, marks)
        if wallet.unearned:
            return EXACT.subtract(equity, Decimal(wallet.unearned))
        async with aclosing(reader.pages(reader.past_reports, events=True, since=0, after=place)) as pages:
            async for page in pages:
                for report in page.reports:
                    if report.sequence > wallet.sequence:
                        return EXACT.subtract(equity, unearned)
                    if report.futures.event in _UNEARNED_EVENTS:
                        unearned = total(unearned, Decimal(report.futures.amount))
                self._unearned[key] = unearned, page.next
        return EXACT.subtract(equity, unearned)


def _equity(wallet: WalletResponse, marks: Mapping[str, str]) -> Decimal:
    """The wallet with its positions at ``marks``.  The exchange's own marks move while the accounts are read."""
    equity = total(Decimal(wallet.wallet), Decimal(wallet.unrealized_profit))
    for position in wallet.positions:
        if position.symbol in marks:
            move = EXACT.subtract(Decimal(marks[position.symbol]), Decimal(position.mark_price))
            equity = total(equity, EXACT.multiply(Decimal(position.quantity), move))
    return equity
