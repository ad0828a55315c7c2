"""Packs and unpacks the batches about money, and their answers; docs/specifications/layout.md has the bytes.

Amounts are whole numbers of an asset's smallest unit.  Malformed bytes raise ValueError.  So does a value that does not
fit its field, except in an outcome or in the reports of a bust, which are packed unchecked.  This module checks only
the form of a request; the exchange decides whether to accept it.
"""

import re
import struct
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, BATCH_HEADER_BYTES, answer_header, pack_batch_header
from matchengine.exchange.full_reports import FullReport, pack_amount, unpack_amount, unpack_full_reports
from matchengine.exchange.layout import (
    KIND_ASSET,
    KIND_BUST,
    KIND_FREEZE,
    KIND_FUNDING,
    KIND_FUNDING_GROUP,
    KIND_INSTRUMENT_ASSETS,
    KIND_PAYOUT,
    KIND_REDEMPTION,
    MAX_BATCH_BYTES,
    MONEY_KINDS,
)
from matchengine.exchange.types import MAX_AMOUNT_UNITS, MovementKind

#: Maximum length of an asset's symbol or a source's name.  Names are ASCII, to read the same in logs, URLs and FIX.
MAX_NAME_BYTES: Final = 16
_NAME: Final = re.compile(rf"[!-~]{{1,{MAX_NAME_BYTES}}}")

#: symbol, decimals
ASSET: Final = struct.Struct("<16sB")
#: instrument, base, quote, fee account, highest fee, is_fee_received
NAMING: Final = struct.Struct("<IIIIIB")
#: kind, asset, account, other account, number, amount, source
REQUEST: Final = struct.Struct("<B3xIIIQ16s16s")
#: The start of a bust: whether an account covers shortfalls, and that account's number.
_COVER: Final = struct.Struct("<B3xI")
#: is_frozen, account
_FREEZE: Final = struct.Struct("<?3xI")
#: The start of a redemption: asset, currency, payer, price.  Accounts follow.
_REDEMPTION: Final = struct.Struct("<III16s")
#: An asset's number at the start of a payout, or an account's.
_NUMBER: Final = struct.Struct("<I")
#: reason, is_repeat, account, asset, number, amount, available
OUTCOME: Final = struct.Struct("<BB6xIIQ16s16s")

MAX_REQUESTS: Final = (MAX_BATCH_BYTES - BATCH_HEADER_BYTES) // REQUEST.size
#: The kinds of requests that end a withdrawal, and have no number of their own.
ENDINGS: Final = (MovementKind.WITHDRAWAL_POSTED, MovementKind.WITHDRAWAL_VOIDED)
#: An asset number that never exists.  A request for it is refused, and so consumes its request number without moving
#: any money.
NO_ASSET: Final = 0
#: The most accounts that a redemption or a payout can name.  Their reports take less than 1 MiB.
MAX_PAYEES: Final = 2000


def is_name(name: str) -> bool:
    """Whether a name is valid for an asset or a source: 1 to 16 printable ASCII characters, without spaces."""
    return _NAME.fullmatch(name) is not None


def pack_name(field: str, name: str) -> bytes:
    """Pack the name of an asset or a source into 16 bytes; ``field`` labels the error message."""
    if not is_name(name):
        raise ValueError(f"{field}: {name!r} is not 1 to {MAX_NAME_BYTES} printable ASCII characters without spaces")
    return name.encode().ljust(MAX_NAME_BYTES, b"\0")


def unpack_name(packed: bytes) -> str:
    """The name in these bytes."""
    name = packed.rstrip(b"\0").decode("latin-1")
    if not is_name(name):
        raise ValueError(f"{name!r} is not the name of an asset or a source")
    return name


def _check_numbers(bits: int, **numbers: int) -> None:
    for field, value in numbers.items():
        if not 0 <= value < 1 << bits:
            raise ValueError(f"{field}: {value!r} is not a whole number from 0 to {(1 << bits) - 1}")


def _unpack(layout: struct.Struct, record: bytes) -> tuple[Any, ...]:
    if len(record) != layout.size:
        raise ValueError(f"batch: {len(record)} bytes are not a record of {layout.size}")
    return layout.unpack(record)


# --- assets --------------------------------------------------------------------------------


def pack_asset(symbol: str, decimals: int) -> bytes:
    """The batch that adds an asset.  The outcome's ``number`` is the new asset's number."""
    _check_numbers(8, decimals=decimals)
    return pack_batch_header(KIND_ASSET, 1) + ASSET.pack(pack_name("symbol", symbol), decimals)


def unpack_asset(body: bytes) -> tuple[str, int]:
    """The inverse of :func:`pack_asset`, given the batch's body."""
    symbol, decimals = _unpack(ASSET, body)
    return unpack_name(symbol), decimals


class AssetNaming(msgspec.Struct, frozen=True, gc=False):
    """A request to set an instrument's assets and fee settings, as in :class:`~.queries.InstrumentAssets`."""

    instrument: int
    base: int
    quote: int
    fee_account: int
    max_fee: int = 0
    is_fee_received: bool = False


