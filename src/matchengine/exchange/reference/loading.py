"""Restore the state from a snapshot.

A damaged snapshot must not produce a book that trades differently from the other replicas.  ExchangeSnapshotReader
validates most sections.  Client ids, orders, and whether an instrument's fee rates suit its assets are checked as they
are loaded here, and a failed check raises ValueError.
"""

import struct
from collections.abc import Generator, Iterable, Iterator
from itertools import starmap
from typing import Final

from matchengine.exchange import levels, snapshot
from matchengine.exchange.codec import Attributes, unpack_attributes
from matchengine.exchange.fee_rates import is_fee_rate
from matchengine.exchange.full_reports import AMOUNT_BYTES, CHOICES, HAS_ATTRIBUTES, HAS_NOTIONAL, WAITS
from matchengine.exchange.reference.commands import NO_ATTRIBUTES
from matchengine.exchange.reference.frozen import pack_recorded
from matchengine.exchange.reference.funds import paid_asset
from matchengine.exchange.reference.orders import (
    AT_MARKET,
    BUY,
    FOR_CLOSE,
    SELL,
    WHOLE_PRICE,
    Order,
    can_pair,
    nearest_stop,
    opposite,
    trailed,
)
from matchengine.exchange.reference.snapshot_records import (
    HISTORY,
    LACKS_FILLS,
    NO_TERMS,
    HiddenRecord,
    HistoryRecord,
    OrderRecord,
    TermsRecord,
)
from matchengine.exchange.reference.state import State
from matchengine.exchange.snapshot import ExchangeSnapshotReader
from matchengine.exchange.types import (
    FLOATING,
    MAX_AMOUNT_UNITS,
    MAX_FLOATING_OFFSET,
    MAX_INT64,
    WHOLE_RATE,
    OrderFlag,
    OrdType,
    Peg,
    Rule,
    SelfTrade,
    TimeInForce,
    Trail,
)

_FLOATING_PEGS: Final = frozenset(peg for peg in Peg if peg > FLOATING)
#: An upper bound on the notional of an order's fills: quantity and price are each below 2^63.
_MAX_NOTIONAL: Final = 2**126 - 1


def load_accounts(state: State, reader: ExchangeSnapshotReader) -> Generator[None]:
    """Load the snapshot's counters, its statistics, and its sections from ``sequences`` to ``balances``."""
    accounts = state.accounts
    state.time = reader.time
    state.last_order_id = reader.last_order_id
    state.last_trade_id = reader.last_trade_id
    for sequence, last_price, trades in reader.books():
        book = state.open_book()
        book.sequence = sequence
        book.last_price = last_price
        book.recent_trades = trades
        yield
    for instrument, statistics in reader.statistics.items():
        state.books[instrument].set_statistics(reader.time, statistics)
    for account, sequence in reader.accounts():
        accounts.admit(account)
        accounts.sequences[account] = sequence
        yield
    for instrument, rule, value in reader.rules():
        state.books[instrument].rules[rule] = value
        yield
    for account, time in reader.timers():
        accounts.set_timer(account, time)
        yield
    for account, limit, value in reader.limits():
        accounts.limits[account, limit] = value
        yield
    for account, instrument, position in reader.positions():
        accounts.positions[account, instrument] = position
        yield
    for block in reader.client_ids():
        yield from state.texts.load(block)
    yield from _load_funds(state, reader)


def _load_funds(state: State, reader: ExchangeSnapshotReader) -> Iterator[None]:
    for instrument, assets in reader.instrument_assets():
        state.books[instrument].assets = assets
    for book in state.books.values():
        if not all(is_fee_rate(book.assets, book.rules[rule]) for rule in (Rule.MAKER_FEE, Rule.TAKER_FEE)):
            raise ValueError(f"snapshot: the fees of instrument {book.instrument} do not fit its assets")
    for account, asset, free, reserved in reader.balances():
        state.funds.post(account, asset, free, reserved)
        yield


