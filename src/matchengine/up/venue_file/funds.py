"""What a venue file has deposited in an account.

Rules of this file.  Each asset of each account has a source of its own, which depends on nothing else.  The cluster
executes each number of a source once for ever (``docs/reference/money.md``), so runs that know of the same deposits
send the same next number, and only one of them moves money.  A deposit is planned only if all before it are known.

Money for a futures wallet is deposited from a source of its own, and then transferred.  A transfer has no number, so
the run whose deposit was executed makes it.  If that run is interrupted, the journal shows only the deposit.
"""

import hashlib
from contextlib import aclosing, suppress
from decimal import Context, Decimal
from typing import Final

from matchengine.errors import GapError
from matchengine.exchange.money_codec import MAX_NAME_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

#: An amount has up to 38 digits, and by default 28 are kept.
_EXACT: Final = Context(prec=40)


def source_of(account: int, asset: str, *, is_futures: bool = False) -> str:
    """The source, such as ``v7:USDT`` or ``f7:USDT``.  It must never change: clusters know by it what is funded."""
    name = f"{'f' if is_futures else 'v'}{account}:{asset}"
    return name if len(name) <= MAX_NAME_BYTES else f"v:{hashlib.sha256(name.encode()).hexdigest()}"[:MAX_NAME_BYTES]


async def deposited(reader: ExchangeReader, asset: str, source: str, next_number: int) -> str | None:
    """The sum of the source's deposits before its next number; None if the journal lacks one of them."""
    total = Decimal(0)
    found = 1
    if next_number == 1:
        return "0"
    with suppress(GapError):
        async with aclosing(reader.pages(reader.past_movements, asset=asset)) as pages:
            async for page in pages:
                for row in page.movements:
                    if (row.source, row.number) == (source, found):
                        total, found = _EXACT.add(total, Decimal(row.amount)), found + 1
                        if found == next_number:
                            return _text(total)
                # The first deposit comes before the account's trades, of which there may be millions to read in vain.
                if page.complete_since and found == 1:
                    break
    return None


async def untransferred(reader: ExchangeReader, asset: str, source: str, number: int) -> str:
    """The amount of the source's deposit with this number, unless a transfer to the futures wallet followed it."""
    amount = Decimal(0)
    async with aclosing(reader.pages(reader.past_movements, asset=asset)) as pages:
        async for page in pages:
            for row in page.movements:
                is_transfer = row.kind == pb.CHANGE_KIND_FUTURES_TRANSFER
                if (row.source, row.number) == (source, number):
                    amount = Decimal(row.amount)
                elif is_transfer and amount and Decimal(row.amount) == amount.copy_negate():
                    return "0"
    return _text(amount)


def difference(wanted: str, paid: str) -> str:
    """One amount less another."""
    return _text(_EXACT.subtract(Decimal(wanted), Decimal(paid)))


def _text(amount: Decimal) -> str:
    return format(_EXACT.normalize(amount), "f")
