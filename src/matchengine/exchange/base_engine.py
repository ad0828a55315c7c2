"""What all engines have in common: a packed batch in, a packed answer out."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Generator, Iterator, Sequence
from typing import Final

from matchengine.exchange.client_ids import ClientIds
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    ReportRecord,
    batch_header,
    command_types,
    pack_answer_header,
    pack_batch,
    pack_listed,
)
from matchengine.exchange.gateway_sessions import GatewaySessions, split_session_orders
from matchengine.exchange.grants import Grants
from matchengine.exchange.instruments import (
    Instrument,
    InstrumentTable,
    Ratios,
    is_definition,
    parse_definition,
    ratios,
    split_listing,
)
from matchengine.exchange.layout import (
    KIND_GRANTS,
    KIND_INSTRUMENT,
    KIND_ORDERS,
    KIND_RULES,
    KIND_SESSION_ORDERS,
    KIND_SESSIONS,
    KIND_TEXT_ORDERS,
    MAX_BATCH_BYTES,
    MAX_INSTRUMENTS,
    VERSION,
    NewerLayoutError,
)
from matchengine.exchange.types import MAX_INT64, CommandType, ExecType, Listing, OrdStatus, Reason

#: The highest feature level (docs/levels.md) that the engines know.
NEWEST_LEVEL: Final = 7

#: The types of the records that are in batches of rules.
_OPERATORS: Final = bytes([CommandType.SET_RULE, CommandType.SET_LIMIT])
_OPERATORS_OF_LEVEL_3: Final = _OPERATORS + bytes([CommandType.CANCEL_ALL])


# A base class, so that the engine and the reference book answer headers, instruments and time by the same code.
class BaseEngine(ABC):
    """Checks headers and bounds, keeps time and instruments; the subclass matches the orders.

    ``level`` is the feature level, which decides what commands can do; it only rises, by :meth:`raise_level`.
    """

    def __init__(self, level: int) -> None:
        self._level = level
        self._table = InstrumentTable()
        #: The texts of client order ids.
        self.client_ids = ClientIds(self._is_open)
        #: Which accounts traders may act for.
        self.grants = Grants()
        #: Who speaks for the clients of gateways.
        self.gateway_sessions = GatewaySessions()
        self._time = 0
        #: How often this node has seen what is listed change, for those who follow instruments.
        self.listings = 0

    @property
    def level(self) -> int:
        """The feature level in force."""
        return self._level

    @property
    def time(self) -> int:
        """Exchange time: the greatest stamp so far, in nanoseconds since the epoch (0: none yet)."""
        return self._time

    @property
    def instruments(self) -> tuple[Instrument, ...]:
        """All instruments; number n is at position n - 1."""
        return self._table.all()

    def instrument(self, number: int) -> Instrument | None:
        """The instrument with this number, or None."""
        return self._table.get(number)

    def find_instrument(self, symbol: str) -> Instrument | None:
        """The latest instrument with this symbol, or None."""
        return self._table.find(symbol)

    def instrument_before(self, instrument: Instrument) -> Instrument | None:
        """The delisted instrument that had the same symbol last, or None."""
        return self._table.before(instrument)

    @abstractmethod
    def execute(self, batch: bytes, time_ns: int) -> bytes:
        """Execute one packed batch at the leader's stamp, in nanoseconds; time never goes back.

        :mod:`matchengine.exchange.layout` describes batch and answer.  Invalid bytes are answered with a rejection.
        Only a newer layout version raises an error, NewerLayoutError, and changes nothing.
        """

    def _receive(self, batch: bytes, time_ns: int) -> tuple[Iterator[bytes | None] | None, bytes]:
        """Check a batch and set the time; returns what executes it: it yields None after each piece, then the answer.

        If the batch holds command records, they are still to be executed: there is no answer, but the batch without
        what follows the records.
        """
        if batch and batch[0] > VERSION:
            # To reject it would be an answer as well, and another one than that of replicas that know the version.
            raise NewerLayoutError(f"batch: layout version {batch[0]} is above {VERSION}, the newest known here")
        # Leaders' clocks differ, and a new leader's may be behind.  A stamp may also exceed what a snapshot can hold.
        # Few orders do not pass here: ``MatchingEngine.begin_few`` has the same rule.
        self._time = max(self._time, min(time_ns, MAX_INT64))
        if BATCH_HEADER_BYTES <= len(batch) <= MAX_BATCH_BYTES:
            header = batch_header(batch)
            kind, count = header.kind, header.count
            if header.version == VERSION and header.reserved == 0:
                orders = self._orders_in(batch, kind, count)
                if orders is not None:
                    return None, orders
                body = batch[BATCH_HEADER_BYTES:]
                if kind == KIND_INSTRUMENT and count == 1 and is_definition(body):
                    return self._define(body), b""
                answer = self._answer_at_once(batch, kind, count)
                if answer is not None:
                    return iter((answer,)), b""
        # An answer and not an error: the batch is in the log already, and every replica has to go on.
        return iter((self._answer(KIND_ORDERS, [_refusal(Reason.MALFORMED_BATCH)]),)), b""

    def _orders_in(self, batch: bytes, kind: int, count: int) -> bytes | None:
        """The header and the command records of a batch, or None if it has none or is malformed."""
        end = BATCH_HEADER_BYTES + count * COMMAND_BYTES
        if kind == KIND_ORDERS or (kind == KIND_RULES and self._has_only_rules(batch)):
            return batch if end == len(batch) else None
        # The texts are learned last of all, because a malformed batch must change nothing.
        if kind == KIND_TEXT_ORDERS and self._level > 1 and end <= len(batch) and self.client_ids.add(batch[end:]):
            return batch[:end]
        if kind == KIND_SESSION_ORDERS and self._level > 3:
            return self._orders_of_sessions(batch, count)
        return None

    def _orders_of_sessions(self, batch: bytes, count: int) -> bytes | None:
        try:
            records, changes, texts = split_session_orders(batch, count, self._level)
        except ValueError:
            return None
        # Before the sessions change, because malformed texts make the whole batch invalid.
        if not self.client_ids.add(texts):
            return None
        return pack_batch(self.gateway_sessions.screened(records, changes))

    def _answer_at_once(self, batch: bytes, kind: int, count: int) -> bytes | None:
        """The answer to a batch of grants or sessions, or None if it is malformed."""
        if kind == KIND_GRANTS and self._level > 1:
            return self._answer(KIND_ORDERS, self._grant(batch, count))
        if kind == KIND_SESSIONS and self._level > 3:
            records = self.gateway_sessions.execute(batch, count, self._level)
            return None if records is None else self._answer(KIND_SESSIONS, records)
        return None

    def _has_only_rules(self, batch: bytes) -> bool:
        allowed = _OPERATORS_OF_LEVEL_3 if self._level > 2 else _OPERATORS
        # ``strip`` leaves nothing of the types if all are allowed.
        return self._level > 1 and not command_types(batch[BATCH_HEADER_BYTES:]).strip(allowed)

    def _grant(self, batch: bytes, count: int) -> list[bytes]:
        """Change the grants; returns the report of a refusal, or none."""
        reason = self.grants.execute(batch, count, self._level)
        return [_refusal(reason)] if reason else []

    def _answer(self, kind: int, records: Sequence[bytes]) -> bytes:
        return pack_answer_header(kind, len(records), self._time) + b"".join(records)

    # --- instruments -----------------------------------------------------------------------

    def _define(self, definition: bytes) -> Iterator[bytes | None]:
        """Execute the definition of an instrument, as :meth:`_receive`."""
        action: int = Listing.ADD
        # Below level 3, this byte is reserved, and a definition with any other value than 0 is invalid.
        if self._level > 2:
            action, definition = split_listing(definition)
        if action == Listing.ADD:
            number, reason = self._add(definition)
        else:
            number, reason = yield from self._relist(definition, action)
        self.listings += 1
        yield self._answer(KIND_INSTRUMENT, [pack_listed(number, reason)])

    def _add(self, definition: bytes) -> tuple[int, Reason]:
        number, reason = self._table.define(definition, self.is_delisted)
        if number:
            self._open_book()
            before = self._table.before(self._table.all()[-1])
            if before is not None:
                # Subscribers of the symbol ask for what comes after their last report, so its numbers must not begin
                # again.
                self._continue_sequence(before.number)
        return number, reason

    def _relist(self, definition: bytes, action: int) -> Generator[None, None, tuple[int, Reason]]:
        """Change or delist the instrument that has the symbol of a definition.

        It yields after each piece of long work, and returns as :meth:`InstrumentTable.define`.
        """
        wanted = parse_definition(definition, len(self._table) + 1)
        if wanted is None or action not in (Listing.CHANGE, Listing.DELIST):
            return 0, Reason.INVALID_INSTRUMENT
        listed = self._table.find(wanted.symbol)
        if listed is None:
            return 0, Reason.UNKNOWN_INSTRUMENT
        if self.is_delisted(listed.number):
            return 0, Reason.INSTRUMENT_DELISTED
        # An operator cancels them before, so that their owners get reports about it.
        if self._has_orders(listed.number):
            return 0, Reason.ORDERS_ARE_OPEN
        if action == Listing.DELIST:
            self._delist(listed.number)
            return listed.number, Reason.NONE
        if len(self._table) == MAX_INSTRUMENTS:
            return 0, Reason.TOO_MANY_INSTRUMENTS
        # Orders that are in flight still name the old number: they are rejected, and not taken for others.
        is_replaced = yield from self._replace_instrument(listed.number, ratios(listed, wanted))
        if not is_replaced:
            return 0, Reason.UNITS_DO_NOT_FIT
        return self._table.define(definition, self.is_delisted)

    def raise_level(self, level: int) -> None:
        """Put a higher feature level in force, from the next batch on."""
        if not self._level <= level <= NEWEST_LEVEL:
            raise ValueError(f"level {level} is not one from {self._level} to {NEWEST_LEVEL}")
        self._level = level

    @abstractmethod
    def _is_open(self, account: int, cl_ord_id: int) -> bool:
        """Whether an account has an open order with a client id."""

    @abstractmethod
    def _open_book(self) -> None:
        """Add an empty order book for the next instrument."""

    @abstractmethod
    def is_delisted(self, instrument: int) -> bool:
        """Whether an instrument has been delisted, which happens only from level 3 on."""

    @abstractmethod
    def _has_orders(self, instrument: int) -> bool:
        """Whether an instrument has open orders."""

    @abstractmethod
    def _delist(self, instrument: int) -> None:
        """Accept nothing more for an instrument without open orders."""

    @abstractmethod
    def _continue_sequence(self, instrument: int) -> None:
        """Let the sequence of the newest instrument begin where that of a delisted one has ended."""

    @abstractmethod
    def _replace_instrument(self, instrument: int, units: Ratios) -> Generator[None, None, bool]:
        """Add a book for the next instrument, which takes over all numbers of a delisted one in its own units.

        It yields after each piece of long work, and returns False, without a change, if that is not possible exactly.
        """


def _refusal(reason: Reason) -> bytes:
    """The report for a whole batch that has changed nothing."""
    return ReportRecord(ExecType.REJECTED, OrdStatus.REJECTED, reason=reason).pack()