def load_orders(state: State, reader: ExchangeSnapshotReader) -> Generator[None]:
    """Load the tick tables and the open orders: the sections from ``steps`` to ``recorded``."""
    for instrument, start, step in reader.steps():
        state.books[instrument].rules.steps.append((start, step))
    state.last_turn = reader.turn()
    yield from _load_hidden(state, reader.unseen())
    yield from _load_queues(state, reader.orders(), are_stops=False)
    yield from _load_queues(state, reader.stops(), are_stops=True)
    yield from _load_endings(state, reader.endings())
    yield from _load_trails(state, reader.trails())
    for order in state.orders.values():
        if order.oco_leg and not _are_legs(order, state.orders.get(order.oco_leg), state.level):
            raise ValueError(f"snapshot: order {order.order_id} has an impossible partner")
        _hold_again(state, order)
        if state.level < levels.RECORDED_ORDERS:
            forget_history(state, order, reader.time)
        yield
    if state.level >= levels.RECORDED_ORDERS:
        yield from _load_recorded(state, reader.recorded())


def _are_legs(order: Order, leg: Order | None, level: int) -> bool:
    if not leg or leg is order or leg.oco_leg != order.order_id:
        return False
    if not can_pair(bool(order.stop), bool(leg.stop), level):
        return False
    return leg.account == order.account and leg.instrument == order.instrument and leg.side == order.side


def _hold_again(state: State, order: Order) -> None:
    """Lock an order's hold without lowering the free balance, which in a snapshot already excludes all holds."""
    book = state.books[order.instrument]
    is_floating_buy = order.side == BUY and order.is_floating
    is_unbounded = book.assets and is_floating_buy and not order.price
    has_right_hold_price = order.hold_price > 0 if book.hold_price(order) else order.hold_price == 0
    if is_unbounded or not has_right_hold_price:
        raise ValueError(f"snapshot: order {order.order_id} cannot hold funds at the price {order.hold_price}")
    if book.assets:
        held = state.hold(order)
        balance = state.funds.balances[order.account][paid_asset(book.assets, order.side)]
        balance.free += held
        if balance.free + balance.locked >= MAX_AMOUNT_UNITS:
            raise ValueError(f"snapshot: order {order.order_id} holds more than its account can have")


def forget_history(state: State, order: Order, time: int) -> None:
    """Reset the fields that an order keeps for full reports to values that a snapshot of any level can supply."""
    order.quantity = order.leaves + order.cum
    order.entry_time = 0
    order.update_time = 0
    order.notional = None if order.cum else 0
    order.attributes = None
    order.flags = 0
    order.ord_type = OrdType.LIMIT
    order.time_in_force = TimeInForce.GTC
    is_outside_book = order.stop or order.peg
    has_terms = order.display or order.expire_time or order.is_for_auction or order.oco_leg
    if not is_outside_book and not has_terms:
        return
    known = state.describe(order, time)
    # In an OCO pair, only the later leg named the other leg when it was entered.
    is_later_leg = 0 < order.oco_leg < order.order_id
    attributes = Attributes(
        trail=_trail_of(known.trail),
        peg=known.peg,
        peg_offset=known.peg_offset,
        stop_price=abs(known.trail) or known.stop_price,
        display_quantity=known.display,
        expire_time=known.expire_time if known.time_in_force == TimeInForce.GTD else 0,
        oco_leg=state.orders[order.oco_leg].cl_ord_id if is_later_leg else 0,
    )
    if attributes != NO_ATTRIBUTES:
        order.attributes = attributes
    order.time_in_force = known.time_in_force
    order.flags = known.self_trade * OrderFlag.SELF_TRADE
    if order.stop:
        order.ord_type = OrdType.STOP_LIMIT if order.price else OrdType.STOP
        order.flags |= WAITS


def _trail_of(distance: int) -> Trail:
    """The unit of a trailing distance, which :class:`Order` encodes in the sign."""
    if not distance:
        return Trail.PRICE
    return Trail.TICKS if distance > 0 else Trail.PERCENT


def _is_distance(distance: int) -> bool:
    """Whether a trailing distance is valid: a number of ticks, or less than 100 %."""
    return distance != 0 and distance > -WHOLE_PRICE


def _open(state: State, order: Order) -> None:
    if not 0 < order.order_id <= state.last_order_id or not order.cl_ord_id:
        raise ValueError(f"snapshot: order id {order.order_id} or cl_ord_id {order.cl_ord_id} is out of bounds")
    has_right_quantities = order.shown > 0 and order.cum >= 0 and order.leaves + order.cum <= MAX_INT64
    if not has_right_quantities:
        raise ValueError(
            f"snapshot: order {order.order_id}: leaves {order.leaves} and cum {order.cum} are out of bounds"
        )
    if order.order_id in state.orders or state.find(order.account, order.cl_ord_id):
        raise ValueError(f"snapshot: order {order.order_id}, or its cl_ord_id, appears twice")
    state.open(order)
    state.books[order.instrument].add(order)


