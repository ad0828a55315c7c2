"""Turns the keywords of orders and rules into the engine's command records.

Each value is validated here, and keywords that exclude each other are refused.  All other rules for a valid order are
left to the engine, so that they exist only once.
"""

from collections.abc import Mapping
from typing import Any, Final

from matchengine.book import arguments
from matchengine.book.arguments import BookRules, BookTerms, parse_choice, parse_client_id, parse_flag, parse_whole
from matchengine.book.scales import Number, Scale, shared_scale, shown
from matchengine.book.times import parse_time
from matchengine.exchange.bounds import RULES
from matchengine.exchange.codec import Attributes, CommandRecord, pack_batch, pack_setting
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import (
    FLOATING,
    MAX_INT64,
    AttributeFlag,
    CommandType,
    OrderFlag,
    OrdType,
    ReplaceFlag,
    Rule,
    TimeInForce,
    Trail,
    Unit,
)

#: The number of a book's only instrument.
INSTRUMENT: Final = 1

#: The scale of a trail in percent.
PERCENT: Final = Scale("step", 1, 2)
_MAX_PEG_OFFSET: Final = 2**31 - 1
#: The ``BookTerms`` that fit into the command record.  All other terms need an attribute record.
_COMMAND_TERMS: Final = frozenset({"time_in_force", "post_only", "self_trade"})


