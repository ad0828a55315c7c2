"""Decode: turn the fixed-size records of a batch into commands.

An order's attributes and conditions do not fit into its command record, so they travel in records of their own just
before it.  Decoding joins them, and drops the fields that the feature level does not know.
"""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    Attributes,
    CommandRecord,
    Conditions,
    unpack_attributes,
    unpack_conditions,
)
from matchengine.exchange.full_reports import SELF_TRADE_BITS
from matchengine.exchange.layout import COMMAND, CONDITIONS_MARK
from matchengine.exchange.reference.orders import Order
from matchengine.exchange.types import (
    FLOATING,
    AttributeFlag,
    CommandType,
    ConditionFlag,
    OrderFlag,
    OrdType,
    ReplaceFlag,
    TimeInForce,
)

NO_ATTRIBUTES: Final = Attributes()

STOPS: Final = (OrdType.STOP, OrdType.STOP_LIMIT)
_LIMITS: Final = (OrdType.LIMIT, OrdType.STOP_LIMIT)
LASTING: Final = (TimeInForce.DAY, TimeInForce.GTC, TimeInForce.GTD)
IMMEDIATE: Final = (TimeInForce.IOC, TimeInForce.FOK)


class DecodedCommand(CommandRecord, frozen=True, gc=False):
    """A command, whose fields may have any values until it is checked."""

    @property
    def self_trade(self) -> int:
        """The SelfTrade value in the flags."""
        if not self.flags:
            return 0
        return (self.flags & SELF_TRADE_BITS) // OrderFlag.SELF_TRADE

    @property
    def is_post_only(self) -> bool:
        """Whether the order is post-only: it must not take liquidity."""
        return bool(self.flags and self.flags & OrderFlag.POST_ONLY)

    @property
    def is_stop(self) -> bool:
        """Whether the order waits for a stop price."""
        return self.ord_type in STOPS

    @property
    def has_limit(self) -> bool:
        """Whether the order type is LIMIT or STOP_LIMIT."""
        return self.ord_type in _LIMITS

    @property
    def lasts(self) -> bool:
        """Whether the order is a limit or stop order with a time in force of DAY, GTC or GTD."""
        return self.ord_type != OrdType.MARKET and self.time_in_force in LASTING

    @property
    def can_rest(self) -> bool:
        """Whether the order type and the time in force let an unfilled remainder rest at a price."""
        return self.has_limit and self.time_in_force not in IMMEDIATE

    @property
    def floating_peg(self) -> int:
        """The peg of an order whose price follows the book, or 0."""
        if self.attributes and self.attributes.peg > FLOATING:
            return self.attributes.peg
        return 0

    @property
    def distance(self) -> int:
        """The distance of a trailing stop: ticks if positive, basis points if negative; 0 for other orders."""
        return self.attributes.signed_trail if self.attributes else 0

    @property
    def activation(self) -> int:
        """The activation price of a trailing stop, or 0."""
        return self.attributes.activation_price if self.attributes else 0

    @property
    def min_quantity(self) -> int:
        """The minimum quantity, or 0."""
        return self.attributes.min_lots if self.attributes else 0

    @property
    def peg(self) -> int:
        """The peg, floating or not, or 0."""
        return self.attributes.peg if self.attributes else 0

    def has(self, flag: AttributeFlag) -> bool:
        """Whether ``flag`` is set in the command's attributes."""
        return bool(self.attributes and self.attributes.flags & flag)

    def has_condition(self, flag: ConditionFlag) -> bool:
        """Whether ``flag`` is set in the command's conditions."""
        return bool(self.conditions and self.conditions.flags & flag)

    @property
    def stated_attributes(self) -> Attributes | None:
        """The attributes as full reports show them: None if every field has its default."""
        return None if self.attributes == NO_ATTRIBUTES else self.attributes

    def new_price(self, order: Order) -> int:
        """The price that an order has after this REPLACE."""
        return order.price if self.flags & OrderFlag.KEEP_PRICE else self.price

    def new_leaves(self, order: Order) -> int:
        """The order's LeavesQty after this REPLACE; negative if more than the new quantity is already filled."""
        if self.flags & OrderFlag.KEEP_QUANTITY:
            return order.leaves
        if self.flags & OrderFlag.QUANTITY_IS_LEAVES:
            return self.quantity
        # FIX's OrderQty is the whole quantity of the order, including what is filled already.
        return self.quantity - order.cum

    def new_stop(self, order: Order) -> int:
        """The stop price that an order has after this REPLACE."""
        return self.attributes.stop_price if self.attributes else order.stop

    def has_replace_flag(self, flag: ReplaceFlag, level: int) -> bool:
        """Whether this is a REPLACE with ``flag`` set; always False below the level KEPT_CHOICES.

        A REPLACE has no order type, so that field holds such flags.
        """
        if self.type != CommandType.REPLACE or level < levels.KEPT_CHOICES:
            return False
        return self.ord_type & flag == flag

    def kept_choices(self, level: int) -> int:
        """The mask of the flags that a REPLACE inherits from its order."""
        kept = 0
        if self.has_replace_flag(ReplaceFlag.KEEP_SELF_TRADE, level):
            kept |= SELF_TRADE_BITS
        if self.has_replace_flag(ReplaceFlag.KEEP_POST_ONLY, level):
            kept |= OrderFlag.POST_ONLY
        return kept


