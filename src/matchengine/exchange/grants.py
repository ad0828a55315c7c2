"""Which accounts a trader may act for.

Rules of this file.  The grants are replicated, so every node refuses the same commands, starting at the log entry of a
revocation.  A trader is identified by its session's client name; with certificates, that name begins with the identity
that opened the session (``docs/guides/security.md``).  Clients that are not traders may act for every account.  From
level 7 on, a gateway can name the trader for whom it sends a command.  Both must then have access to the account, so
naming a trader never widens access.
"""

import re
from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, compress, islice, repeat
from operator import itemgetter
from struct import Struct, unpack
from typing import Final

from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    are_commands,
    batch_header,
    command_accounts,
    mark_not_granted,
    pack_batch_header,
    record_accounts,
)
from matchengine.exchange.layout import (
    KIND_GRANTS,
    KIND_ORDERS,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
    KIND_TRADERS,
    VERSION,
)
from matchengine.exchange.levels import EVERY_ROUTE_LEVEL, UNLIMITED_REVOCATIONS
from matchengine.exchange.types import CommandType, Reason

#: A range of accounts, given by its first and its last account.
type AccountRange = tuple[int, int]

#: The prefix of a trader's client name; the trader's name follows, up to a slash.
TRADER: Final = "trader "
MAX_TRADER_BYTES: Final = 32
LAST_ACCOUNT: Final = 2**32 - 1
#: Maximum number of ranges over all traders, so that one message can list them.  A revocation can split a range, and an
#: operator must always be able to revoke an account.  So revocations may exceed this limit: up to MAX_SPLIT_RANGES
#: below level 3, and without bound from level 3 on.
MAX_RANGES: Final = 16_384
MAX_SPLIT_RANGES: Final = 2 * MAX_RANGES

#: The start of a KIND_GRANTS body: 1 to grant or 0 to revoke, and the length of the trader's name, which follows.
_HEAD: Final = Struct("<BB")
#: A trader's share of a batch: the number of its command records, and the length of its name, which follows.
_SHARE: Final = Struct("<HB")
#: A regular expression for one share.  Group 1 is the number of records, and group 2 the name with its length byte.  It
#: is compiled on first use, because that takes milliseconds.
_ANY_SHARE: Final = b"(?s)(..)(%b)" % b"|".join(b"\\x%02x.{%d}" % (length, length) for length in range(256))
#: The cache of granted (trader, account) pairs is cleared once it has grown beyond this size.
_MAX_REMEMBERED: Final = 65_536
#: The first bytes of a KIND_TRADERS batch, which a gateway sends for traders: version, kind and the reserved bytes.
_FOR_TRADERS: Final = bytes((VERSION, KIND_TRADERS, 0, 0))
_RANGE: Final = Struct("<II")
_COUNT: Final = Struct("<I")


def pack_grants(trader: str, ranges: Iterable[AccountRange], *, is_grant: bool) -> bytes:
    """The batch that grants accounts to a trader, or revokes them."""
    name, records = trader.encode(), [_RANGE.pack(*each) for each in ranges]
    return pack_batch_header(KIND_GRANTS, len(records)) + _HEAD.pack(is_grant, len(name)) + name + b"".join(records)


def unpack_grants(batch: bytes, count: int) -> tuple[str, list[AccountRange], bool] | None:
    """The inverse of :func:`pack_grants` for a batch with ``count`` ranges; None if it is malformed."""
    names = BATCH_HEADER_BYTES + _HEAD.size
    if len(batch) < names:
        return None
    is_grant, length = _HEAD.unpack_from(batch, BATCH_HEADER_BYTES)
    name, records = batch[names : names + length], batch[names + length :]
    if is_grant > 1 or not _is_name(name) or len(records) != count * _RANGE.size:
        return None
    named = list(_RANGE.iter_unpack(records))
    return None if any(first > last for first, last in named) else (name.decode(), named, bool(is_grant))


