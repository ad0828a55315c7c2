"""Tries what a venue file declares on an exchange of its own, so that the rules are those of the nodes."""

from typing import Any, cast

from matchengine.exchange.codec import unpack_definition, unpack_listed
from matchengine.exchange.decimals import (
    MAX_TEXT,
    format_amount,
    format_price,
    format_quantity,
    format_rare_units,
    format_units,
    parse_price,
)
from matchengine.exchange.futures.contracts import FUNDING_DECIMALS, pack_listing
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import MAX_INSTRUMENTS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import unpack_outcomes
from matchengine.exchange.types import Reason
from matchengine.up.venue_file.model import BracketEntry
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import futures_pb2
from matchengine.venue.client import fundings
from matchengine.venue.client.account_fees import fees_request
from matchengine.venue.client.futures import DEFAULT_BRACKETS
from matchengine.venue.server import funding
from matchengine.venue.server.account_fees import pack_fees
from matchengine.venue.server.accounts import pack_limits, wire_account
from matchengine.venue.server.contract_views import wire_contract
from matchengine.venue.server.futures import find_market, parse_funding_rate, parse_terms
from matchengine.venue.server.instrument_rules import check_fees, pack_instrument, pack_rules, parse_step, wire_rules
from matchengine.venue.server.translation import refusal


def rule_of(rules: pb.InstrumentRules, name: str) -> Any:
    """A rule in an instrument's status, as ``set_rules`` takes it."""
    return rules.maker_fee - rules.maker_rebate if name == "maker_fee" else getattr(rules, name)


def limits_of(account: pb.AccountResponse, symbol: str) -> pb.AccountLimits:
    """The limits of an account in an instrument, or with "" those in all."""
    listed = (each.limits for each in account.positions if each.symbol == symbol and not each.delisted)
    return next(listed, pb.AccountLimits()) if symbol else account.limits


def terms_of(contract: futures_pb2.Contract) -> dict[str, Any]:
    """The terms of a contract, as ``list_contract`` takes them."""
    terms = {field.name: getattr(contract.terms, field.name) for field in contract.terms.DESCRIPTOR.fields}
    brackets = [BracketEntry(each.cap, each.max_leverage, each.maintenance_rate) for each in contract.terms.brackets]
    return terms | {"brackets": brackets}


def spelt_rate(rate: str) -> str:
    """A funding rate as a cluster would show it; raises InvalidArgumentError for a rate that it would refuse."""
    return format_rare_units(parse_funding_rate(rate), FUNDING_DECIMALS)


def amount_decimals(tick: str, lot: str) -> int:
    """The decimals of tick times lot, which the quote asset needs."""
    tick_units, tick_decimals = parse_step("tick", tick)
    lot_units, lot_decimals = parse_step("lot", lot)
    smallest = format_units(tick_units * lot_units, tick_decimals + lot_decimals)
    return len(smallest.partition(".")[2].rstrip("0"))


