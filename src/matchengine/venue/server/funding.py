"""Requests about assets, funding, busts and freezes as packed batches, and their outcomes in words.

Rules of this file.  What is wrong in a request by itself raises before anything is proposed, and so uses no number of a
source, unless the caller has asked for :mod:`.invalid_fundings`.  Such a check gives the same result when the request
is repeated at another leader: assets never change.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from matchengine.exchange import money_codec
from matchengine.exchange.decimals import MAX_TEXT, format_amount, format_quantity, format_units, parse_units
from matchengine.exchange.freezes import MAX_FREEZES
from matchengine.exchange.full_reports import FullReport, unpack_full_report
from matchengine.exchange.funding import AUTO_SOURCE
from matchengine.exchange.layout import MAX_ACCOUNTS, MAX_DECIMALS
from matchengine.exchange.money_codec import ENDINGS, MAX_NAME_BYTES, AssetNaming, FundingRequest, MoneyOutcome
from matchengine.exchange.spot_listing import SpotListing
from matchengine.exchange.types import MAX_AMOUNT_UNITS, WHOLE_RATE, MovementKind, Reason
from matchengine.replication.ingress.request_errors import InvalidArgumentError, NotFoundError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.journal import queries
from matchengine.venue.journal.pages import ReportQuery
from matchengine.venue.server.instrument_rules import check_fees, check_price_digits, parse_rules
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of
from matchengine.venue.server.typed_values import check_name
from matchengine.venue.typed_records import reason_name, shortfall_text

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Asset
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.journal.view import JournalView

_DONE: Final = ("", "")
#: In the place of the exchange's reason, for a fault that a packed request cannot have.
_INVALID_INSTRUCTION: Final = "INVALID_INSTRUCTION"
_MAX_FAULT_TEXT: Final = 200

#: The rule behind each refusal; the names in braces are those that :func:`explain` gets.
_RULES: Final = {
    Reason.DUPLICATE_ASSET: "{symbol} has {decimals} decimals, and keeps them",
    Reason.TOO_MANY_ASSETS: "the exchange has as many assets as it can",
    Reason.TOO_MANY_ACCOUNTS: f"an account is new, and the exchange has its limit of {MAX_ACCOUNTS} accounts",
    Reason.INSTRUMENT_DELISTED: "{symbol} is delisted",
    Reason.ASSETS_ARE_FIXED: "{symbol} has other assets, and keeps its base and its quote asset",
    Reason.ORDERS_ARE_OPEN: (
        "only the fee account can change while orders are open; "
        "`matchengine instrument set {symbol} --phase halted --cancel-orders` cancels them"
    ),
    Reason.UNITS_DO_NOT_FIT: (
        "the lot {lot} has to be a whole number of the smallest unit of {base}, and tick times lot, {step}, of that of "
        "{quote}"
    ),
    Reason.INVALID_RULE: (
        "the fees of {symbol} do not fit: in the mode quote they are at most max_fee ({max_fee} millionths), and only "
        "that mode has rebates"
    ),
    Reason.TOTAL_OUT_OF_LIMITS: "with {amount}, all accounts together would have 10^38 of the smallest unit or more",
    Reason.TOO_MANY_SOURCES: "source {source} is new, and the exchange has as many sources as it can",
    Reason.NUMBER_SKIPPED: "number {number} is ahead: the next one of source {source} is {next}",
    Reason.NUMBER_REUSED: "number {number} of source {source} was used for another instruction",
    Reason.DONE_BEFORE: (
        "number {number} of source {source} was used long ago, and nothing has moved now; see the journal"
    ),
    Reason.NOT_ATTEMPTED: "another instruction of the group was refused",
    Reason.TOO_MANY_WITHDRAWALS: "as many withdrawals are open as there can be; post or void some",
    Reason.UNKNOWN_WITHDRAWAL: "source {source} has no open withdrawal with the number {number}",
    Reason.WITHDRAWAL_ENDED: "withdrawal {number} of source {source} has been {other_ending} already",
    Reason.INVALID_TRADE: "the journal's reports of trade {trade_id} are not those of a trade that can be booked back",
    Reason.NOT_FOR_CONTRACTS: "a contract has no base and quote asset, and its trades cannot be busted",
    Reason.ALREADY_BUSTED: "trade {trade_id} is busted already",
    Reason.TOO_MANY_BUSTS: "the exchange has busted as many trades as it can remember",
    Reason.ORDER_HAS_ENDED: "an order of trade {trade_id} has ended just now, and nothing has changed; bust it again",
    Reason.ACCOUNT_FROZEN: "account {account} is frozen; `matchengine account unfreeze {account}` lifts that",
    Reason.TOO_MANY_FREEZES: f"{MAX_FREEZES} accounts are frozen, which is the maximum",
    Reason.ASSET_RETIRED: "{asset} is redeemed, and can never be moved, traded or paid with again",
}


def explain(engine: MatchingEngine, outcome: MoneyOutcome, **words: object) -> tuple[str, str]:
    """The fields ``reason`` and ``text`` of a response."""
    if not outcome.reason:
        return _DONE
    asset = engine.asset(outcome.asset)
    if outcome.reason == Reason.INSUFFICIENT_FUNDS and asset is not None:
        text = f"account {outcome.account} {shortfall_text(asset, outcome.amount, outcome.available)}"
    else:
        text = _RULES.get(Reason(outcome.reason), "the exchange has refused it").format(
            account=outcome.account, asset=asset.symbol if asset else "one of the assets", **words
        )
    return reason_name(outcome.reason), text


def find_asset(engine: MatchingEngine, field: str, symbol: str) -> Asset:
    """The asset with this symbol; NotFoundError if there is none."""
    asset = engine.find_asset(symbol)
    if asset is None:
        raise NotFoundError(_not_an_asset(field, symbol))
    return asset


def _not_an_asset(field: str, symbol: str) -> str:
    return f"{field}: {symbol[:MAX_TEXT]!r} is not an asset (`matchengine asset add`)"


# --- assets --------------------------------------------------------------------------------


def pack_asset(request: pb.AddAssetRequest) -> bytes:
    """The batch that adds an asset."""
    check_name("symbol", request.symbol, MAX_NAME_BYTES)
    if request.decimals > MAX_DECIMALS:
        raise InvalidArgumentError(f"decimals: {request.decimals} are not from 0 to {MAX_DECIMALS}")
    return money_codec.pack_asset(request.symbol, request.decimals)


def explain_asset(engine: MatchingEngine, request: pb.AddAssetRequest, outcome: MoneyOutcome) -> tuple[str, str]:
    """Why an asset was not added; nothing if it is there as it was asked for."""
    decimals = getattr(engine.find_asset(request.symbol), "decimals", None)
    return _DONE if decimals == request.decimals else explain(engine, outcome, symbol=request.symbol, decimals=decimals)


def pack_naming(engine: MatchingEngine, instrument: Instrument, assets: pb.InstrumentAssets) -> bytes:
    """The batch that names the assets of an instrument."""
    return money_codec.pack_naming(_parse_naming(engine, instrument, assets))


def pack_spot_listing(engine: MatchingEngine, instrument: Instrument, request: pb.AddSpotInstrumentRequest) -> bytes:
    """The batch that lists an instrument with its assets, its rules or both."""
    has_rules = bool(request.rules.ListFields())
    has_assets = request.HasField("assets") or not has_rules
    naming = _parse_naming(engine, instrument, request.assets) if has_assets else None
    check_fees(naming, request.rules)
    check_price_digits((), request.rules)
    rules = parse_rules(instrument, request.rules) if has_rules else ()
    return SpotListing(instrument.pack(), naming, request.relist, rules).pack()


def _parse_naming(engine: MatchingEngine, instrument: Instrument, assets: pb.InstrumentAssets) -> AssetNaming:
    base, quote = find_asset(engine, "base", assets.base), find_asset(engine, "quote", assets.quote)
    if base == quote:
        raise InvalidArgumentError(f"quote: {quote.symbol} is the base as well; an instrument has two assets")
    if assets.fee_mode not in pb.FeeMode.values():
        raise InvalidArgumentError(f"fee_mode: {assets.fee_mode} is neither 0 (quote) nor 1 (received)")
    if assets.max_fee > WHOLE_RATE:
        raise InvalidArgumentError(f"max_fee: {assets.max_fee} millionths are more than the whole amount")
    is_received = assets.fee_mode == pb.FEE_MODE_RECEIVED
    return AssetNaming(instrument.number, base.number, quote.number, assets.fee_account, assets.max_fee, is_received)


def explain_naming(
    engine: MatchingEngine, instrument: Instrument, assets: pb.InstrumentAssets, outcome: MoneyOutcome
) -> tuple[str, str]:
    """Why an instrument has not got its assets."""
    sizes = {"lot": format_quantity(instrument, 1), "step": format_amount(instrument, 1)}
    names = {"symbol": instrument.symbol, "base": assets.base, "quote": assets.quote}
    reason, text = explain(engine, outcome, max_fee=assets.max_fee, **names, **sizes)
    if outcome.reason == Reason.UNITS_DO_NOT_FIT and (lacking := lacking_decimals(engine, instrument, assets)):
        text += f"; {lacking}"
    return reason, text


def needed_decimals(size: str) -> int:
    """How many decimals an asset needs for a lot, or for tick times lot."""
    return len(size.partition(".")[2].rstrip("0"))


def lacking_decimals(engine: MatchingEngine, instrument: Instrument, assets: pb.InstrumentAssets) -> str:
    """Which of an instrument's assets have too few decimals for its tick and lot, with the remedy; "" if none."""
    facts = []
    for symbol, size in (assets.base, format_quantity(instrument, 1)), (assets.quote, format_amount(instrument, 1)):
        asset = engine.find_asset(symbol)
        needed = needed_decimals(size)
        if asset is not None and asset.decimals < needed:
            facts.append(f"{symbol} needs {needed} decimal{'s' if needed > 1 else ''}, but has {asset.decimals}")
    if not facts:
        return ""
    return f"{'; '.join(facts)}; decimals cannot change, so choose a larger tick or lot, or another asset"