def pack_traders(shares: Sequence[tuple[str, int]], orders: bytes) -> bytes:
    """Wrap ``orders`` in a batch that attributes them to traders.

    Each share is a trader, or ``""`` for none, and the number of consecutive records that belong to it.
    """
    parts = [pack_batch_header(KIND_TRADERS, len(shares))]
    for trader, count in shares:
        # An overlong name is truncated to one byte over the limit, so that it matches no grant.  Raising an error
        # instead would also fail the other traders' commands.
        name = trader.encode()[: MAX_TRADER_BYTES + 1]
        parts += _SHARE.pack(count, len(name)), name
    return b"".join((*parts, orders))


def unpack_traders(batch: bytes) -> tuple[list[tuple[str, int]], bytes]:
    """The inverse of :func:`pack_traders`; ValueError if the batch is malformed."""
    traders, counts, orders = _trader_columns(batch)
    return list(zip(traders, counts, strict=True)), orders


def _trader_columns(batch: bytes) -> tuple[list[str], Sequence[int], bytes]:
    """The traders, their record counts and the inner batch, parsed without a Python loop over the traders."""
    count = batch_header(batch).count
    shares = list(islice(re.compile(_ANY_SHARE).finditer(batch, BATCH_HEADER_BYTES), count))
    end = shares[-1].end() if shares else BATCH_HEADER_BYTES
    # ``finditer`` silently skips a truncated share, so check that the matches are contiguous.
    if len(shares) < count or BATCH_HEADER_BYTES + sum(map(len, map(itemgetter(0), shares))) != end:
        raise ValueError("the traders are cut off")
    counts = unpack(f"<{count}H", b"".join(map(itemgetter(1), shares)))
    names = map(itemgetter(slice(1, None)), map(itemgetter(2), shares))
    header = batch_header(batch[end:])
    has_orders = header.version == VERSION and header.kind in (KIND_ORDERS, KIND_TEXT_ORDERS, KIND_SESSION_ORDERS)
    if not has_orders or header.count != sum(counts):
        raise ValueError("the traders are not followed by as many orders as they have")
    return list(map(bytes.decode, names, repeat("latin-1"))), counts, batch[end:]


def first_account(batch: bytes) -> int | None:
    """The account of the first command in a batch of orders, with or without traders; None if it has no command."""
    try:
        orders = unpack_traders(batch)[1] if batch.startswith(_FOR_TRADERS) else batch
        end = min(len(orders), BATCH_HEADER_BYTES + batch_header(orders).count * COMMAND_BYTES)
    except ValueError:
        return None
    for at in range(BATCH_HEADER_BYTES, end - COMMAND_BYTES + 1, COMMAND_BYTES):
        if orders[at] != CommandType.TERMS:
            return command_accounts(orders[at : at + COMMAND_BYTES]).pop()
    return None


