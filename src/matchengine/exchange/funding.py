"""Deposits, transfers and withdrawals, each executed exactly once, however late it is retried.

A source, such as a payment system, numbers its requests consecutively, so one counter per source is enough to
deduplicate them for ever.  A request with the number 0 takes the next number, so its retry is not recognized here.

Rules of this file.  Only the request with a source's next number is executed, except that a post or a void carries the
number of its withdrawal.  A refusal also consumes the number, so a request that failed once cannot succeed on a retry.
A post, a void, and a request that is out of sequence or whose source is one too many consume no number.  Outcomes are
remembered only for the most recent requests.  A withdrawal never times out, because the bank may already have paid.

An all-or-nothing group of requests is checked as a whole before any money moves.  It consumes all of its numbers, or
none if any is out of sequence or has a source that is one too many.
"""

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from itertools import islice
from struct import Struct
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.assets import AssetTable
from matchengine.exchange.bookings import Bookings, movement_report
from matchengine.exchange.books import Books
from matchengine.exchange.freezes import Freezes
from matchengine.exchange.full_reports import MovementPart
from matchengine.exchange.levels import MORE_SOURCES
from matchengine.exchange.money_codec import (
    ENDINGS,
    OUTCOME,
    REQUEST,
    FundingRequest,
    MoneyOutcome,
    pack_name,
    unpack_name,
    unpack_outcome,
    unpack_request,
)
from matchengine.exchange.types import MAX_AMOUNT_UNITS, MAX_INT64, MovementKind, Reason

#: The maximum number of funding sources, which are never removed.  ``AUTO_SOURCE`` can be added beyond this limit.
MAX_SOURCES: Final = 8192
#: The maximum number of sources below the feature level ``MORE_SOURCES``.  It applies to ``AUTO_SOURCE`` too.
MAX_EARLIER_SOURCES: Final = 4096
#: The source of requests that specify none.  Clients cannot choose numbers for it, so automatic and explicit numbers
#: never collide.
AUTO_SOURCE: Final = "auto"
MAX_OPEN_WITHDRAWALS: Final = 65_536
#: The number of outcomes that are kept for retries, over all sources together.
REMEMBERED_OUTCOMES: Final = 65_536

_REQUESTS_PER_STEP: Final = 128
_REASONS: Final = frozenset(Reason)
_COUNT: Final = Struct("<I")
#: name, next number
_SOURCE: Final = Struct("<16sQ")
_RECORDS_PER_CHUNK: Final = 4096

#: (source, number, whether the request posts or voids the withdrawal with that source and number).
type _Key = tuple[str, int, bool]
#: The first refused request, as {position: outcome}; empty if none is refused.
type _Refusal = dict[int, MoneyOutcome]
#: Yields after each piece of work, and returns an outcome for each request.
type _Outcomes = Generator[None, None, list[MoneyOutcome]]


def _key(request: FundingRequest) -> _Key:
    return request.source, request.number, request.kind in ENDINGS


def max_sources(level: int) -> int:
    """The limit on sources at a feature level.  From ``MORE_SOURCES`` on, ``AUTO_SOURCE`` can be added beyond it."""
    return MAX_SOURCES if level >= MORE_SOURCES else MAX_EARLIER_SOURCES


def _has_room_for(source: str, sources: int, level: int) -> bool:
    is_exempt = source == AUTO_SOURCE and level >= MORE_SOURCES
    return is_exempt or sources < max_sources(level)


def _is_pause(position: int) -> bool:
    return position > 0 and not position % _REQUESTS_PER_STEP


def _outcome(request: FundingRequest, reason: Reason, available: int = 0) -> MoneyOutcome:
    return MoneyOutcome(reason, request.number, request.account, request.asset, request.amount, available)


class _Pending:
    """The accumulated effect of a group's earlier requests during its dry run."""

    def __init__(self) -> None:
        #: The change of the free balance, by account and asset.
        self.free: defaultdict[tuple[int, int], int] = defaultdict(int)
        #: The sum of the deposits, by asset.
        self.deposited: defaultdict[int, int] = defaultdict(int)
        self.withdrawals = 0

    def add(self, request: FundingRequest) -> None:
        if request.kind == MovementKind.DEPOSIT:
            self.deposited[request.asset] += request.amount
            self.free[request.account, request.asset] += request.amount
            return
        self.free[request.account, request.asset] -= request.amount
        if request.kind == MovementKind.TRANSFER:
            self.free[request.other_account, request.asset] += request.amount
        else:
            self.withdrawals += 1

    def available(self, request: FundingRequest, books: Books) -> int:
        return books.balance(request.account, request.asset).free + self.free[request.account, request.asset]