# --- funding -------------------------------------------------------------------------------


class FundingFault(NamedTuple):
    """What is wrong with the terms of a funding, as the fields of its outcome."""

    reason: str
    text: str

    @property
    def is_asset_unknown(self) -> bool:
        """Whether the fault ends when the asset is added."""
        return self.reason == Reason.UNKNOWN_ASSET.name


def parse_funding(engine: MatchingEngine, funding: pb.Funding) -> FundingRequest:
    """The request for a funding; raises InvalidArgumentError or NotFoundError."""
    translated = translate(engine, funding)
    if isinstance(translated, FundingFault):
        raise (NotFoundError if translated.is_asset_unknown else InvalidArgumentError)(translated.text)
    return translated


def parse_fundings(
    engine: MatchingEngine,
    fundings: Sequence[pb.Funding],
    parse: Callable[[MatchingEngine, pb.Funding], FundingRequest] = parse_funding,
) -> list[FundingRequest]:
    """The requests for :func:`matchengine.exchange.money_codec.pack_funding`."""
    if not 0 < len(fundings) <= money_codec.MAX_REQUESTS:
        raise InvalidArgumentError(f"fundings: {len(fundings)} are not from 1 to {money_codec.MAX_REQUESTS}")
    requests: list[FundingRequest] = []
    try:
        for funding in fundings:
            requests.append(parse(engine, funding))  # noqa: PERF401 - the error needs its position
    except (InvalidArgumentError, NotFoundError) as error:
        raise type(error)(f"funding {len(requests)}: {error}" if len(fundings) > 1 else str(error)) from None
    return requests


