"""Frozen accounts, which can neither withdraw money nor transfer it to another account.

Rules of this file.  A withdrawal that was reserved before the freeze can still be posted, because that only records a
payment that the bank has made.  A freeze does not stop transfers to or from the account's own futures wallet.  Nor does
it stop trading; the account limit BLOCKED does that.
"""

from array import array
from collections.abc import Callable
from itertools import pairwise
from struct import Struct
from typing import Final

from matchengine.exchange.money_codec import MoneyOutcome
from matchengine.exchange.types import Reason

#: The maximum number of frozen accounts.  This many fit into one chunk of a snapshot, and into one response.
MAX_FREEZES: Final = 65_536

_COUNT: Final = Struct("<I")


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
