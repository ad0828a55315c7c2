"""Checks an order without sending it, by the rules of the reference book."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from matchengine.exchange.bounds import RULE_UNITS
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.decimals import parse_amount, parse_price, parse_quantity
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.reference.checks import Checks
from matchengine.exchange.reference.commands import decode
from matchengine.exchange.reference.rules import Rules
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import Rule, Unit
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.typed_commands import pack_commands
from matchengine.venue.typed_records import reason_name

_PARSERS: Final = {Unit.TICKS: parse_price, Unit.LOTS: parse_quantity, Unit.AMOUNT: parse_amount}


def broken_rule(order: pb.NewOrder, status: pb.InstrumentStatusResponse) -> str:
    """The reason for which an instrument rejects an order, whatever its book and the account have; or ``""``."""
    state = State(NEWEST_LEVEL)
    state.time, book = status.exchange_time, state.open_book()
    instrument = replace(instrument_of(status.instrument), number=book.instrument)
    _set_rules(book.rules, status.rules, instrument)
    typed = pb.Command(new_order=order)
    # The books know client ids by their numbers.
    typed.new_order.cl_ord_id, typed.new_order.text_id = order.cl_ord_id or number_of(order.text_id), ""
    (command,) = decode(pack_commands([typed], lambda _symbol: instrument, state.level), state.level)
    return reason_name(Checks(state).filters(command))


def _set_rules(rules: Rules, typed: pb.InstrumentRules, instrument: Instrument) -> None:
    rules[Rule.PHASE], rules[Rule.PRICE_DIGITS] = typed.phase, typed.price_digits
    for field, value in typed.ListFields():
        if field.number in RULE_UNITS:
            rules[field.number] = _PARSERS[RULE_UNITS[Rule(field.number)]](instrument, value)[0]
    for entry in typed.price_steps.split():
        rules.add_step(*(parse_price(instrument, text)[0] for text in entry.split(":")))