def check_group(requests: Sequence[FundingRequest]) -> None:
    """Raise InvalidArgumentError unless the requests can be all or nothing."""
    for position, request in enumerate(requests):
        if request.kind in ENDINGS:
            raise InvalidArgumentError(
                f"funding {position}: kind: posting or voiding a withdrawal cannot be all or nothing; send it by itself"
            )
        if bool(request.number) != bool(requests[0].number):
            raise InvalidArgumentError(
                f"funding {position}: number: {request.number} follows {requests[0].number}; "
                "give a source and a number to every instruction of a group, or to none"
            )


def translate(engine: MatchingEngine, funding: pb.Funding) -> FundingRequest | FundingFault:
    """The request, or what is wrong with its terms; InvalidArgumentError if its source or its number is invalid."""
    _check_source(funding)
    kind = int(funding.kind)
    if kind in ENDINGS:
        return FundingRequest(kind, funding.source, funding.number)
    if not MovementKind.DEPOSIT <= kind <= MovementKind.WITHDRAWAL_VOIDED:
        return FundingFault(_INVALID_INSTRUCTION, f"kind: {kind} is not from 1 to {MovementKind.WITHDRAWAL_VOIDED:d}")
    if funding.invalid:
        return FundingFault(_INVALID_INSTRUCTION, funding.invalid[:_MAX_FAULT_TEXT])
    to_account = funding.to_account if kind == MovementKind.TRANSFER else 0
    if kind == MovementKind.TRANSFER and to_account == funding.account:
        text = f"to_account: {to_account} is the account that pays; a transfer needs another one"
        return FundingFault(Reason.SAME_ACCOUNT.name, text)
    asset = engine.find_asset(funding.asset)
    if asset is None:
        return unknown_asset(funding.asset)
    units, reason = parse_units(funding.amount, asset.decimals, MAX_AMOUNT_UNITS - 1)
    if reason:
        return _invalid_amount(asset, funding.amount, reason)
    source = funding.source or AUTO_SOURCE
    return FundingRequest(kind, source, funding.number, funding.account, asset.number, units, to_account)