class Commands:
    """Builds command records for a book with these scales.  The caller adds the account and the ids."""

    def __init__(self, prices: Scale, quantities: Scale) -> None:
        self.prices = prices
        self.quantities = quantities
        decimals = prices.decimals + quantities.decimals
        self._amounts = shared_scale("tick times lot", prices.units * quantities.units, decimals)

    def new_order(
        self, ord_type: OrdType, side: object, quantity: Any, price: Any, given: Mapping[str, Any], oco_leg: int
    ) -> CommandRecord:
        """Build a LIMIT or MARKET order, which becomes STOP_LIMIT or STOP if it has a stop price or a trail."""
        arguments.check_keywords(given, BookTerms.__annotations__)
        terms = {name: value for name, value in given.items() if value is not None}
        has_price = ord_type == OrdType.LIMIT and (price is not None or "peg" not in terms)
        if "stop_price" in terms or "trail" in terms:
            ord_type = OrdType.STOP if ord_type == OrdType.MARKET else OrdType.STOP_LIMIT
        return CommandRecord(
            CommandType.NEW,
            side=parse_choice("side", side, arguments.SIDES),
            ord_type=ord_type,
            time_in_force=_time_in_force(ord_type, terms),
            flags=_protections(terms.get("post_only"), terms.get("self_trade")),
            instrument=INSTRUMENT,
            price=self.prices.count("price", price) if has_price else 0,
            quantity=self.size(quantity, terms.get("amount")),
            attributes=None if terms.keys() <= _COMMAND_TERMS else self._attributes(terms, oco_leg),
        )

    def size(self, quantity: Any, amount: Number | None) -> int:
        """A new order's quantity in lots, or its amount in ticks times lots."""
        if amount is None:
            return self.quantities.count("quantity", quantity)
        if quantity is not None:
            raise ValueError(f"amount: {shown(amount)} excludes a quantity; give only one of them")
        # An amount is only a maximum, so round it down instead of requiring an exact multiple.
        budget = self._amounts.steps_in("amount", amount)
        return int(budget) if 1 <= budget <= MAX_INT64 else self._amounts.count("amount", amount)

    def peg_offset(self, offset: Number) -> int:
        """An offset in ticks, which may be negative."""
        return self.prices.count("peg_offset", offset, -_MAX_PEG_OFFSET, _MAX_PEG_OFFSET)

    def _attributes(self, terms: Mapping[str, Any], oco_leg: int) -> Attributes | None:
        trail, stop = self._stop(terms)
        flags, minimum_or_start = self._minimum_or_start(terms)
        if parse_flag("take_profit", terms.get("take_profit")):
            flags |= AttributeFlag.TAKE_PROFIT
        if "amount" in terms:
            flags |= AttributeFlag.BY_AMOUNT
        peg = parse_choice("peg", terms.get("peg", 0), arguments.PEGS)
        attributes = Attributes(
            trail=trail,
            peg=peg + FLOATING if parse_flag("floating", terms.get("floating")) else peg,
            peg_offset=self.peg_offset(terms.get("peg_offset", 0)),
            stop_price=stop,
            display_quantity=_count(self.quantities, "display_quantity", terms.get("display_quantity")),
            min_quantity=minimum_or_start,
            expire_time=parse_time("expire_time", terms.get("expire_time", 0)),
            oco_leg=oco_leg,
            flags=flags,
        )
        return None if attributes == Attributes() else attributes

    def _stop(self, terms: Mapping[str, Any]) -> tuple[Trail, int]:
        trail = terms.get("trail")
        if trail is None:
            return Trail.PRICE, _count(self.prices, "stop_price", terms.get("stop_price"))
        if isinstance(trail, str) and trail.endswith("%"):
            return Trail.PERCENT, PERCENT.count("trail", trail[:-1])
        return Trail.TICKS, self.prices.count("trail", trail)

    def _minimum_or_start(self, terms: Mapping[str, Any]) -> tuple[int, int]:
        """The flags and the value for the attribute record's ``min_quantity`` field.

        That field holds one of ``min_quantity``, ``activation_price`` or a trailing stop's ``stop_price``, and the
        flags say which.
        """
        meanings = {"min_quantity": (0, self.quantities), "activation_price": (AttributeFlag.ACTIVATION, self.prices)}
        if "trail" in terms:
            meanings["stop_price"] = (AttributeFlag.ACTIVATION | AttributeFlag.AFTER_LOSS, self.prices)
        given = [name for name in meanings if name in terms]
        if not given:
            return 0, 0
        name, *others = given
        if others:
            raise ValueError(f"{name}: {shown(terms[name])} excludes {others[0]}; give only one of them")
        flags, scale = meanings[name]
        return flags, scale.count(name, terms[name])

    def replacement(
        self,
        *,
        quantity: Number | None,
        price: Number | None,
        stop_price: Number | None,
        quantity_is_leaves: bool,
        lose_place: bool,
        post_only: bool | None,
        self_trade: object,
        new_cl_ord_id: object = None,
    ) -> CommandRecord:
        """Build a REPLACE; an argument that is None keeps the order's current value."""
        flags = {
            OrderFlag.QUANTITY_IS_LEAVES: parse_flag("quantity_is_leaves", quantity_is_leaves),
            OrderFlag.LOSE_PLACE: parse_flag("lose_place", lose_place),
            OrderFlag.KEEP_PRICE: price is None,
            OrderFlag.KEEP_QUANTITY: quantity is None,
        }
        mode: int = ReplaceFlag.SET_CHOICES
        if post_only is None:
            mode |= ReplaceFlag.KEEP_POST_ONLY
        if self_trade is None:
            mode |= ReplaceFlag.KEEP_SELF_TRADE
        stop = _count(self.prices, "stop_price", stop_price)
        return CommandRecord(
            CommandType.REPLACE,
            ord_type=mode,
            flags=sum(flag for flag, is_set in flags.items() if is_set) | _protections(post_only, self_trade),
            price=_count(self.prices, "price", price),
            quantity=_count(self.quantities, "quantity", quantity),
            cl_ord_id=0 if new_cl_ord_id is None else parse_client_id("new_cl_ord_id", new_cl_ord_id),
            attributes=Attributes(stop_price=stop) if stop else None,
        )

    def rules(self, given: Mapping[str, Any]) -> bytes:
        """The batch that sets these rules.  The phase comes last, so that it begins with the other rules in force."""
        arguments.check_keywords(given, BookRules.__annotations__)
        values = {Rule[name.upper()]: self._rule_value(name, value) for name, value in given.items()}
        in_order = sorted(values, key=lambda rule: (rule == Rule.PHASE, rule))
        records = [pack_setting(CommandType.SET_RULE, rule, values[rule], INSTRUMENT) for rule in in_order]
        return pack_batch(b"".join(records), KIND_RULES)

    def _rule_value(self, name: str, value: Any) -> int:
        if name == "phase":
            return parse_choice(name, value, arguments.PHASES)
        if name == "closes_at":
            return parse_time(name, value or 0)
        bounds = RULES[Rule[name.upper()]]
        scales = {Unit.TICKS: self.prices, Unit.LOTS: self.quantities, Unit.AMOUNT: self._amounts}
        if bounds.unit in scales:
            return scales[bounds.unit].count(name, value or 0, lowest=0)
        return parse_flag(name, value) if bounds.highest == 1 else parse_whole(name, value, highest=bounds.highest)


def _count(scale: Scale, field: str, value: Number | None) -> int:
    return 0 if value is None else scale.count(field, value)


def _time_in_force(ord_type: OrdType, terms: Mapping[str, Any]) -> int:
    expires = "expire_time" in terms
    given = terms.get("time_in_force", "ioc" if ord_type == OrdType.MARKET and not expires else "gtc")
    time_in_force = parse_choice("time_in_force", given, arguments.TIMES_IN_FORCE)
    if expires and time_in_force not in (TimeInForce.GTC, TimeInForce.GTD):
        raise ValueError(f"time_in_force: {shown(given)} excludes an expire_time; give only one of them")
    return TimeInForce.GTD if expires else time_in_force


def _protections(post_only: object, self_trade: object) -> int:
    flags = 0 if self_trade is None else parse_choice("self_trade", self_trade, arguments.SELF_TRADES)
    return flags * OrderFlag.SELF_TRADE | parse_flag("post_only", post_only) * OrderFlag.POST_ONLY