def pack_naming(naming: AssetNaming) -> bytes:
    """The batch that sets the assets of an instrument, or changes how its fees are paid."""
    _check_numbers(32, **msgspec.structs.asdict(naming))
    return pack_batch_header(KIND_INSTRUMENT_ASSETS, 1) + NAMING.pack(*msgspec.structs.astuple(naming))


def unpack_naming(body: bytes) -> AssetNaming:
    """The inverse of :func:`pack_naming`, given the batch's body."""
    instrument, base, quote, fee_account, max_fee, is_fee_received = _unpack(NAMING, body)
    return AssetNaming(instrument, base, quote, fee_account, max_fee, bool(is_fee_received))


# --- funding -------------------------------------------------------------------------------


class FundingRequest(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """A deposit, a transfer to ``other_account``, or a step of a withdrawal; ``kind`` is a :class:`MovementKind`.

    ``source`` names the origin of the request, such as a payment system.  ``number`` is the source's next sequence
    number, starting at 1, or 0 to use whichever number is next.  WITHDRAWAL_POSTED and WITHDRAWAL_VOIDED carry only the
    source and the number of the reservation.
    """

    kind: int
    source: str
    number: int = 0
    account: int = 0
    asset: int = 0
    amount: int = 0
    other_account: int = 0

    def pack(self) -> bytes:
        """Return the packed request."""
        _check_kind(self.kind)
        _check_numbers(32, account=self.account, asset=self.asset, other_account=self.other_account)
        _check_numbers(64, number=self.number)
        _check_numbers(127, amount=self.amount)
        amount, source = pack_amount(self.amount), pack_name("source", self.source)
        return REQUEST.pack(self.kind, self.asset, self.account, self.other_account, self.number, amount, source)


def _check_kind(kind: int) -> None:
    if not MovementKind.DEPOSIT <= kind <= MovementKind.WITHDRAWAL_VOIDED:
        raise ValueError(f"kind: {kind} is not that of a deposit, a transfer or a step of a withdrawal")


def pack_funding(requests: Sequence[FundingRequest], *, all_or_nothing: bool = False) -> bytes:
    """The batch that executes these funding requests.  Its answer has one outcome per request."""
    if len(requests) > MAX_REQUESTS:
        raise ValueError(f"requests: {len(requests)} are more than the {MAX_REQUESTS} of a batch")
    kind = KIND_FUNDING_GROUP if all_or_nothing else KIND_FUNDING
    return pack_batch_header(kind, len(requests)) + b"".join(each.pack() for each in requests)


def unpack_request(record: bytes) -> FundingRequest:
    """Unpack one request."""
    kind, asset, account, other_account, number, packed, source = _unpack(REQUEST, record)
    amount = unpack_amount(packed)
    _check_kind(kind)
    _check_numbers(127, amount=amount)
    return FundingRequest(kind, unpack_name(source), number, account, asset, amount, other_account)


def unpack_funding(body: bytes) -> list[FundingRequest]:
    """The inverse of :func:`pack_funding`, given the batch's body."""
    return [unpack_request(body[at : at + REQUEST.size]) for at in range(0, len(body), REQUEST.size)]


def unpack_funding_group(body: bytes) -> list[FundingRequest]:
    """Like :func:`unpack_funding`, for an all-or-nothing batch."""
    requests = unpack_funding(body)
    # A post or void consumes no number, so after a refusal of its group, nothing would stop a retry from succeeding.
    if any(request.kind in ENDINGS for request in requests):
        raise ValueError("batch: a group cannot post or void a withdrawal")
    return requests


# --- busts ---------------------------------------------------------------------------------


def pack_bust(fills: Sequence[FullReport], cover: int | None = None, orders: Sequence[FullReport] = ()) -> bytes:
    """The batch that busts a trade: ``fills`` are its two full reports, as the journal has them.

    The account ``cover`` makes up any shortfall of a party or of the fee account.  ``orders`` has the last reports of
    the trade's two orders, as far as they are known; it must be empty below level 8.
    """
    _check_numbers(32, cover=cover or 0)
    head = pack_batch_header(KIND_BUST, 1) + _COVER.pack(cover is not None, cover or 0)
    return head + b"".join(report.pack() for report in (*fills, *orders))


def unpack_bust(body: bytes) -> tuple[list[FullReport], int | None]:
    """Unpack a bust's body into its reports, the fills first, and the covering account or None."""
    has_cover, cover = _unpack(_COVER, body[: _COVER.size])
    return list(unpack_full_reports(body[_COVER.size :])), cover if has_cover else None


# --- freezes -------------------------------------------------------------------------------


def pack_freeze(account: int, *, is_frozen: bool) -> bytes:
    """The batch that freezes the money of an account, or unfreezes it."""
    _check_numbers(32, account=account)
    return pack_batch_header(KIND_FREEZE, 1) + _FREEZE.pack(is_frozen, account)


def unpack_freeze(body: bytes) -> tuple[int, bool]:
    """The inverse of :func:`pack_freeze`, given the batch's body."""
    is_frozen, account = _unpack(_FREEZE, body)
    return account, is_frozen


# --- redemptions ---------------------------------------------------------------------------


class RedemptionTerms(msgspec.Struct, frozen=True, gc=False):
    """A request to redeem an asset, as in :class:`~.queries.Redemption`."""

    asset: int
    price: int
    currency: int
    payer: int


def pack_redemption(terms: RedemptionTerms, accounts: Sequence[int] = ()) -> bytes:
    """The batch that redeems an asset.  It is also the first payout, to these ``accounts``."""
    _check_numbers(32, asset=terms.asset, currency=terms.currency, payer=terms.payer)
    _check_price(terms.price)
    head = _REDEMPTION.pack(terms.asset, terms.currency, terms.payer, pack_amount(terms.price))
    return pack_batch_header(KIND_REDEMPTION, 1) + head + _pack_payees(accounts)


def unpack_redemption(body: bytes) -> tuple[RedemptionTerms, Sequence[int]]:
    """The inverse of :func:`pack_redemption`, given the batch's body."""
    asset, currency, payer, packed = _unpack(_REDEMPTION, body[: _REDEMPTION.size])
    price = unpack_amount(packed)
    _check_price(price)
    return RedemptionTerms(asset, price, currency, payer), _unpack_payees(body[_REDEMPTION.size :])


def pack_payout(asset: int, accounts: Sequence[int]) -> bytes:
    """The batch that continues the redemption of an asset, and pays these accounts if its markets have ended."""
    _check_numbers(32, asset=asset)
    return pack_batch_header(KIND_PAYOUT, 1) + _NUMBER.pack(asset) + _pack_payees(accounts)


def unpack_payout(body: bytes) -> tuple[int, Sequence[int]]:
    """The inverse of :func:`pack_payout`, given the batch's body."""
    (asset,) = _unpack(_NUMBER, body[: _NUMBER.size])
    return asset, _unpack_payees(body[_NUMBER.size :])


def _check_price(price: int) -> None:
    if not 0 <= price < MAX_AMOUNT_UNITS:
        raise ValueError(f"price: {price!r} is not a whole number from 0 to 10^38 - 1")


def _pack_payees(accounts: Sequence[int]) -> bytes:
    if len(accounts) > MAX_PAYEES:
        raise ValueError(f"accounts: {len(accounts)} are more than the {MAX_PAYEES} of a batch")
    for account in min(accounts, default=0), max(accounts, default=0):
        _check_numbers(32, account=account)
    return struct.pack(f"<{len(accounts)}I", *accounts)


def _unpack_payees(records: bytes) -> Sequence[int]:
    count, rest = divmod(len(records), _NUMBER.size)
    if rest or count > MAX_PAYEES:
        raise ValueError(f"batch: {len(records)} bytes are not up to {MAX_PAYEES} accounts")
    return struct.unpack(f"<{count}I", records)


# --- answers -------------------------------------------------------------------------------


class MoneyOutcome(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The outcome of a request; ``reason`` is 0, or the :class:`~.types.Reason` for a refusal.

    ``number`` identifies the asset, instrument, request or trade; with NUMBER_SKIPPED, it is the number that the source
    has to use next.  ``is_repeat`` means that the request was a retry: this is its original outcome, and nothing has
    changed.  ``account``, ``asset`` and ``amount`` repeat the funding request, or the withdrawal that it posts or
    voids; they are 0 if the request or its group is refused because of a number or a source.  With INSUFFICIENT_FUNDS,
    for a bust too, the account needs ``amount`` and has only ``available``.  From level 8 on, a bust counts the funds
    held by an account's orders as available, unless that account is covering another's shortfall.
    """

    reason: int
    number: int = 0
    account: int = 0
    asset: int = 0
    amount: int = 0
    available: int = 0
    is_repeat: bool = False

    def pack(self) -> bytes:
        """Return the packed outcome."""
        amounts = pack_amount(self.amount), pack_amount(self.available)
        return OUTCOME.pack(self.reason, self.is_repeat, self.account, self.asset, self.number, *amounts)


def unpack_outcome(record: bytes) -> MoneyOutcome:
    """Unpack one outcome."""
    reason, is_repeat, account, asset, number, amount, available = _unpack(OUTCOME, record)
    return MoneyOutcome(
        reason, number, account, asset, unpack_amount(amount), unpack_amount(available), bool(is_repeat)
    )


def unpack_outcomes(answer: bytes) -> list[MoneyOutcome]:
    """The outcomes in an answer, one per request.

    Raises ValueError if the batch was rejected because it is malformed or needs a higher feature level.
    """
    if (kind := answer_header(answer).kind) not in MONEY_KINDS:
        raise ValueError(f"answer: kind {kind} has no outcomes; the batch is malformed, or needs a higher level")
    starts = range(ANSWER_HEADER_BYTES, len(answer), OUTCOME.size)
    return [unpack_outcome(answer[at : at + OUTCOME.size]) for at in starts]