def decode(batch: bytes, level: int) -> Iterator[DecodedCommand]:
    """The commands of a batch, each joined with the attribute and condition records that precede it."""
    attributes = None
    conditions = None
    # Below feature level ORDER_ATTRIBUTES, an attribute record counts as a command of an unknown type.
    terms_type = CommandType.TERMS if level >= levels.ORDER_ATTRIBUTES else None
    for start in range(BATCH_HEADER_BYTES, len(batch), COMMAND_BYTES):
        command = _unpack_command(batch, start, attributes, conditions)
        if command.type != terms_type:
            yield command
            attributes = None
            conditions = None
        # A marker in the ``side`` byte distinguishes a condition record from an attribute record.
        elif command.side == CONDITIONS_MARK and level >= levels.CONDITIONS:
            conditions = _known_conditions(unpack_conditions(batch, start), level)
        else:
            attributes = _known_attributes(unpack_attributes(batch, start), level)


def _unpack_command(
    batch: bytes, start: int, attributes: Attributes | None, conditions: Conditions | None
) -> DecodedCommand:
    record = COMMAND.unpack_from(batch, start)
    kind, side, shared_byte, flags, instrument, account, invalid, cl_ord_id, orig_cl_ord_id, price, quantity = record
    return DecodedCommand(
        type=kind,
        side=side,
        ord_type=shared_byte & 0x0F,
        time_in_force=shared_byte >> 4,
        flags=flags,
        instrument=instrument,
        account=account,
        invalid=invalid,
        cl_ord_id=cl_ord_id,
        orig_cl_ord_id=orig_cl_ord_id,
        price=price,
        quantity=quantity,
        attributes=attributes,
        conditions=conditions,
    )


def _known_attributes(attributes: Attributes, level: int) -> Attributes:
    """The attributes without the fields that a level ignores."""
    if level < levels.ATTRIBUTE_FLAGS:
        attributes = replace(attributes, flags=0)
    if level < levels.LINKED_ORDERS:
        attributes = replace(attributes, trail=0, peg=0, peg_offset=0, oco_leg=0)
    return attributes


def _known_conditions(conditions: Conditions, level: int) -> Conditions:
    """The conditions without the fields that a level ignores."""
    if level < levels.OPEN_ORDER_LIMITS:
        return replace(conditions, max_orders=0, max_stop_orders=0, max_oco_pairs=0)
    return conditions
