"""The interface between the engine and the order books, which the kernel and the reference book both implement.

Rules of this file.  Given the same calls, both implementations return the same results, byte for byte.  Results depend
neither on the hash seed nor on how a batch is divided into steps.  The exceptions are the order of results that come
"in any order", the boundaries of chunks, the number of steps, ``bytes_to_copy`` and ``unsorted_orders``.  The engine
passes only instruments that exist, and numbers that fit their fields.
"""

from collections.abc import Container, Generator, Iterator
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
    """The outputs of a batch.  Records come in non-empty chunks of at most 1 MiB.

    ``answer`` has all reports about the commands; if it has several chunks, the first is only the header.  ``notices``
    has the same form, and reports time-driven events, such as expiries, that preceded the commands.  It is empty if
    there were none.  MOVEMENT reports are only in ``full_reports``, except for a futures event that answers a command.

    The other fields are empty unless the books were created with ``is_recorded``.  ``full_reports`` begins with the
    full reports of the notices.  ``phases`` has (instrument, phase) for each phase change.  ``sequences`` has
    (instrument, old sequence, new sequence), in the order of the instruments' first reports.
    """

    answer: tuple[bytes, ...]
    notices: tuple[bytes, ...]
    full_reports: tuple[bytes, ...]
    updates: tuple[bytes, ...]
    phases: list[tuple[int, int]]
    sequences: list[tuple[int, int, int]]


class Clearance(msgspec.Struct, frozen=True, gc=False):
    """The terms on which the clearing house lets an order or an amendment into the books.

    The order may trade up to ``worst_price``, and is cancelled with ``reason`` if it would trade further.  If
    ``is_unlimited``, it is exempt from the maximums for quantity, notional, open orders and order rate.  The books skip
    their check of the position limit, because the clearing house has its own.
    """

    worst_price: int
    reason: Reason
    is_unlimited: bool


