"""All that an engine tells at an event of a history, and where two engines differ."""

import sys
from contextlib import suppress
from itertools import zip_longest

from random_histories import Batch, Look, Restore, Rise

from matchengine.exchange.codec import unpack_batch, unpack_reports
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.layout import ANSWER_HEADER, BOOK_UPDATE, REPORT
from matchengine.exchange.types import MAX_INT64, Limit, Rule, Side


class EndlessBatchError(AssertionError):
    """A batch took more steps than it was allowed."""


def play(engine, event, index, is_few=False, max_steps=sys.maxsize):
    """What the engine tells at an event, by name.  With ``is_few``, few orders go the short way."""
    if isinstance(event, Rise):
        engine.raise_level(event.level)
        return {}
    if isinstance(event, Restore):
        snapshot = b"".join(engine.snapshot())
        engine.restore([snapshot])
        return {"snapshot": snapshot}
    if isinstance(event, Look):
        return _look(engine, event, index) | {"snapshot": b"".join(engine.snapshot()), "hash": engine.state_hash()}
    return {
        "answer": _answer(engine, event, index, is_few, max_steps),
        "notices": b"".join(engine.take_notices()),
        "full reports": b"".join(engine.take_full_reports()),
        "updates": b"".join(engine.take_updates()),
        "phases": engine.take_phases(),
        "sequences": engine.take_sequences(),
        "next end": engine.next_end(),
        # Every book that is crossed while orders are collected tests the auction's price, not only the last one.
        "auctions": [engine.auction_result(each.number) for each in engine.instruments],
    }


def _answer(engine, event, index, is_few, max_steps):
    begin = engine.begin_few if is_few else engine.begin
    execution = begin(event.packed, event.time, event.granted, index)
    if isinstance(execution, bytes):
        return execution
    for _ in range(max_steps):
        if (chunks := execution.step()) is not None:
            return b"".join(chunks)
    raise EndlessBatchError(f"event {index} takes more than {max_steps} steps: {described(event)}")


def _look(engine, event, index):
    """The answers to all queries, by name."""
    told = {"reasons": engine.reasons(), "totals": engine.totals(), "time": engine.time}
    for number in range(1, len(engine.instruments) + 1):
        told |= {
            f"depth {number}": (engine.depth(number, 999), engine.depth(number, 2)),
            f"queues {number}": [b"".join(engine.queue(number, side, most)) for side in Side for most in (3, 9999)],
            f"levels {number}": [engine.price_level(number, side, price) for side in Side for price in event.prices],
            f"quotes {number}": [engine.quote(number, side, size) for side in Side for size in (7, MAX_INT64)],
            f"rules {number}": ([engine.rule(number, rule) for rule in Rule], engine.price_steps(number)),
            f"trades {number}": (engine.last_price(number), engine.day_statistics(number)),
            f"sequence {number}": engine.book_sequence(number),
            f"positions {number}": [engine.position(account, number) for account in event.accounts],
        }
    for account in event.accounts:
        orders = engine.open_orders(account)
        told |= {
            f"orders of {account}": (orders, engine.open_orders(account, engine.totals()[1] // 2, 2)),
            f"markets of {account}": [engine.open_orders(account, 0, 3, each.symbol) for each in engine.instruments],
            f"fees of {account}": engine.highest_spot_fees(account),
            f"number of orders of {account}": engine.order_count(account),
            f"statuses of {account}": [engine.order_status(order, index) for order in orders],
            f"names of {account}": [engine.order(account, name) for name in (1, *(o.cl_ord_id for o in orders[:3]))],
            f"limits of {account}": [engine.limit(account, limit) for limit in Limit if limit <= Limit.RATE],
            f"sequence of {account}": engine.account_sequence(account),
        }
    last = engine.totals()[1]
    told["money"] = [engine.all_balances(), *(engine.instrument_assets(each.number) for each in engine.instruments)]
    told["holders"] = [engine.holders(asset, 2, 3) for asset in range(len(engine.assets) + 1)]
    return told | {"latest orders": [engine.order_by_id(number) for number in range(max(last - 9, 0), last + 2)]}


def difference(one, other):
    """The first difference between what two engines have told at an event, as text; empty if there is none."""
    for name, first in one.items():
        if first != other[name]:
            pairs = enumerate(zip_longest(_items(name, first), _items(name, other[name])))
            return next(f"{name}, item {place}:\n  {a}\n  {b}" for place, (a, b) in pairs if a != b)
    return ""


def _items(name, told):
    """What was told, in pieces that a person can read."""
    if name in ("answer", "notices") and len(told) % REPORT.size == ANSWER_HEADER.size:
        return [*unpack_reports(told[ANSWER_HEADER.size :]), told[: ANSWER_HEADER.size]]
    if name == "full reports":
        return [*unpack_full_reports(told), told]
    if name == "updates":
        return BOOK_UPDATE.iter_unpack(told)
    if isinstance(told, bytes):
        return [f"from byte {at}: {told[at : at + 32].hex(' ', 8)}" for at in range(0, len(told), 32)]
    return told if isinstance(told, list | tuple) else [told]


def described(event):
    """An event as text."""
    if isinstance(event, Batch):
        with suppress(ValueError):
            commands = "".join(f"\n    {command}" for command in unpack_batch(event.packed))
            return f"batch of kind {event.packed[1]} at {event.time}, granted {event.granted}{commands}"
    return repr(event)