def _records(layout: struct.Struct, blocks: Iterable[bytes]) -> Iterator[tuple[int, ...]]:
    return (record for block in blocks for record in layout.iter_unpack(block))


def _load_hidden(state: State, blocks: Iterable[bytes]) -> Iterator[None]:
    last_turns: dict[tuple[int, ...], int] = {}
    for record in starmap(HiddenRecord, _records(snapshot.hidden_layout(state.level), blocks)):
        _check_hidden(state, record)
        peg = record.reference + FLOATING
        order = Order(
            order_id=record.order_id,
            account=record.account,
            cl_ord_id=record.cl_ord_id,
            instrument=record.instrument,
            side=record.side,
            price=record.limit,
            leaves=record.leaves,
            cum=record.cum,
            shown=record.leaves,
            display=record.display,
            place=record.turn,
            self_trade=record.self_trade,
            is_for_auction=peg == FOR_CLOSE,
            peg=peg,
            peg_offset=record.offset,
        )
        _load_flags(order, state.level, record.flags, record.fee_rounding)
        _open(state, order)
        # A replica whose queue is in a different sequence would match differently from the other replicas.
        queue = order.instrument, order.side, order.peg, order.peg_offset, order.key
        if last_turns.get(queue, 0) >= record.turn:
            raise ValueError(f"snapshot: order {order.order_id} is out of turn")
        last_turns[queue] = record.turn
        yield


def _check_hidden(state: State, record: HiddenRecord) -> None:
    subject = f"snapshot: order {record.order_id}"
    has_place = record.instrument in state.books and 0 < record.turn <= state.last_turn
    if not has_place or record.limit < 0:
        raise ValueError(f"{subject} cannot be in instrument {record.instrument} with the turn {record.turn}")
    if record.side not in (BUY, SELL) or record.self_trade > SelfTrade.DECREMENT:
        raise ValueError(f"{subject} has the side {record.side} and the prevention {record.self_trade}")
    if not _has_right_peg(state, record):
        raise ValueError(f"{subject} cannot be pegged to {record.reference} with the offset {record.offset}")


def _has_right_peg(state: State, record: HiddenRecord) -> bool:
    peg = record.reference + FLOATING
    if peg == FOR_CLOSE:
        return not record.offset and record.display >= 0 and record.limit != 0
    if peg == AT_MARKET:
        # In continuous trading a market order fills or is cancelled at once, so none can be waiting.
        can_wait = state.level >= levels.MARKET_AUCTIONS and not state.books[record.instrument].rules.is_continuous
        has_terms = record.offset or record.display or record.limit
        return can_wait and not has_terms
    return peg in _FLOATING_PEGS and not record.display and abs(record.offset) <= MAX_FLOATING_OFFSET


def _load_queues(state: State, blocks: Iterable[tuple[int, bytes, bytes]], *, are_stops: bool) -> Iterator[None]:
    """Load the displayed orders, or the stops, of all instruments."""
    order_layout = snapshot.order_layout(state.level)
    terms_layout = snapshot.terms_layout(state.level)
    last_place: tuple[int, ...] = ()
    for instrument, order_records, terms_records in blocks:
        book = state.books[instrument]
        all_terms = starmap(TermsRecord, terms_layout.iter_unpack(terms_records))
        for record in starmap(OrderRecord, order_layout.iter_unpack(order_records)):
            if not 0 < abs(record.key) <= MAX_INT64:
                raise ValueError(f"snapshot: order {record.order_id}: key {record.key} stands for no price")
            # Trailing stops that are not yet active come after the other stops of their instrument.
            place = instrument, record.flags & snapshot.NOT_ACTIVE, record.key
            if place < last_place:
                raise ValueError(f"snapshot: order {record.order_id} is out of price order")
            last_place = place
            is_crossing_ask = not are_stops and 0 < record.key <= book.best(BUY)
            # The book may be crossed only outside continuous trading.
            if is_crossing_ask and book.rules.is_continuous:
                raise ValueError(f"snapshot: order {record.order_id} crosses the book")
            order = _queued_order(record, instrument, is_stop=are_stops)
            _load_flags(order, state.level, record.flags, record.fee_rounding)
            has_terms = record.cum < 0 and state.level >= levels.ORDER_ATTRIBUTES
            if has_terms:
                order.cum = -1 - record.cum
                _load_terms(state, order, next(all_terms, None))
            if order.activation:
                _set_inactive_stop(order, state.level)
            _open(state, order)
            yield
        if next(all_terms, None):
            raise ValueError("snapshot: there are more terms than orders with terms")


