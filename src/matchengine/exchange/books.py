"""The contract between the engine and the books, which the kernel and the reference book both fulfil.

Rules of this file.  After equal calls, both have equal results, byte for byte.  Neither depends on the seed, nor on
where a step ends.  The engine asks only about instruments that exist, and with numbers that fit their fields.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, pack_answer_header
from matchengine.exchange.layout import KIND_ORDERS
from matchengine.exchange.types import Reason

if TYPE_CHECKING:
    from matchengine.exchange.grants import AccountRange
    from matchengine.exchange.instruments import Ratios
    from matchengine.exchange.queries import (
        AuctionResult,
        Balance,
        DaySummary,
        InstrumentAssets,
        Level,
        OpenOrder,
        Position,
    )
    from matchengine.exchange.recent_trades import RecentTrade
    from matchengine.exchange.snapshot import ExchangeSnapshotReader

_CHUNK_BYTES: Final = 2**20 - ANSWER_HEADER_BYTES


class BatchOutcome(msgspec.Struct, gc=False):
    """What a batch has caused.  Records come in chunks of at most 1 MiB, none of them empty.

    ``answer`` has all reports about the commands; of several chunks, the first one is only the header.  ``notices``
    has the same form, and is empty unless something has come about by time before the commands.

    The others are empty unless the books record.  ``full_reports`` begins with those of the notices.  ``phases`` has
    (instrument, phase) for each change.  ``sequences`` has (instrument, its sequence before, and now), in the order of
    the instruments' first reports.
    """

    answer: tuple[bytes, ...]
    notices: tuple[bytes, ...]
    full_reports: tuple[bytes, ...]
    updates: tuple[bytes, ...]
    phases: list[tuple[int, int]]
    sequences: list[tuple[int, int, int]]


class Clearance(msgspec.Struct, frozen=True, gc=False):
    """What the clearing house has found about an order or an amendment, whose maximum position it has checked.

    The order trades up to ``worst_price``, and is cancelled with ``reason`` if it would trade further.  If it
    ``is_unlimited``, no maximum of quantity, notional, open orders or rate holds for it.
    """

    worst_price: int
    reason: Reason
    is_unlimited: bool


def in_chunks(records: list[bytes], most_bytes: int) -> tuple[bytes, ...]:
    """Records of at most ``most_bytes`` each, in chunks as a :class:`BatchOutcome` has them."""
    count = max(_CHUNK_BYTES // most_bytes, 1)
    return tuple([b"".join(records[start : start + count]) for start in range(0, len(records), count)])


def answer_in_chunks(reports: list[bytes], time: int) -> tuple[bytes, ...]:
    """The answer with these packed reports, as a :class:`BatchOutcome` has it."""
    header = pack_answer_header(KIND_ORDERS, len(reports), time)
    chunks = in_chunks(reports, REPORT_BYTES)
    if len(chunks) > 1:
        return (header, *chunks)
    return (header + b"".join(chunks),)


class FrozenBooks(Protocol):
    """The books at one moment, as the parts of :mod:`~matchengine.exchange.snapshot` that their level has.

    Any thread may read them, each once.  A chunk has at most 1 MiB, and is made on demand.
    """

    def statistics(self) -> bytes:
        """The records of that part, without their count."""

    def accounts(self) -> Iterator[bytes]:
        """From ``sequences`` to ``balances``."""

    def orders(self) -> Iterator[bytes]:
        """From ``steps`` to the trailing stops."""

    def recorded(self) -> Iterator[bytes]:
        """That part."""


class OpenOrders(Protocol):
    """Executes batches, and knows the open orders: the books, or the clearing house in front of them."""

    def begin(self, batch: bytes, time: int, index: int) -> None:
        """Begin with a header and whole command records, at the exchange time and the index of a log entry."""

    def step(self, work: int) -> bool:
        """Go on for as long as the kernel needs for ``work`` commands and fills; whether the batch is done."""

    def finish(self) -> BatchOutcome:
        """End a batch that is done."""

    def own_reports(self, reports: bytes, start: int, granted: list[AccountRange] | None) -> bytes:
        """Those of the last batch's reports, from the byte ``start`` on, that its sender may see.

        A report about another account than its command names is left out in an anonymous instrument, and if the
        account is not in ``granted``, which is sorted; None stands for all accounts.
        """

    def next_end(self) -> int:
        """When the next order ends, or something else comes about by time, or 0."""

    def order_id(self, account: int, cl_ord_id: int) -> int:
        """The id of an account's open order, or 0."""

    def order_count(self, account: int) -> int:
        """The number of an account's open orders."""

    def order_ids(self, account: int) -> list[int]:
        """Those of all its open orders, in any order."""

    def order(self, order_id: int, time: int) -> OpenOrder | None:
        """An open order, or None."""

    def order_status(self, order_id: int, index: int) -> bytes:
        """The packed full report of the type ORDER_STATUS for an open order; KeyError if there is none."""

    def text(self, account: int, number: int) -> str:
        """The text of a client id from :data:`~.client_ids.FIRST_TEXT` on, or "" if it is not known."""


