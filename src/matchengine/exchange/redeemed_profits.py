"""What accounts have gained or lost by trading assets that are redeemed.

A position in each such market would stay for ever.  So a redemption folds the positions into sums, of which an account
has one for each pair of a quote asset and a currency.

Rules of this file.  A position counts, and not a balance.  Who has sold deposited units has a negative position, and is
charged their price: the account would have been paid that much without the sale.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import batched
from struct import Struct
from typing import Final

from matchengine.exchange.assets import AssetTable
from matchengine.exchange.queries import InstrumentAssets, Position, RedeemedProfit
from matchengine.exchange.types import WHOLE_RATE

_COUNT: Final = Struct("<I")
#: quote asset, currency, accounts
_PAIR: Final = Struct("<III")
#: account, bytes of the cash, bytes of the worth.  A price times a position can exceed 128 bits.
_SUM: Final = Struct("<IBB")
_SUMS_PER_CHUNK: Final = 4096

#: The cash and the worth, by account.
type _Sums = dict[int, tuple[int, int]]


class RedeemedProfits:
    """The sums of all accounts."""

    def __init__(self) -> None:
        #: By quote asset and currency.
        self._sums: dict[tuple[int, int], _Sums] = {}

    def of(self, account: int) -> list[RedeemedProfit]:
        """The sums of an account."""
        return [RedeemedProfit(*pair, *sums[account]) for pair, sums in self._sums.items() if account in sums]

    def add(
        self,
        positions: Iterable[tuple[int, Position]],
        named: InstrumentAssets,
        currency: int,
        worth_of: Callable[[int], int],
    ) -> None:
        """Add accounts' positions in one market.  ``worth_of(units)`` values its base asset in ``currency``."""
        for account, position in positions:
            if not (position.bought or position.sold):
                continue
            sums = self._sums.setdefault((named.quote, currency), {})
            cash, worth = sums.get(account, (0, 0))
            units = (position.bought - position.sold) * named.base_per_lot - position.base_fees
            sums[account] = cash + _cash_of(position, named), worth + worth_of(units)

    def freeze(self) -> Iterator[bytes]:
        """Copy the sums, and return them in snapshot format, in chunks that any thread may read."""
        return _chunks({pair: sums.copy() for pair, sums in self._sums.items()})

    def load(self, assets: AssetTable, take: Callable[[int], bytes]) -> None:
        """Load the output of :meth:`freeze`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        for _ in range(_COUNT.unpack(take(_COUNT.size))[0]):
            quote, currency, count = _PAIR.unpack(take(_PAIR.size))
            are_assets = assets.get(quote) and assets.get(currency)
            if not are_assets or (quote, currency) in self._sums:
                raise ValueError(f"snapshot: the profits in assets {quote} and {currency} are repeated or not valid")
            sums = self._sums[quote, currency] = {}
            for _ in range(count):
                account, cash_bytes, worth_bytes = _SUM.unpack(take(_SUM.size))
                if account in sums:
                    raise ValueError(f"snapshot: account {account} has two profits in assets {quote} and {currency}")
                sums[account] = _unpack(take(cash_bytes)), _unpack(take(worth_bytes))


def _cash_of(position: Position, named: InstrumentAssets) -> int:
    """Sales less purchases and fees, in the smallest unit of the quote asset."""
    traded = (position.sold_amount - position.bought_amount) * named.quote_per_amount
    # These are from the time before the instrument had assets.
    recorded_fees = position.exact_fees * named.quote_per_amount // WHOLE_RATE
    return traded - position.quote_fees - recorded_fees


def _chunks(by_pair: dict[tuple[int, int], _Sums]) -> Iterator[bytes]:
    yield _COUNT.pack(len(by_pair))
    for pair, sums in by_pair.items():
        yield _PAIR.pack(*pair, len(sums))
        for chunk in batched(sums.items(), _SUMS_PER_CHUNK, strict=False):
            yield b"".join(_record(account, _pack(cash), _pack(worth)) for account, (cash, worth) in chunk)


def _record(account: int, cash: bytes, worth: bytes) -> bytes:
    return _SUM.pack(account, len(cash), len(worth)) + cash + worth


def _pack(amount: int) -> bytes:
    return amount.to_bytes(amount.bit_length() // 8 + 1, "little", signed=True)


def _unpack(packed: bytes) -> int:
    return int.from_bytes(packed, "little", signed=True)