def in_chunks(records: list[bytes], most_bytes: int) -> tuple[bytes, ...]:
    """Group records of at most ``most_bytes`` each into the chunks of a :class:`BatchOutcome`."""
    count = max(_CHUNK_BYTES // most_bytes, 1)
    return tuple([b"".join(records[start : start + count]) for start in range(0, len(records), count)])


def answer_in_chunks(reports: list[bytes], time: int) -> tuple[bytes, ...]:
    """The answer with these packed reports, chunked for a :class:`BatchOutcome`."""
    header = pack_answer_header(KIND_ORDERS, len(reports), time)
    chunks = in_chunks(reports, REPORT_BYTES)
    if len(chunks) > 1:
        return (header, *chunks)
    return (header + b"".join(chunks),)


class FrozenBooks(Protocol):
    """A point-in-time copy of the books, read as sections of a :mod:`~matchengine.exchange.snapshot` at their level.

    Each section can be read once, on any thread.  Chunks are produced on demand, and can exceed 1 MiB.
    """

    def statistics(self) -> bytes:
        """The records of the ``statistics`` section, without their count."""

    def accounts(self) -> Iterator[bytes]:
        """The sections from ``sequences`` to ``balances``."""

    def orders(self) -> Iterator[bytes]:
        """The sections from ``steps`` to the trailing stops."""

    def recorded(self) -> Iterator[bytes]:
        """The ``recorded`` section."""


class OpenOrders(Protocol):
    """Executes batches and looks up open orders.  Both the books and the clearing house implement this interface."""

    def begin(self, batch: bytes, time: int, index: int) -> None:
        """Start executing ``batch`` (a header and complete command records) at this exchange time and log index."""

    def step(self, work: int) -> bool:
        """Execute the next part of the batch; returns True if the batch is done.

        A step takes about as long as the kernel needs for ``work`` commands and fills.
        """

    def finish(self) -> BatchOutcome:
        """End a completed batch, and return its outputs."""

    def own_reports(self, reports: bytes, start: int, granted: list[AccountRange] | None) -> bytes:
        """Filter the last batch's reports, starting at the byte ``start``, down to those that its sender may see.

        A report about the command's own account is always kept.  Any other report is dropped if the instrument is
        anonymous, or if the report's account is not in ``granted``.  ``granted`` is sorted; None means all accounts.
        """

    def next_end(self) -> int:
        """The time of the next expiry, timer or scheduled event, or 0."""

    def order_id(self, account: int, cl_ord_id: int) -> int:
        """The id of an account's open order, or 0."""

    def order_count(self, account: int) -> int:
        """The number of an account's open orders."""

    def order_page(self, account: int, instrument: int, after: int, most: int) -> list[int]:
        """The ``most`` lowest ids above ``after`` of an account's open orders in an instrument, or with 0 in all."""

    def order(self, order_id: int, time: int) -> OpenOrder | None:
        """An open order, or None."""

    def order_status(self, order_id: int, index: int) -> bytes:
        """The packed full report of the type ORDER_STATUS for an open order; KeyError if there is none."""

    def text(self, account: int, number: int) -> str:
        """The text of a hashed client id, whose number is at least :data:`~.client_ids.FIRST_TEXT`; "" if unknown."""


class Books(OpenOrders, Protocol):
    """The orders, rules and accounts of all instruments, at the feature level ``level``.

    ``seed`` seeds the hash tables.  ``is_recorded`` says whether outcomes include full reports and book updates.

    Between :meth:`begin` and :meth:`finish`, only :meth:`step` may be called.  While a generator is unfinished, no
    method may be called.  If a method that changes the state raises, the books are unusable.  Only a failed allocation
    or an invalid snapshot can cause that.
    """

    def __init__(self, level: int, seed: int, is_recorded: bool) -> None: ...

    # --- batches -----------------------------------------------------------------------------

    def add_texts(self, records: bytes) -> bool:
        """Register text client ids; returns False, and changes nothing, if the records are malformed."""

    def has_anonymous(self) -> bool:
        """Whether any instrument is anonymous."""

    def begin_cleared(self, batch: bytes, time: int, index: int, clearance: Clearance) -> None:
        """Like :meth:`begin`, for one futures command with its ``clearance``.  No time-driven event may be due."""

    def begin_cancel(self, batch: bytes, time: int, index: int, reason: Reason, most: int) -> None:
        """Like :meth:`begin`, for a mass cancel whose reports give ``reason``.  No time-driven event may be due.

        Unless ``most`` is 0, it stops after that many orders.  Each of them then takes its OCO leg with it, uncounted.
        """

    def set_frozen(self, account: int, *, is_frozen: bool) -> None:
        """Set whether an account's orders are rejected with ACCOUNT_FROZEN, unless they have a clearance.

        This does not register the account, and snapshots of the books do not store it.
        """

    def set_outside_orders(self, account: int, count: int) -> None:
        """Set how many orders of a registered account wait in the clearing house; they count towards its MAX_ORDERS.

        Snapshots of the books do not store this count.
        """

    def count_message(self, account: int, time: int) -> int:
        """Count an order against its account's MAX_RATE; returns TOO_FAST if the limit is exhausted, otherwise 0."""

    # --- instruments and levels --------------------------------------------------------------

    def open_book(self, predecessor: int) -> None:
        """Add an empty book that continues the sequence numbers of the instrument ``predecessor``, unless that is 0."""

    def delist(self, instrument: int) -> None:
        """Delist an instrument that has no open orders, so that it accepts no further commands."""

    def replace_instrument(self, instrument: int, units: Ratios, time: int) -> Generator[None, None, bool]:
        """Replace an instrument that has no open orders by a new one with another tick size or lot size.

        Its rules, limits and positions are converted by ``units``, and the old instrument is delisted.  Yields between
        pieces of long work.  Returns False, and changes nothing, if an exact conversion is impossible.  The new book
        has no assets.
        """

    def take_positions(self, instrument: int, most: int) -> list[tuple[int, Position]]:
        """Remove up to ``most`` positions of a delisted instrument, the newest first; returns (account, position)."""

    def set_recent_trades(self, instrument: int, trades: list[RecentTrade]) -> None:
        """Replace the latest trades of an instrument."""

    def raise_level(self, level: int, time: int) -> None:
        """Put a higher feature level in force."""

    def end_day_at(self, instrument: int, time: int, *, is_close: bool) -> None:
        """Make the trading day of an instrument with a calendar end at ``time``, which is now or in the past.

        With ``is_close``, the instrument closes too, unless it is halted.  Snapshots do not store that flag, so a batch
        has to follow at once.  That batch ends the day, or closes the instrument, before any other due event can cause
        a trade.
        """

    def turn_back(self, time: int, by: int) -> Iterator[None]:
        """Exchange time was set back by ``by`` to ``time``: shift timers and auction ends, and reschedule phases.

        Orders keep their expire times.  Yields between pieces of long work.
        """

    # --- balances; the engine has checked every change ---------------------------------------

    def set_assets(self, instrument: int, assets: InstrumentAssets) -> None:
        """Settle the trades of an instrument in these assets, and register the fee account."""

    def assets(self, instrument: int) -> InstrumentAssets | None:
        """An instrument's base and quote assets and fee settings, or None."""

    def balance(self, account: int, asset: int) -> Balance:
        """An account's balance of an asset; zeros if either is unknown."""

    def held_assets(self, account: int) -> list[int]:
        """The assets in which an account has a non-zero balance, free or locked, in any order."""

    def holders(self, asset: int, first: int, most: int) -> list[int]:
        """The ``most`` lowest accounts from ``first`` on with a non-zero balance of an asset, or with 0 of any."""

    def release_balances(self, asset: int) -> None:
        """Give up the memory for an asset's balances, at most once.  They are all empty, and never change again."""

    def all_balances(self) -> Iterator[tuple[int, int, int, int, int]]:
        """Every balance as (account, asset, free, locked, reserved), in any order; empty balances may be included."""

    def post(self, account: int, asset: int, free_change: int, reserved_change: int) -> None:
        """Change a registered account's balance.  The amount reserved for withdrawals is a part of ``locked``."""

    def next_sequence(self, account: int) -> int:
        """Allocate an account's next sequence number for a report that the engine writes; registers a new account."""

    def lend_order_id(self) -> int:
        """Allocate an order id for an order that never enters the books."""

    def lend_trade_id(self) -> int:
        """Allocate a trade id for a trade made outside the books."""

    def account_count(self) -> int:
        """How many accounts count towards MAX_ACCOUNTS."""

    def has_room_for(self, account: int) -> bool:
        """Whether the account is, or can become, one of the first MAX_ACCOUNTS accounts.

        From level 2 on, only those may enter new orders.
        """

    def has_room_for_all(self, accounts: set[int]) -> bool:
        """Whether the new accounts among these could all be registered without exceeding MAX_ACCOUNTS."""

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
        """Remove a busted fill from the account's position, if it has one; see :func:`~.positions.unbooked`."""

    # --- the state as a whole ----------------------------------------------------------------

    def freeze(self, time: int) -> FrozenBooks:
        """Copy the books for a snapshot; other threads can run during the copy."""

    def bytes_to_copy(self) -> int:
        """How much memory :meth:`freeze` needs."""

    def load_accounts(self, reader: ExchangeSnapshotReader) -> Iterator[None]:
        """Load counters, instruments, statistics and the sections of :meth:`FrozenBooks.accounts` into new books.

        Yields between pieces of long work, and raises ValueError for an invalid snapshot.
        """

    def load_orders(self, reader: ExchangeSnapshotReader) -> Iterator[None]:
        """Like :meth:`load_accounts`, for the sections of :meth:`FrozenBooks.orders` and ``recorded``."""

    def check(self) -> None:
        """Raise AssertionError if the data structures disagree, or if ``locked`` is not holds plus ``reserved``."""

    # --- queries -----------------------------------------------------------------------------

    def totals(self) -> tuple[int, int, int]:
        """The number of open orders, the last order id and the last trade id."""

    def reasons(self) -> dict[int, int]:
        """The number of reports with each non-zero reason since these books were created."""

    def levels(self, instrument: int, side: int, after: int, most: int) -> list[Level]:
        """Up to ``most`` price levels of a side, after the existing one at ``after``; 0 starts at the best price."""

    def price_level(self, instrument: int, side: int, price: int) -> tuple[int, int]:
        """The displayed quantity and the number of orders at a price."""

    def order_ids_at(self, instrument: int, side: int, price: int) -> list[int]:
        """The displayed orders at a price, from the front of its queue."""

    def queue(self, instrument: int, side: int, after: int, most: int) -> bytes:
        """Up to ``most`` displayed orders of a side, as ADDED updates, after the one with the id ``after``.

        With 0, they start at the front.
        """

    def auction_result(self, instrument: int) -> AuctionResult:
        """The indicative price, quantity and imbalance if the book were uncrossed now."""

    def has_orders(self, instrument: int) -> bool:
        """Whether any order of an instrument is open."""

    def may_trade_at_opening(self, instrument: int) -> bool:
        """Whether the book is crossed, or has hidden orders or a stop that the last price has reached."""

    def book_sequence(self, instrument: int) -> int:
        """The last sequence number that an instrument has given to a report."""

    def last_price(self, instrument: int) -> int:
        """The price of the last trade, or 0."""

    def recent_trades(self, instrument: int) -> list[RecentTrade]:
        """The latest trades, the oldest first; see :mod:`.recent_trades`."""

    def rule(self, instrument: int, rule: int) -> int:
        """The value of a rule, or 0."""

    def price_steps(self, instrument: int) -> list[tuple[int, int]]:
        """The tick table, as (from price, step)."""

    def day_statistics(self, instrument: int, time: int) -> DaySummary:
        """The open, high, low and volume of the trading day that contains ``time``."""

    def order_ids(self, account: int) -> list[int]:
        """The ids of an account's open orders, in any order."""

    def unsorted_orders(self, account: int) -> int:
        """How many of an account's orders :meth:`order_page` has to sort before it finds a page."""

    def account_sequence(self, account: int) -> int:
        """The sequence number of an account's last report, or 0."""

    def limit(self, account: int, limit: int) -> int:
        """The value of an account-wide limit, or 0.  ORDERS is counted only while MAX_ORDERS is set."""

    def highest_fees(self, account: int, skipped: Container[int]) -> tuple[int, int]:
        """The highest maker rate and taker rate that an account pays in the listed instruments; zeros if there is none.

        Without assets and positions, nobody pays a fee.  The ``skipped`` instruments have no assets, and do not count.
        """

    def has_positions(self, instrument: int) -> bool:
        """Whether any account has a position in an instrument."""

    def position_instruments(self, account: int) -> list[int]:
        """The instruments in which an account has a position, in any order."""

    def position(self, account: int, instrument: int) -> Position | None:
        """What an account has traded in an instrument, with its limits there, or None."""