class Books(OpenOrders, Protocol):
    """The orders, rules and accounts of all instruments, at the feature level ``level``.

    ``seed`` is for hash tables.  ``is_recorded`` says whether outcomes have full reports and book updates.

    Between :meth:`begin` and :meth:`finish`, and while a generator is unfinished, nothing else may be called.  After
    an exception out of a change, which only a failed allocation can cause, the books are of no use.
    """

    def __init__(self, level: int, seed: int, is_recorded: bool) -> None: ...

    # --- batches -----------------------------------------------------------------------------

    def add_texts(self, records: bytes) -> bool:
        """Learn the texts of client ids; False, and no change, if the records are malformed."""

    def has_anonymous(self) -> bool:
        """Whether any instrument is anonymous."""

    def begin_cleared(self, batch: bytes, time: int, index: int, clearance: Clearance) -> None:
        """As :meth:`begin`, for one command in a contract, while nothing is due."""

    def set_outside_orders(self, account: int, count: int) -> None:
        """This many orders of a listed account wait elsewhere, and count for its MAX_ORDERS.  Snapshots omit this."""

    def count_message(self, account: int, time: int) -> int:
        """Count an order for its account's MAX_RATE; returns TOO_FAST if that is used up, and otherwise 0."""

    # --- instruments and levels --------------------------------------------------------------

    def open_book(self, predecessor: int) -> None:
        """Add an empty book, whose sequence goes on from that of the instrument ``predecessor``, unless that is 0."""

    def delist(self, instrument: int) -> None:
        """Accept nothing more for an instrument without open orders."""

    def replace_instrument(self, instrument: int, units: Ratios, time: int) -> Generator[None, None, bool]:
        """Add a book that takes over all numbers of one without orders in its own units, and delist that one.

        It yields after each piece of long work, and returns False, without a change, if that is not possible exactly.
        The new book has no assets.
        """

    def set_recent_trades(self, instrument: int, trades: list[RecentTrade]) -> None:
        """Replace the latest trades of an instrument."""

    def raise_level(self, level: int, time: int) -> None:
        """Put a higher feature level in force."""

    def end_day_at(self, instrument: int, time: int, *, is_close: bool) -> None:
        """Make the end of the day due for an instrument with a calendar, since a time that has come.

        A batch has to follow at once, because no snapshot holds this.  It ends the day, or closes the instrument,
        before anything else that is due can trade.
        """

    def turn_back(self, time: int, by: int) -> Iterator[None]:
        """Exchange time has fallen by ``by`` to ``time``: move timers and the ends of auctions, and plan anew.

        Endings of orders stay.  It yields after each piece of long work.
        """

    # --- balances; the engine has checked every change ---------------------------------------

    def set_assets(self, instrument: int, assets: InstrumentAssets) -> None:
        """Settle the trades of an instrument in these assets, and list the fee account."""

    def assets(self, instrument: int) -> InstrumentAssets | None:
        """Those of an instrument, or None."""

    def balance(self, account: int, asset: int) -> Balance:
        """What an account has of an asset; zeros if either is not known."""

    def held_assets(self, account: int) -> list[int]:
        """The assets of which an account has anything, free or locked, in any order."""

    def all_balances(self) -> Iterator[tuple[int, int, int, int, int]]:
        """(account, asset, free, locked, reserved), in any order; rows of zeros may be among them."""

    def post(self, account: int, asset: int, free_change: int, reserved_change: int) -> None:
        """Change the balance of a listed account; what is reserved for withdrawals is a part of what is locked."""

    def next_sequence(self, account: int) -> int:
        """List an account, and count a report to it that the engine writes; the number of that report."""

    def lend_order_id(self) -> int:
        """Count an order that never enters the books, and return its id."""

    def lend_trade_id(self) -> int:
        """Count a trade outside the books, and return its id."""

    def account_count(self) -> int:
        """How many accounts count towards MAX_ACCOUNTS."""

    def has_room_for(self, account: int) -> bool:
        """Whether an order of the account would not be rejected with TOO_MANY_ACCOUNTS."""

    def has_room_for_all(self, accounts: set[int]) -> bool:
        """Whether the new ones among these accounts fit into the exchange together."""

    def unbook(
        self,
        account: int,
        instrument: int,
        side: int,
        lots: int,
        notional: int,
        exact_fee: int,
        quote_fee: int,
        base_fee: int,
    ) -> None:
        """Take a busted fill out of a position, if that exists; see :func:`~.positions.unbooked`."""

    # --- the state as a whole ----------------------------------------------------------------

    def freeze(self, time: int) -> FrozenBooks:
        """A copy; other threads run while it is made."""

    def bytes_to_copy(self) -> int:
        """How much memory :meth:`freeze` needs."""

    def load_accounts(self, reader: ExchangeSnapshotReader) -> Iterator[None]:
        """Take in counters, instruments, statistics and what :meth:`FrozenBooks.accounts` has; for new books only.

        It yields after each piece of long work, and raises ValueError for what cannot be.
        """

    def load_orders(self, reader: ExchangeSnapshotReader) -> Iterator[None]:
        """The same for the rest of the snapshot, which comes behind the grants."""

    def check(self) -> None:
        """Raise AssertionError if the data structures contradict each other, or locked is not holds and reserved."""

    # --- queries -----------------------------------------------------------------------------

    def totals(self) -> tuple[int, int, int]:
        """The number of open orders, the last order id and the last trade id."""

    def reasons(self) -> dict[int, int]:
        """How many reports have had each reason but 0, since these books were made."""

    def levels(self, instrument: int, side: int, after: int, most: int) -> list[Level]:
        """The next price levels of a side behind that of the price ``after``; with 0, from the best one on."""

    def price_level(self, instrument: int, side: int, price: int) -> tuple[int, int]:
        """The displayed quantity and the number of orders at a price."""

    def order_ids_at(self, instrument: int, side: int, price: int) -> list[int]:
        """The displayed orders at a price, from the front of its queue."""

    def queue(self, instrument: int, side: int, after: int, most: int) -> bytes:
        """The next orders of a side behind that with the id ``after``, or from the first one on, as updates ADDED."""

    def auction_result(self, instrument: int) -> AuctionResult:
        """What an auction would do now."""

    def has_orders(self, instrument: int) -> bool:
        """Whether any order of an instrument is open."""

    def may_trade_at_opening(self, instrument: int) -> bool:
        """Whether the book is crossed, or has hidden orders or a stop that the last price has reached."""

    def book_sequence(self, instrument: int) -> int:
        """The number of the last report about an instrument."""

    def last_price(self, instrument: int) -> int:
        """The price of the last trade, or 0."""

    def recent_trades(self, instrument: int) -> list[RecentTrade]:
        """The latest trades, the oldest first; see :mod:`.recent_trades`."""

    def rule(self, instrument: int, rule: int) -> int:
        """The value of a rule, or 0."""

    def price_steps(self, instrument: int) -> list[tuple[int, int]]:
        """The tick table, as (from price, step)."""

    def day_statistics(self, instrument: int, time: int) -> DaySummary:
        """What has traded on the day of ``time``."""

    def account_sequence(self, account: int) -> int:
        """The number of an account's last report, or 0."""

    def limit(self, account: int, limit: int) -> int:
        """The value of a limit that an account has in all instruments, or 0; ORDERS is 0 without MAX_ORDERS."""

    def position_instruments(self, account: int) -> list[int]:
        """The instruments in which an account has a position, in any order."""

    def position(self, account: int, instrument: int) -> Position | None:
        """What an account has traded in an instrument, with its limits there, or None."""