def _queued_order(record: OrderRecord, instrument: int, *, is_stop: bool) -> Order:
    """Build an order without its flags and terms.  The key is negative for a bid and for a sell stop.

    The sign is the reverse for a stop that waits for a favourable move, so :func:`_load_flags` corrects its side.
    """
    order = Order(
        order_id=record.order_id,
        account=record.account,
        cl_ord_id=record.cl_ord_id,
        instrument=instrument,
        side=BUY if record.key < 0 else SELL,
        price=0,
        leaves=record.leaves,
        cum=record.cum,
        shown=record.leaves,
    )
    if is_stop:
        order.side = opposite(order.side)
        order.stop = abs(record.key)
    else:
        order.price = abs(record.key)
    return order


def _set_inactive_stop(order: Order, level: int) -> None:
    """Give an inactive trailing stop the stop price that it would have at its activation price."""
    order.stop = trailed(order.side, order.activation, order.distance, level)
    if not order.stop or not _is_distance(order.distance):
        raise ValueError(f"snapshot: order {order.order_id} cannot follow {order.activation} at {order.distance}")


def _load_flags(order: Order, level: int, flags: int, fee_rounding: int) -> None:
    if not snapshot.PER_LOT <= fee_rounding < WHOLE_RATE:
        raise ValueError(f"snapshot: the fees of order {order.order_id} cannot be rounded by {fee_rounding} millionths")
    order.fee_rounding = fee_rounding
    order.is_for_day = bool(flags & snapshot.FOR_DAY)
    kind = flags & ~snapshot.FOR_DAY
    if not kind:
        return
    waits_for_loss = kind == snapshot.NOT_ACTIVE | snapshot.WAITS_FOR_LOSS and level >= levels.LOSS_ACTIVATIONS
    if order.stop and waits_for_loss:
        order.activation = order.stop
        order.waits_for_loss = True
        return
    if not order.stop or kind not in (snapshot.TAKES_PROFIT, snapshot.NOT_ACTIVE):
        raise ValueError(f"snapshot: order {order.order_id} cannot have the flags {flags}")
    # A take-profit order and an inactive trailing stop both wait for a favourable move, so their keys have the sign of
    # the opposite side's stops.
    order.side = opposite(order.side)
    if kind == snapshot.TAKES_PROFIT:
        order.is_take_profit = True
    else:
        order.activation = order.stop


def _load_terms(state: State, order: Order, terms: TermsRecord | None) -> None:
    if terms is None:
        raise ValueError("snapshot: an order lacks its terms")
    order.display = terms.display
    order.oco_leg = terms.oco_leg
    order.hold_price = terms.hold_price
    if order.stop:
        is_possible = _load_stop_terms(order, terms, state.level)
    else:
        is_possible = _load_book_terms(order, terms, state.level)
    # An empty terms record would be a second encoding of a plain order, and give the same state another hash.
    if not is_possible or terms == NO_TERMS:
        raise ValueError(f"snapshot: order {order.order_id} has impossible terms")


def _load_stop_terms(order: Order, terms: TermsRecord, level: int) -> bool:
    """Apply a terms record to a stop order; returns whether the terms are valid for a stop."""
    if order.activation:
        order.distance = terms.hidden
    elif terms.hidden:
        # A reached stop is queued under a stop price that every trade reaches, so its own stop price is in the terms.
        nearest = nearest_stop(order.stop_side)
        can_be_reached = level >= levels.STOPS_KEPT_IN_AUCTIONS and order.stop == nearest
        is_own_price = terms.hidden > 0 and terms.hidden != nearest
        if not can_be_reached or not is_own_price:
            raise ValueError(f"snapshot: order {order.order_id} cannot have been reached at {terms.hidden}")
        order.stop = terms.hidden
        order.is_reached = True
    order.price = terms.limit
    order.self_trade = terms.choice
    return terms.display >= 0 and terms.limit >= 0 and 0 <= terms.choice <= SelfTrade.DECREMENT