def _check_source(funding: pb.Funding) -> None:
    is_ending = int(funding.kind) in ENDINGS
    if not (funding.source or funding.number or is_ending):
        return
    check_name("source", funding.source, MAX_NAME_BYTES)
    if not funding.number:
        raise InvalidArgumentError(
            f"number: 0 is not from 1 on; source {funding.source} needs the number of the instruction"
        )
    if funding.source == AUTO_SOURCE and not is_ending:
        raise InvalidArgumentError(f"source: {AUTO_SOURCE} is numbered by the exchange; choose another name")


def unknown_asset(symbol: str) -> FundingFault:
    """The fault of a funding whose asset does not exist."""
    return FundingFault(Reason.UNKNOWN_ASSET.name, _not_an_asset("asset", symbol))


def _invalid_amount(asset: Asset, text: str, reason: Reason) -> FundingFault:
    rules = {
        Reason.QUANTITY_MALFORMED: "is not a decimal number such as 1000 or 0.5",
        Reason.QUANTITY_TOO_PRECISE: f"has more than the {asset.decimals} decimals of {asset.symbol}",
        Reason.QUANTITY_OVERFLOW: f"is not below {MAX_AMOUNT_UNITS // 10**asset.decimals} {asset.symbol}",
    }
    rule = rules.get(reason, "is not above 0")
    return FundingFault(Reason.INVALID_AMOUNT.name, f"amount: {text[:MAX_TEXT]!r} {rule}")


def wire_outcome(engine: MatchingEngine, request: FundingRequest, outcome: MoneyOutcome) -> pb.FundingOutcome:
    """What has become of a funding."""
    wire = pb.FundingOutcome(source=request.source, number=request.number or outcome.number, repeated=outcome.is_repeat)
    if outcome.reason:
        asset = engine.asset(request.asset)
        wire.reason, wire.text = explain(
            engine,
            outcome,
            source=wire.source,
            number=wire.number,
            next=outcome.number,
            amount=asset and f"{format_units(request.amount, asset.decimals)} {asset.symbol}",
            other_ending="voided" if request.kind == MovementKind.WITHDRAWAL_POSTED else "posted",
        )
    return wire


# --- busts ---------------------------------------------------------------------------------


async def pack_bust(node: RaftNode, request: pb.BustRequest) -> bytes:
    """The batch that busts a trade, with its terms from the node's journal."""
    exchange, trade_id = recorded_exchange_of(node), request.trade_id
    if not 0 < trade_id <= engine_of(node).totals()[2]:
        raise NotFoundError(f"trade_id: there has been no trade {trade_id}")
    rows: Sequence[bytes] = ()
    if exchange is not None:
        rows = (await asyncio.to_thread(exchange.journal.read, queries.parties, trade_id, exchange.index)).rows
    if exchange is None or not rows:
        raise NotFoundError(
            f"trade_id: the journal of the leader does not keep trade {trade_id}; let a node lead that does, "
            "or correct the balances by transfers"
        )
    cover = request.covering_account if request.HasField("covering_account") else None
    fills = [unpack_full_report(row) for row in rows]
    orders = await asyncio.to_thread(exchange.journal.read, _last_reports, fills, exchange.index)
    return money_codec.pack_bust(fills, cover, orders)


def _last_reports(view: JournalView, fills: Sequence[FullReport], until: int) -> list[FullReport]:
    """The last report of each fill's order, unless a later one may be in a gap of the journal."""
    asked = (ReportQuery(account=fill.account, order_id=fill.order_id) for fill in fills)
    pages = (queries.last_report(view, query, until) for query in asked)
    return [unpack_full_report(row) for page in pages if not page.complete_since for row in page.rows]


def explain_bust(engine: MatchingEngine, request: pb.BustRequest, outcome: MoneyOutcome) -> tuple[str, str]:
    """Why a trade was not busted."""
    if outcome.reason == Reason.UNITS_DO_NOT_FIT:
        return Reason.UNITS_DO_NOT_FIT.name, f"trade {request.trade_id} is no whole number of today's ticks and lots"
    reason, text = explain(engine, outcome, trade_id=request.trade_id)
    if outcome.reason != Reason.INSUFFICIENT_FUNDS:
        return reason, text
    if not request.HasField("covering_account"):
        text += "; a covering account can pay the rest"
    if reserved := engine.reserved(outcome.account, outcome.asset):
        asset = engine.assets[outcome.asset - 1]
        text += (
            f"; open withdrawals have locked {format_units(reserved, asset.decimals)} {asset.symbol} more, so void "
            "those that have not been paid (`matchengine asset status` lists them)"
        )
    return reason, text
