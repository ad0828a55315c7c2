"""Frozen accounts, which can neither withdraw money, nor transfer it to another account, nor trade it away.

Rules of this file.  A withdrawal that was reserved before the freeze can still be posted, because that only records a
payment that the bank has made.  A freeze does not stop transfers to or from the account's own futures wallet.  From the
level FROZEN_SPOT_ORDERS on, a frozen account has no spot orders.  The limit BLOCKED is independent of a freeze.
"""

from array import array
from collections.abc import Callable, Collection, Generator
from itertools import pairwise
from struct import Struct
from typing import Final

from matchengine.exchange.books import Books
from matchengine.exchange.codec import CommandRecord, pack_batch
from matchengine.exchange.money_codec import MoneyOutcome
from matchengine.exchange.types import CommandType, Reason

#: The maximum number of frozen accounts.  This many fit into one chunk of a snapshot, and into one response.
MAX_FREEZES: Final = 65_536

_COUNT: Final = Struct("<I")
_ORDERS_PER_STEP: Final = 1024


class Freezes:
    """The set of frozen ``accounts``.  An account can be frozen before it has any money."""

    def __init__(self) -> None:
        self.accounts: set[int] = set()

    def execute(self, account: int, *, is_frozen: bool) -> MoneyOutcome:
        """Freeze or unfreeze an account; repeating either changes nothing."""
        if not is_frozen:
            self.accounts.discard(account)
        elif account not in self.accounts and len(self.accounts) == MAX_FREEZES:
            return MoneyOutcome(Reason.TOO_MANY_FREEZES, account=account)
        else:
            self.accounts.add(account)
        return MoneyOutcome(Reason.NONE, account=account)

    def pack(self) -> bytes:
        """The accounts, in snapshot format."""
        return _COUNT.pack(len(self.accounts)) + array("I", sorted(self.accounts)).tobytes()

    def load(self, take: Callable[[int], bytes]) -> None:
        """Load the output of :meth:`pack`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        (count,) = _COUNT.unpack(take(_COUNT.size))
        if count > MAX_FREEZES:
            raise ValueError(f"snapshot: {count} frozen accounts are more than {MAX_FREEZES}")
        accounts = array("I", take(count * _COUNT.size))
        if any(first >= second for first, second in pairwise(accounts)):
            raise ValueError("snapshot: the frozen accounts are not in rising order")
        self.accounts.update(accounts)


def spot_cancels(account: int, books: Books, contracts: Collection[int]) -> Generator[None, None, list[bytes]]:
    """A batch with a mass cancel for each spot instrument in which an account has orders.

    With single cancels, one of its floating pegs could move and trade before its turn.
    """
    instruments = set()
    for place, order_id in enumerate(books.order_ids(account), 1):
        order = books.order(order_id, 0)
        if order and order.instrument not in contracts:
            instruments.add(order.instrument)
        if not place % _ORDERS_PER_STEP:
            yield
    cancels = [CommandRecord(CommandType.CANCEL_ALL, instrument=each, account=account) for each in sorted(instruments)]
    return [pack_batch(each.pack()) for each in cancels]