def _load_book_terms(order: Order, terms: TermsRecord, level: int) -> bool:
    """Apply a terms record to a displayed order; returns whether the terms are valid for such an order."""
    order.leaves += terms.hidden
    is_for_any_auction = terms.choice == snapshot.AUCTION_ONLY and level >= levels.RULES_AND_LIMITS
    order.is_for_opening = terms.choice == snapshot.OPENING_ONLY and level >= levels.SEPARATE_AUCTIONS
    order.is_for_auction = order.is_for_opening or is_for_any_auction
    has_known_choice = not terms.choice or order.is_for_auction
    is_whole = not terms.display and not terms.hidden
    is_iceberg = terms.display >= order.shown and terms.hidden >= 0
    return not terms.limit and has_known_choice and (is_whole or is_iceberg)


def _load_endings(state: State, blocks: Iterable[bytes]) -> Iterator[None]:
    # The earliest valid expiry time is 1.
    last = 1, 0
    for order_id, time in _records(snapshot.ENDING, blocks):
        # Equal states must have equal bytes, so the expiries must be sorted by time and order id.
        order = state.orders.get(order_id)
        if not order or (time, order_id) <= last:
            raise ValueError(f"snapshot: order {order_id} cannot end at {time}")
        if order.expire_time or order.is_for_day:
            raise ValueError(f"snapshot: order {order_id} ends twice")
        state.set_expiry(order, time)
        last = time, order_id
        yield


def _load_trails(state: State, blocks: Iterable[bytes]) -> Iterator[None]:
    for order_id, mark, distance in _records(snapshot.TRAIL, blocks):
        order = state.orders.get(order_id)
        if not order or not _can_trail(order, mark, distance, state.level):
            raise ValueError(f"snapshot: order {order_id} cannot follow {mark} at {distance}")
        state.books[order.instrument].trail(order, mark, distance)
        yield


def _can_trail(order: Order, mark: int, distance: int, level: int) -> bool:
    is_plain_stop = order.stop and not order.distance and not order.is_take_profit
    if not is_plain_stop or mark <= 0 or not _is_distance(distance):
        return False
    # The stop price must follow from the mark and the distance.  Levels below ROUNDED_UP_TRAILS rounded the
    # distance down, and the stop may not have moved since.
    rounded_down = trailed(order.side, mark, distance, level=0)
    return order.stop in (rounded_down, trailed(order.side, mark, distance, level))


def _load_recorded(state: State, blocks: Iterable[bytes]) -> Iterator[None]:
    count = 0
    last_id = 0
    for block in blocks:
        at = 0
        while at < len(block):
            order = _recorded_order(state, block, at)
            record = pack_recorded(order) if order else b""
            # Repacking gives different bytes if the record is truncated or has an undefined bit set.
            is_intact = block.startswith(record, at)
            if not order or order.order_id <= last_id or not is_intact:
                raise ValueError(f"snapshot: the recorded order after order {last_id} is impossible")
            at += len(record)
            count += 1
            last_id = order.order_id
            yield
    if count != len(state.orders):
        raise ValueError(f"snapshot: {count} of {len(state.orders)} open orders are recorded")


def _recorded_order(state: State, block: bytes, at: int) -> Order | None:
    """Restore an open order's history and return the order; None if it is not open or the record is damaged."""
    try:
        record = HistoryRecord(*HISTORY.unpack_from(block, at))
        notional_at = at + HISTORY.size
        attributes_at = notional_at + AMOUNT_BYTES if record.parts & HAS_NOTIONAL else notional_at
        attributes = unpack_attributes(block, attributes_at) if record.parts & HAS_ATTRIBUTES else None
    except struct.error:
        return None
    order = state.orders.get(record.order_id)
    notional = int.from_bytes(block[notional_at:attributes_at], "little")
    if not order or notional > _MAX_NOTIONAL or not _is_possible_history(record):
        return None
    # Derive the quantity instead of copying it, so that repacking exposes a wrong quantity in the record.
    order.quantity = order.leaves + order.cum
    order.entry_time = record.entry_time
    order.update_time = record.update_time
    order.ord_type = record.ord_type
    order.time_in_force = record.time_in_force
    order.flags = record.flags
    order.notional = None if record.parts & LACKS_FILLS else notional
    order.attributes = attributes
    return order


def _is_possible_history(record: HistoryRecord) -> bool:
    has_times = record.entry_time >= 0 and record.update_time >= 0
    has_known_type = OrdType.MARKET <= record.ord_type <= OrdType.STOP_LIMIT
    has_known_time_in_force = record.time_in_force <= TimeInForce.AT_THE_CLOSE
    has_known_flags = not record.flags & ~(CHOICES | WAITS)
    return has_times and has_known_type and has_known_time_in_force and has_known_flags