class Grants:
    """The accounts granted to each trader, as sorted ranges that neither overlap nor touch."""

    def __init__(self) -> None:
        self._ranges: dict[str, list[AccountRange]] = {}
        #: The number of ranges over all traders.
        self._size = 0
        #: A token that is replaced whenever the grants change, so that open streams know to re-check their access.
        self.edition = object()
        #: Cache of the (trader, account) pairs confirmed since the last change; "" means no trader.
        self._confirmed: set[tuple[str, int]] = set()

    def all(self) -> dict[str, list[AccountRange]]:
        """The ranges of all traders that have any, by name."""
        return dict(sorted(self._ranges.items()))

    def of(self, trader: str) -> list[AccountRange]:
        """The ranges of one trader."""
        return self._ranges.get(trader, [])

    def allow(self, client: str, account: int) -> bool:
        """Whether the client may act for the account."""
        return not client.startswith(TRADER) or self.covers(_trader(client), account, account)

    def allow_all(self, client: str, accounts: set[int]) -> bool:
        """Whether the client may act for all of these accounts.  The set must not be empty."""
        if not client.startswith(TRADER) or self.covers(_trader(client), min(accounts), max(accounts)):
            return True
        return all(self.allow(client, account) for account in accounts)

    def covers(self, trader: str, first: int, last: int) -> bool:
        """Whether the trader may act for all accounts from ``first`` to ``last``."""
        ranges = self._ranges.get(trader, [])
        at = bisect_right(ranges, (first, LAST_ACCOUNT))
        return at > 0 and last <= ranges[at - 1][1]

    def execute(self, batch: bytes, count: int, level: int, *, is_restored: bool = False) -> Reason:
        """Grant or revoke ``count`` ranges; returns NONE, or the reason for a refusal, which changes nothing."""
        found = unpack_grants(batch, count)
        if found is None:
            return Reason.MALFORMED_BATCH
        trader, named, is_grant = found
        before = self._ranges.get(trader, [])
        # To revoke, add the named ranges to the accounts that the trader does not have, and invert the result.
        after = _joined(before + named) if is_grant else _others(_joined(_others(before) + named))
        size = self._size + len(after) - len(before)
        most = MAX_RANGES if is_grant and not is_restored else MAX_SPLIT_RANGES
        is_limited = level < UNLIMITED_REVOCATIONS or (is_grant and not is_restored)
        # A change that does not increase the number of ranges is accepted even above the limit.
        if is_limited and size > max(self._size, most):
            return Reason.TOO_MANY_GRANTS
        self._ranges[trader], self._size, self.edition = after, size, object()
        self._confirmed.clear()
        if not after:
            # Equal grants must have equal bytes in snapshots, so a trader without accounts is removed entirely.
            del self._ranges[trader]
        return Reason.NONE

    # --- commands --------------------------------------------------------------------------

    def screened(self, batch: bytes, client: str, level: int) -> bytes:
        """The batch to execute for ``client``, with grants enforced and a gateway's list of traders stripped off.

        Commands for accounts that are not granted are marked for rejection with ACCOUNT_NOT_GRANTED.  A batch that the
        client may not send at all becomes b"", which the engine rejects as malformed.
        """
        if level >= EVERY_ROUTE_LEVEL and batch.startswith(_FOR_TRADERS):
            batch = self._screened_for_traders(batch)
        if not client.startswith(TRADER) or len(batch) < BATCH_HEADER_BYTES or batch[0] != VERSION:
            return batch
        header = batch_header(batch)
        # All other kinds are for operators and gateways.
        if header.kind not in (KIND_ORDERS, KIND_TEXT_ORDERS):
            return b""
        return self._screened_records(batch, _trader(client), 0, header.count)

    def _screened_for_traders(self, batch: bytes) -> bytes:
        try:
            traders, counts, orders = _trader_columns(batch)
        except ValueError:
            return b""
        if not any(traders) or self._are_all_granted(traders, counts, orders):
            return orders
        first = 0
        for trader, count in zip(traders, counts, strict=True):
            if trader:
                orders = self._screened_records(orders, trader, first, count)
            first += count
        return orders

    def _are_all_granted(self, traders: Sequence[str], counts: Sequence[int], orders: bytes) -> bool:
        """Whether each command's account is granted to its trader.  Only uncached pairs are checked one by one."""
        whole_records = min(sum(counts), (len(orders) - BATCH_HEADER_BYTES) // COMMAND_BYTES)
        records = orders[BATCH_HEADER_BYTES : BATCH_HEADER_BYTES + whole_records * COMMAND_BYTES]
        trader_of_each = chain.from_iterable(map(repeat, traders, counts, strict=True))
        pairs = compress(zip(trader_of_each, record_accounts(records), strict=False), are_commands(records))
        new_pairs = set(pairs) - self._confirmed
        if any(trader and not self.covers(trader, account, account) for trader, account in new_pairs):
            return False
        if len(self._confirmed) > _MAX_REMEMBERED:
            self._confirmed.clear()
        self._confirmed |= new_pairs
        return True

    def _screened_records(self, batch: bytes, trader: str, first: int, count: int) -> bytes:
        start = BATCH_HEADER_BYTES + first * COMMAND_BYTES
        end = start + count * COMMAND_BYTES
        # The batch is truncated, and the engine will reject it as malformed.
        if len(batch) < end:
            return batch
        accounts = command_accounts(batch[start:end])
        # One search is enough if all accounts are in one range.
        if not accounts or self.covers(trader, min(accounts), max(accounts)):
            return batch
        refused = {account for account in accounts if not self.covers(trader, account, account)}
        if not refused:
            return batch
        marked = bytearray(batch)
        mark_not_granted(marked, start, count, refused)
        return bytes(marked)

    def visible_to(self, batch: bytes, client: str, level: int) -> list[AccountRange] | None:
        """The accounts whose reports the sender may see, besides each command's own account; None for all."""
        if level < EVERY_ROUTE_LEVEL:
            return None
        # A gateway passes the answer on to its clients, so its own wider access does not count.
        if batch.startswith(_FOR_TRADERS):
            return []
        return self._ranges.get(_trader(client), []) if client.startswith(TRADER) else None

    # --- snapshots -------------------------------------------------------------------------

    def pack(self) -> bytes:
        """All grants, in snapshot format."""
        parts = [_COUNT.pack(len(self._ranges))]
        for trader, ranges in sorted(self._ranges.items()):
            name = trader.encode()
            parts += (
                _HEAD.pack(1, len(name)),
                name,
                _COUNT.pack(len(ranges)),
                *(_RANGE.pack(*each) for each in ranges),
            )
        return b"".join(parts)


def read_grants(take: Callable[[int], bytes], level: int) -> Grants:
    """Read the output of :meth:`Grants.pack`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
    grants = Grants()
    (traders,) = _COUNT.unpack(take(_COUNT.size))
    for _ in range(traders):
        head = take(_HEAD.size)
        name = take(head[1])
        (count,) = _COUNT.unpack(take(_COUNT.size))
        if not count or (count > MAX_SPLIT_RANGES and level < UNLIMITED_REVOCATIONS):
            raise ValueError(f"snapshot: a trader has {count} ranges of accounts; 1 to {MAX_SPLIT_RANGES} are possible")
        batch = pack_batch_header(KIND_GRANTS, count) + head + name + take(count * _RANGE.size)
        if reason := grants.execute(batch, count, level, is_restored=True):
            raise ValueError(f"snapshot: the grants of a trader are not valid: {reason.name}")
    return grants


def is_within(ranges: list[AccountRange] | None, account: int) -> bool:
    """Whether an account lies in one of the sorted ranges; None means all accounts."""
    if ranges is None:
        return True
    at = bisect_right(ranges, (account, LAST_ACCOUNT))
    return at > 0 and account <= ranges[at - 1][1]


def _trader(client: str) -> str:
    return client[len(TRADER) :].partition("/")[0]


def _is_name(name: bytes) -> bool:
    return 1 <= len(name) <= MAX_TRADER_BYTES and name.isascii() and name.decode().isprintable()


def _joined(ranges: Iterable[AccountRange]) -> list[AccountRange]:
    """Sort the ranges, and merge those that overlap or touch."""
    joined: list[AccountRange] = []
    for first, last in sorted(ranges):
        if joined and first <= joined[-1][1] + 1:
            joined[-1] = (joined[-1][0], max(last, joined[-1][1]))
        else:
            joined.append((first, last))
    return joined


def _others(ranges: list[AccountRange]) -> list[AccountRange]:
    """The complement of ``ranges``, which must be sorted and merged."""
    lasts, firsts = [-1, *(last for _, last in ranges)], [*(first for first, _ in ranges), LAST_ACCOUNT + 1]
    return [(last + 1, first - 1) for last, first in zip(lasts, firsts, strict=True) if last + 1 < first]


def account_range(text: str) -> AccountRange | None:
    """Parse ``7`` or ``100-199`` into the first and the last account; None for any other text."""
    parts = text.split("-")
    is_valid = all(part.isascii() and part.isdigit() and len(part) <= 10 and int(part) < 2**32 for part in parts)
    return (int(parts[0]), int(parts[-1])) if is_valid and len(parts) <= 2 else None