class Rehearsal:
    """An empty exchange.  Its methods return values as a cluster would show them.

    They raise ValueError or InvalidArgumentError, whose text begins with the field.
    """

    def __init__(self) -> None:
        self._engine = MatchingEngine(kernel=False)

    def _instrument(self, symbol: str) -> Instrument:
        return cast("Instrument", self._engine.find_instrument(symbol))

    def _set(self, batch: bytes) -> None:
        if reason := refusal(self._engine.execute(batch, 0)):
            raise ValueError(f"the exchange would refuse this: {reason}")

    def add_asset(self, symbol: str, decimals: int) -> None:
        """Create an asset."""
        request = pb.AddAssetRequest(symbol=symbol, decimals=decimals)
        (outcome,) = unpack_outcomes(self._engine.execute(funding.pack_asset(request), 0))
        if outcome.reason:
            raise ValueError(funding.explain_asset(self._engine, request, outcome)[1])

    def add_instrument(self, symbol: str, tick: str, lot: str) -> None:
        """Create an instrument."""
        self._require_room()
        self._engine.execute(pack_instrument(symbol, tick, lot), 0)

    def list_contract(self, symbol: str, tick: str, lot: str, terms: dict[str, Any]) -> futures_pb2.Contract:
        """Create a contract with these arguments of the client's ``list_contract``, and any valid other terms."""
        self._require_room()
        asset = funding.find_asset(self._engine, "asset", terms["asset"])
        brackets = [BracketEntry(*each)._asdict() for each in terms.get("brackets", DEFAULT_BRACKETS)]
        fields: dict[str, Any] = {"funding_hours": 8} | terms | {"brackets": brackets}
        given = futures_pb2.ContractTerms(**fields)
        listing = pack_listing(unpack_definition(pack_instrument(symbol, tick, lot)), parse_terms(given, asset))
        _, reason = unpack_listed(self._engine.execute(listing, 0))
        if (needed := amount_decimals(tick, lot)) > asset.decimals:
            remedy = f"give {asset.symbol} {needed} decimals, or make the tick larger"
            raise ValueError(f"tick: tick times lot has more decimals than the {asset.decimals} of the asset; {remedy}")
        if reason:
            raise ValueError(f"the exchange would refuse this: {Reason(reason).name}")
        return wire_contract(self._engine, find_market(self._engine, symbol), with_fundings=False)

    def _require_room(self) -> None:
        if len(self._engine.instruments) == MAX_INSTRUMENTS:
            raise ValueError(f"an exchange has at most {MAX_INSTRUMENTS} instruments")

    def steps(self, symbol: str) -> tuple[str, str]:
        """The tick and the lot of an instrument."""
        return format_price(self._instrument(symbol), 1), format_quantity(self._instrument(symbol), 1)

    def set_assets(self, symbol: str, base: str, quote: str, fee_mode: str, max_fee: int) -> None:
        """Name the assets of an instrument."""
        instrument, mode = self._instrument(symbol), f"FEE_MODE_{fee_mode.upper()}"
        assets = pb.InstrumentAssets(base=base, quote=quote, fee_mode=mode, max_fee=max_fee)
        (outcome,) = unpack_outcomes(self._engine.execute(funding.pack_naming(self._engine, instrument, assets), 0))
        if outcome.reason == Reason.UNITS_DO_NOT_FIT:
            for field, what, size, asset in (
                ("lot", "a lot", format_quantity(instrument, 1), base),
                ("tick", "tick times lot", format_amount(instrument, 1), quote),
            ):
                has = funding.find_asset(self._engine, field, asset).decimals
                if (needed := funding.needed_decimals(size)) > has:
                    remedy = f"give {asset} {needed} decimals, or make the {field} larger"
                    raise ValueError(f"{field}: {what} is {size} {asset}, but {asset} has {has} decimals; {remedy}")
        if outcome.reason:
            raise ValueError(funding.explain_naming(self._engine, instrument, assets, outcome)[1])

    def set_rule(self, symbol: str, name: str, value: Any) -> Any:
        """Set one rule of an instrument."""
        instrument = self._instrument(symbol)
        fields: dict[str, Any] = {"maker_rebate": -value} if name == "maker_fee" and value < 0 else {name: value}
        rules = pb.InstrumentRules(**fields)
        check_fees(self._engine.instrument_assets(instrument.number), rules)
        self._set(pack_rules(instrument, rules))
        return rule_of(wire_rules(self._engine, instrument), name) if isinstance(value, str) else value

    def set_limit(self, symbol: str, name: str, value: str) -> str:
        """Set one limit of an account in an instrument."""
        fields: dict[str, Any] = {name: value}
        self._set(pack_limits(1, self._instrument(symbol), pb.AccountLimits(**fields)))
        return str(getattr(limits_of(wire_account(self._engine, 1), symbol), name))

    def check_own_rate(self, symbol: str, name: str, rate: int | None) -> None:
        """Set one fee rate of an account in an instrument."""
        self._set(pack_fees(self._engine, self._instrument(symbol), fees_request(1, symbol, {name: rate})))

    def price(self, symbol: str, price: str) -> str:
        """A price in an instrument."""
        ticks, reason = parse_price(self._instrument(symbol), price)
        if reason:
            raise ValueError(f"price: {price[:MAX_TEXT]!r} breaks the rule {reason.name}")
        return format_price(self._instrument(symbol), ticks)

    def amount(self, asset: str, amount: str) -> str:
        """The amount of a deposit."""
        (request,) = funding.parse_fundings(self._engine, [fundings.deposit(1, asset, amount)])
        return format_units(request.amount, funding.find_asset(self._engine, "asset", asset).decimals)