class Funding:
    """The funding sources, open withdrawals and recent outcomes.  It also maintains the totals in ``assets``."""

    def __init__(self, assets: AssetTable, freezes: Freezes) -> None:
        self._assets, self._freezes = assets, freezes
        #: The next expected number of each source, by name, oldest source first.
        self.next_numbers: dict[str, int] = {}
        # The next two tables hold packed records, oldest first, so that a snapshot needs only a shallow copy.
        self._withdrawals: dict[tuple[str, int], bytes] = {}
        #: Each value is a packed request followed by its packed outcome.
        self._remembered: OrderedDict[_Key, bytes] = OrderedDict()
        #: The number of open withdrawals, by asset.
        self._withdrawal_counts = Counter[int]()
        #: The records of ``_withdrawals`` again, by source and number.
        self._withdrawals_by_source: dict[str, dict[int, bytes]] = {}
        #: What they have locked, by account and asset, unless that is 0.
        self._reserved = Counter[tuple[int, int]]()

    def open_withdrawals(self, source: str = "", most: int | None = None) -> list[FundingRequest]:
        """Up to ``most`` reservations of one or all sources that are neither posted nor voided, the oldest first."""
        return list(map(unpack_request, islice(self._open_records(source), most)))

    def withdrawal_count(self, source: str) -> int:
        """The number of open withdrawals of a source, or with "" of all."""
        return len(self._open_records(source))

    def _open_records(self, source: str) -> Collection[bytes]:
        return self._withdrawals_by_source.get(source, {}).values() if source else self._withdrawals.values()

    def has_withdrawals(self, asset: int) -> bool:
        """Whether any withdrawal of an asset is open."""
        return self._withdrawal_counts[asset] > 0

    def reserved(self, account: int, asset: int) -> int:
        """The amount of an asset that an account's open withdrawals have locked."""
        return self._reserved[account, asset]

    def first_outcome(self, request: FundingRequest) -> MoneyOutcome | None:
        """The outcome that a retry of exactly this request would get, or None if none is remembered."""
        outcome = self._repeated(request, Reason.NUMBER_REUSED)
        return outcome if outcome and outcome.is_repeat else None

    def execute_each(self, requests: Sequence[FundingRequest], bookings: Bookings) -> _Outcomes:
        """Execute the requests independently of each other.  A retry is not executed again."""
        outcomes = []
        for position, request in enumerate(requests):
            if _is_pause(position):
                yield
            outcomes.append(self._execute(request, position, bookings))
        return outcomes

    def execute_group(self, requests: Sequence[FundingRequest], bookings: Bookings) -> _Outcomes:
        """Execute all of the requests or none.  A retry is not executed again."""
        if all(map(self._has_used_number, requests)):
            return (yield from self.execute_each(requests, bookings))
        if misnumbered := self._misnumbered(requests, bookings.level):
            others = MoneyOutcome(Reason.NOT_ATTEMPTED)
            return [misnumbered.get(position, others) for position in range(len(requests))]
        numbered = [self._use_number(request) for request in requests]
        refused = yield from self._try_out(numbered, bookings.books)
        outcomes = []
        for position, request in enumerate(numbered):
            if _is_pause(position):
                yield
            if refused:
                outcome = refused.get(position, _outcome(request, Reason.NOT_ATTEMPTED))
            else:
                self._move(request, position, bookings)
                outcome = _outcome(request, Reason.NONE)
            outcomes.append(self._remember(request, outcome))
        return outcomes

    def _execute(self, request: FundingRequest, position: int, bookings: Bookings) -> MoneyOutcome:
        if request.kind in ENDINGS:
            return self._end(FundingRequest(request.kind, request.source, request.number), position, bookings)
        if self._has_used_number(request):
            return self._repeated(request, Reason.NUMBER_REUSED) or MoneyOutcome(Reason.DONE_BEFORE, request.number)
        if misnumbered := self._misnumbered([request], bookings.level):
            return misnumbered[0]
        request = self._use_number(request)
        outcome = self._predict(request, bookings.books, _Pending())
        if not outcome.reason:
            self._move(request, position, bookings)
        return self._remember(request, outcome)

    def _has_used_number(self, request: FundingRequest) -> bool:
        return 0 < request.number < self.next_numbers.get(request.source, 1)

    def _use_number(self, request: FundingRequest) -> FundingRequest:
        number = self.next_numbers.get(request.source, 1)
        self.next_numbers[request.source] = number + 1
        return replace(request, number=number)

    def _misnumbered(self, requests: Sequence[FundingRequest], level: int) -> _Refusal:
        """Refuse the first request whose number is out of sequence, or whose source would be one too many."""
        next_numbers: dict[str, int] = {}
        sources = len(self.next_numbers)
        for position, request in enumerate(requests):
            expected = next_numbers.get(request.source) or self.next_numbers.get(request.source, 1)
            if 0 < request.number < expected:
                return {position: MoneyOutcome(Reason.NUMBER_REUSED, request.number)}
            if request.number > expected:
                return {position: MoneyOutcome(Reason.NUMBER_SKIPPED, expected)}
            if expected == 1:
                if not _has_room_for(request.source, sources, level):
                    return {position: MoneyOutcome(Reason.TOO_MANY_SOURCES)}
                sources += 1
            next_numbers[request.source] = expected + 1
        return {}

    def _try_out(self, requests: Sequence[FundingRequest], books: Books) -> Generator[None, None, _Refusal]:
        """Dry-run the requests in order, and return the first refusal."""
        pending = _Pending()
        for position, request in enumerate(requests):
            if _is_pause(position):
                yield
            outcome = self._predict(request, books, pending)
            if outcome.reason:
                return {position: outcome}
            pending.add(request)
        if not books.has_room_for_all({account for account, _asset in pending.free}):
            return {0: _outcome(requests[0], Reason.TOO_MANY_ACCOUNTS)}
        return {}

    def _predict(self, request: FundingRequest, books: Books, pending: _Pending) -> MoneyOutcome:
        reason = self._check(request, books, pending)
        is_short = reason == Reason.INSUFFICIENT_FUNDS
        return _outcome(request, reason, pending.available(request, books) if is_short else 0)

    def _check(self, request: FundingRequest, books: Books, pending: _Pending) -> Reason:
        if request.kind != MovementKind.DEPOSIT and request.account in self._freezes.accounts:
            return Reason.ACCOUNT_FROZEN
        total = self._assets.totals.get(request.asset)
        if total is None:
            return Reason.UNKNOWN_ASSET
        if request.asset in self._assets.redemptions:
            return Reason.ASSET_RETIRED
        if not request.amount:
            return Reason.INVALID_AMOUNT
        if request.kind == MovementKind.DEPOSIT:
            # Capping the asset's total ensures that no balance can overflow, whatever is traded.
            if total + pending.deposited[request.asset] + request.amount >= MAX_AMOUNT_UNITS:
                return Reason.TOTAL_OUT_OF_LIMITS
            return Reason.NONE if books.has_room_for(request.account) else Reason.TOO_MANY_ACCOUNTS
        if request.kind == MovementKind.TRANSFER:
            if request.other_account == request.account:
                return Reason.SAME_ACCOUNT
            if not books.has_room_for(request.other_account):
                return Reason.TOO_MANY_ACCOUNTS
        elif len(self._withdrawals) + pending.withdrawals == MAX_OPEN_WITHDRAWALS:
            return Reason.TOO_MANY_WITHDRAWALS
        is_short = pending.available(request, books) < request.amount
        return Reason.INSUFFICIENT_FUNDS if is_short else Reason.NONE

    def _end(self, ending: FundingRequest, position: int, bookings: Bookings) -> MoneyOutcome:
        source, number = ending.source, ending.number
        if record := self._withdrawals.get((source, number)):
            reserved = unpack_request(record)
            self._remove_withdrawal(reserved)
            self._move(replace(reserved, kind=ending.kind), position, bookings)
            return self._remember(ending, _outcome(reserved, Reason.NONE))
        if repeated := self._repeated(ending, Reason.WITHDRAWAL_ENDED):
            return repeated
        # No withdrawal with this number is open, and no post or void of it is remembered.  Outcomes are evicted oldest
        # first.  So if the request that consumed the number is evicted too, it may have been a withdrawal that ended.
        is_forgotten = 0 < number < self.next_numbers.get(source, 1) and (source, number, False) not in self._remembered
        return MoneyOutcome(Reason.DONE_BEFORE if is_forgotten else Reason.UNKNOWN_WITHDRAWAL, number)

    def _add_withdrawal(self, request: FundingRequest, record: bytes) -> None:
        self._withdrawals[request.source, request.number] = record
        self._withdrawals_by_source.setdefault(request.source, {})[request.number] = record
        self._withdrawal_counts[request.asset] += 1
        self._reserved[request.account, request.asset] += request.amount

    def _remove_withdrawal(self, request: FundingRequest) -> None:
        del self._withdrawals[request.source, request.number]
        del self._withdrawals_by_source[request.source][request.number]
        self._withdrawal_counts[request.asset] -= 1
        self._reserved[request.account, request.asset] -= request.amount
        if not self._reserved[request.account, request.asset]:
            del self._reserved[request.account, request.asset]

    def _move(self, request: FundingRequest, position: int, bookings: Bookings) -> None:
        def book(account: int, amount: int, other_account: int = 0) -> None:
            movement = MovementPart(amount, request.kind, other_account, request.number, request.source)
            bookings.book(movement_report(account, request.asset, movement, command=position))

        account, amount = request.account, request.amount
        match request.kind:
            case MovementKind.DEPOSIT:
                self._assets.totals[request.asset] += amount
                book(account, amount)
            case MovementKind.TRANSFER:
                book(account, -amount, request.other_account)
                book(request.other_account, amount, account)
            case MovementKind.WITHDRAWAL_RESERVED:
                self._add_withdrawal(request, request.pack())
                book(account, -amount)
            case MovementKind.WITHDRAWAL_POSTED:
                self._assets.totals[request.asset] -= amount
                book(account, -amount)
            case MovementKind.WITHDRAWAL_VOIDED:
                book(account, amount)

    def _remember(self, request: FundingRequest, outcome: MoneyOutcome) -> MoneyOutcome:
        self._remembered[_key(request)] = request.pack() + outcome.pack()
        if len(self._remembered) > REMEMBERED_OUTCOMES:
            self._remembered.popitem(last=False)
        return outcome

    def _repeated(self, request: FundingRequest, if_other: Reason) -> MoneyOutcome | None:
        """The remembered outcome for a retry, or None if nothing is remembered for its number.

        If a different request used the number, the result is a refusal with the reason ``if_other``.
        """
        record = self._remembered.get(_key(request))
        if record is None:
            return None
        if not record.startswith(request.pack()):
            return MoneyOutcome(if_other, request.number)
        return replace(unpack_outcome(record[REQUEST.size :]), is_repeat=True)

    # --- snapshots ---------------------------------------------------------------------------

    def freeze(self) -> Iterator[bytes]:
        """Copy the state, and return it in snapshot format, in chunks that any thread may read."""
        sources = [_SOURCE.pack(pack_name("source", name), number) for name, number in self.next_numbers.items()]
        return _chunks(sources, list(self._withdrawals.values()), list(self._remembered.values()))

    def load(self, take: Callable[[int], bytes]) -> None:
        """Load the output of :meth:`freeze`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        for record in _records(take, _SOURCE.size, MAX_SOURCES + 1):
            packed, number = _SOURCE.unpack(record)
            if (source := unpack_name(packed)) in self.next_numbers or not 1 < number <= MAX_INT64:
                raise ValueError(f"snapshot: source {source} appears twice, or has the next number {number}")
            self.next_numbers[source] = number
        for record in _records(take, REQUEST.size, MAX_OPEN_WITHDRAWALS):
            request = self._executed(record)
            place = request.source, request.number
            if request.kind != MovementKind.WITHDRAWAL_RESERVED or not request.amount or place in self._withdrawals:
                raise ValueError(f"snapshot: {request} appears twice, or is no withdrawal")
            self._add_withdrawal(request, record)
        for record in _records(take, REQUEST.size + OUTCOME.size, REMEMBERED_OUTCOMES):
            request, outcome = self._executed(record[: REQUEST.size]), unpack_outcome(record[REQUEST.size :])
            if _key(request) in self._remembered or outcome.number != request.number or outcome.reason not in _REASONS:
                raise ValueError(f"snapshot: {request} appears twice, or cannot have {outcome}")
            self._remembered[_key(request)] = record

    def _executed(self, record: bytes) -> FundingRequest:
        request = unpack_request(record)
        if not 0 < request.number < self.next_numbers.get(request.source, 1):
            raise ValueError(f"snapshot: source {request.source} has not used the number {request.number}")
        return request


def _chunks(*parts: list[bytes]) -> Iterator[bytes]:
    for records in parts:
        yield _COUNT.pack(len(records))
        for start in range(0, len(records), _RECORDS_PER_CHUNK):
            yield b"".join(records[start : start + _RECORDS_PER_CHUNK])


def _records(take: Callable[[int], bytes], size: int, most: int) -> Iterator[bytes]:
    (count,) = _COUNT.unpack(take(_COUNT.size))
    if count > most:
        raise ValueError(f"snapshot: {count} records of funding are more than {most}")
    return (take(size) for _ in range(count))
