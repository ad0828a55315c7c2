"""The one adapter through which a gateway serves older feature levels.

Below level 6.7 a batch has no table, so each request goes alone.  Below machine level 9, reads and plain commands
replace the conditions of commands.  They reject what the exchange would reject, but a trade or another order can come
between a read and its command.

Rules of this file.  A request may be repeated at another level, or at a gateway from before conditions.  So each step
has the same idempotency key at all levels, and a cancellation with a new order takes both of its keys.  What is read
may be the effect of the first execution, so a rejected step still asks for the first response to its key.  A
rejection after a read leaves no report, so its repetition learns only that it was refused.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from decimal import Decimal
from functools import partial
from itertools import pairwise
from typing import Final

from matchengine.exchange.full_reports import ReportType
from matchengine.exchange.levels import CONDITIONS, LOSS_ACTIVATIONS, OPEN_ORDER_LIMITS, TWO_STOP_LEGS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import report_of
from matchengine.venue.client.order_checks import broken_rule, exceeded_limit, find_order, is_reached, read_status
from matchengine.venue.client.order_tracker import client_id
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_commands import PACKING_GATEWAYS
from matchengine.venue.typed_records import ReportRow

#: Sends commands under the idempotency key of one step, and returns the reports of the first response to that key.
type Step = Callable[[Sequence[pb.Command]], Awaitable[list[ReportRow]]]

#: In the place of the exchange's reason: a gateway has refused the request when it first came.
REFUSED_BEFORE: Final = "REFUSED_BEFORE"


def has_tables(level: int, *, has_deadlines: bool) -> bool:
    """Whether batches can have a table of requests, which comes with the same library level as deadlines."""
    return has_deadlines and level >= PACKING_GATEWAYS


def is_needed(level: int) -> bool:
    """Whether commands have to pass through this adapter at a machine level."""
    return level < OPEN_ORDER_LIMITS


def needed_level(commands: Sequence[pb.Command]) -> tuple[int, str]:
    """The machine level for what no read can replace in one order or an OCO pair, and words for it; or 0."""
    orders = [command.new_order for command in commands if command.HasField("new_order")]
    if sum(bool(order.stop_price or order.trail) for order in orders) > 1:
        return TWO_STOP_LEGS, "an OCO list with a take-profit leg"
    if any(order.trail and order.stop_price for order in orders):
        return LOSS_ACTIVATIONS, "a trailing stop loss with a stop price"
    return 0, ""


async def execute(commands: Sequence[pb.Command], level: int, reader: ExchangeReader, step: Step) -> list[ReportRow]:
    """The reports of a command with conditions, and of those that are linked to it, at this machine level."""
    first = commands[0]
    if not first.HasField("conditions"):
        return await step(commands) or [rejection_of(first, REFUSED_BEFORE)]
    reason = await exceeded_limit(reader, first)
    commands = [_without_limits(command) for command in commands]
    if level < CONDITIONS and not reason:
        make_plain = _plain_orders if first.HasField("new_order") else _plain_change
        commands, reason = await make_plain(commands, reader)
    return await step([] if reason else commands) or [rejection_of(first, reason or _earlier_reason(first, level))]


async def cancel_and_place(
    command: pb.Command, level: int, reader: ExchangeReader, cancel_step: Step, order_step: Step
) -> list[ReportRow]:
    """The reports of a new order with ``cancel_first``."""
    if (reason := await exceeded_limit(reader, command)) and not await cancel_step([]):
        return [rejection_of(command, reason)]
    command = _without_limits(command)
    if level >= CONDITIONS:
        return await in_both_steps(command, cancel_step, order_step)
    wanted = command.conditions
    symbol = command.new_order.symbol
    own_command = partial(pb.Command, account=command.account, trader=command.trader, conditions=wanted)
    status = await read_status(reader, symbol)
    reason = broken_rule(command.new_order, status) if status else "UNKNOWN_INSTRUMENT"
    if not (reason or wanted.cancel_if_too_fast) and (await reader.account_status()).limits.max_rate:
        reason = "UNKNOWN_COMMAND"  # no read tells whether the account has used up its rate
    if reason and not await cancel_step([]):
        return [rejection_of(command, reason)]
    reports = await execute([own_command(symbol=symbol, cancel=wanted.cancel_first)], level, reader, cancel_step)
    has_order = any(report.exec_type in (ReportType.NEW, ReportType.REJECTED) for report in reports)
    may_place = reports[0].exec_type == ReportType.CANCELED or wanted.allow_cancel_failure
    if has_order or not may_place:
        return reports
    return reports + await execute([own_command(new_order=command.new_order)], level, reader, order_step)


def in_both_steps(command: pb.Command, cancel_step: Step, order_step: Step) -> Awaitable[list[ReportRow]]:
    """Queue an order with ``cancel_first`` under both keys that it has below machine level 8; awaits its reports.

    Both requests travel together.  The empty one keeps a repetition in two steps from entering the order again.
    """
    # A task at once, because the next line raises if the command cannot be queued.
    placing = asyncio.ensure_future(order_step([]))
    both = asyncio.gather(placing, cancel_step([command]))

    async def reports() -> list[ReportRow]:
        placed, canceled = await both
        if canceled:
            return canceled + placed
        if not placed:
            return [rejection_of(command, REFUSED_BEFORE)]
        # The first execution had two steps, so it was below the level of conditions.
        cancel = pb.Command(cancel=command.conditions.cancel_first, conditions=command.conditions)
        return [rejection_of(cancel, _earlier_reason(cancel, CONDITIONS - 1)), *placed]

    return reports()


def rejection_of(command: pb.Command, reason: str) -> ReportRow:
    """The report for a command that a gateway has kept from the exchange."""
    exec_type = ReportType.REJECTED if command.HasField("new_order") else ReportType.CANCEL_REJECTED
    return ReportRow(exec_type=exec_type, reason=reason)


def _earlier_reason(command: pb.Command, level: int) -> str:
    """Why a read has rejected the first execution of a command that passes now, if only one reason is possible."""
    wanted = command.conditions
    has_both_ids = bool(wanted.order_id and command.cancel.orig_text_id)
    is_plain_cancel = command.HasField("cancel") and not (wanted.required_status or has_both_ids)
    return "UNKNOWN_ORDER" if level < CONDITIONS and is_plain_cancel else REFUSED_BEFORE


def _without_limits(command: pb.Command) -> pb.Command:
    copy = pb.Command.FromString(command.SerializeToString())
    if copy.HasField("conditions"):
        for limit in ("max_orders", "max_stop_orders", "max_oco_pairs"):
            copy.conditions.ClearField(limit)
    return copy


def _without_conditions(commands: Sequence[pb.Command]) -> list[pb.Command]:
    copies = [pb.Command.FromString(command.SerializeToString()) for command in commands]
    for command in copies:
        command.ClearField("conditions")
    return copies


async def _plain_orders(commands: Sequence[pb.Command], reader: ExchangeReader) -> tuple[list[pb.Command], str]:
    """The commands for a new order or an OCO pair, and the reason to reject them, or ``""``."""
    plain = _without_conditions(commands)
    wanted = commands[0].conditions
    first, *others = orders = [command.new_order for command in plain if command.HasField("new_order")]
    may_be_reached = wanted.reject_if_reached and (first.stop_price or first.activation_price)
    if not (others or may_be_reached):
        return plain, ""
    if (status := await read_status(reader, first.symbol)) is None:
        return plain, "UNKNOWN_INSTRUMENT"
    if reason := next(filter(None, (broken_rule(order, status) for order in orders)), ""):
        return plain, reason
    if wanted.reject_if_reached and is_reached(first, status.last_price):
        return plain, "STOP_PRICE_REACHED"
    prices = [Decimal(price) for price in (first.stop_price, status.last_price, wanted.other_leg_price) if price]
    rising = prices if first.side == pb.SIDE_SELL else prices[::-1]
    if wanted.other_leg_price and any(low >= high for low, high in pairwise(rising)):
        return plain, "INVALID_LEG_PRICES"
    # The second leg would become the partner of an open order with the name of the first.
    if others and (older := await reader.order(cl_ord_id=first.text_id)).found and client_id(older) == first.text_id:
        return plain, "DUPLICATE_CL_ORD_ID"
    return plain, ""


async def _plain_change(commands: Sequence[pb.Command], reader: ExchangeReader) -> tuple[list[pb.Command], str]:
    """The command for one cancellation or amendment, and the reason to reject it, or ``""``."""
    (plain,) = _without_conditions(commands)
    wanted = commands[0].conditions
    change = plain.replace if plain.HasField("replace") else plain.cancel
    name = change.orig_text_id
    found = await find_order(reader, plain.symbol, wanted.order_id, name)
    if not found.found or name not in ("", client_id(found)):
        return [], "ORDER_IDS_DIFFER" if found.found and wanted.order_id else "UNKNOWN_ORDER"
    status = pb.REQUIRED_STATUS_PARTIALLY_FILLED if Decimal(found.cum_qty) else pb.REQUIRED_STATUS_NEW
    if wanted.required_status not in (0, status):
        return [], "WRONG_ORDER_STATUS"
    change.orig_cl_ord_id = 0 if found.text_id else found.cl_ord_id
    change.orig_text_id = found.text_id
    if not isinstance(change, pb.ReplaceOrder):
        return [plain], ""
    order = report_of(found)
    change.post_only = order.post_only
    change.self_trade = order.self_trade
    change.keep_post_only = change.keep_self_trade = False
    if wanted.only_lower and (quantity := Decimal(change.quantity)) >= Decimal(order.order_qty):
        return [], "QUANTITY_UNCHANGED" if quantity == Decimal(order.order_qty) else "QUANTITY_INCREASED"
    if wanted.reject_if_reached and change.stop_price and found.stop_price:
        moved = pb.NewOrder(side=found.side, take_profit=found.take_profit, stop_price=change.stop_price)
        if is_reached(moved, (await reader.instrument_status(plain.symbol)).last_price):
            return [], "STOP_PRICE_REACHED"
    return [plain], ""
