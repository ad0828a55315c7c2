"""Executes columns of orders in batches, and collects their trades as columns."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from matchengine.book import arguments
from matchengine.book.commands import INSTRUMENT
from matchengine.book.plain_answers import Decoder
from matchengine.book.records import Replay
from matchengine.book.scales import Scale
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, MAX_COMMANDS, pack_batch
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import (
    A_DAY,
    MAX_INT64,
    CommandType,
    ExecType,
    OrdType,
    Reason,
    ReplaceFlag,
    Rule,
    Side,
    TimeInForce,
)
from matchengine.util.extras import needs_extra

with needs_extra("data"):
    import numpy as np

    from matchengine.book.columns import MAX_EXACT_FLOAT, Array, Columns


def _record(*groups: tuple[str, str]) -> np.dtype[Any]:
    return np.dtype([(name, kind) for kind, names in groups for name in names.split()])


#: ``layout.COMMAND`` and ``layout.REPORT``.  Reports' ids have a sign here, so those from FIRST_TEXT are negative.
_COMMAND: Final = _record(
    ("u1", "type side how flags"),
    ("<u4", "instrument account invalid"),
    ("<u8", "cl_ord_id orig_cl_ord_id"),
    ("<i8", "price quantity"),
)
_REPORT: Final = _record(
    ("u1", "exec_type ord_status side reason"),
    ("<u4", "command instrument account"),
    ("<i8", "order_id cl_ord_id orig_cl_ord_id trade_id price last_px last_qty leaves_qty cum_qty"),
)

_ACTIONS: Final = {"limit": 0, "market": 1, "cancel": 2, "reduce": 3, "replace": 4}
#: By the numbers of the actions.  An amendment has its mode in the place of an order type.
_TYPES: Final = np.array([*[CommandType.NEW] * 2, CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE], "u1")
_KEEP_PROTECTIONS: Final = ReplaceFlag.KEEP_POST_ONLY | ReplaceFlag.KEEP_SELF_TRADE
_ORD_TYPES: Final = np.array([OrdType.LIMIT, OrdType.MARKET, 0, 0, _KEEP_PROTECTIONS], "u1")
_TIMES_IN_FORCE: Final = np.array([TimeInForce.GTC, TimeInForce.IOC, 0, 0, 0], "u1")


def replay(
    given: Mapping[str, Any], engine: MatchingEngine, prices: Scale, quantities: Scale, decoder: Decoder
) -> Replay:
    """See :meth:`OrderBook.replay`."""
    columns = Columns(given)
    commands = _commands(columns, prices, quantities)
    times = _times(columns, engine.time)
    if not columns.has("cl_ord_id"):
        commands["cl_ord_id"] = np.arange(columns.length, dtype=np.uint64) + np.uint64(decoder.last_unnamed + 1)
        decoder.last_unnamed += columns.length
    outcomes = _Outcomes(columns.length)
    for start, end in _batches(times, engine):
        answer = engine.execute(pack_batch(commands[start:end].tobytes()), int(times[end - 1]))
        if notices := engine.take_notices():
            outcomes.add(b"".join(notices), start)
        outcomes.add(answer, start)
    return Replay(outcomes.trades(times, prices, quantities), outcomes.order_ids, outcomes.rejections)


def _commands(columns: Columns, prices: Scale, quantities: Scale) -> Array:
    every_row = np.ones(columns.length, bool)
    actions = columns.choices("action", _ACTIONS, every_row)
    is_new = actions <= _ACTIONS["market"]
    has_price = (actions == _ACTIONS["limit"]) | (actions == _ACTIONS["replace"])
    times_in_force = _TIMES_IN_FORCE[actions]
    if columns.has("time_in_force"):
        times_in_force = columns.choices("time_in_force", arguments.TIMES_IN_FORCE, is_new)
    commands = np.zeros(columns.length, _COMMAND)
    commands["type"] = _TYPES[actions]
    commands["side"] = columns.choices("side", arguments.SIDES, is_new)
    commands["how"] = _ORD_TYPES[actions] | times_in_force << 4
    commands["instrument"] = INSTRUMENT
    commands["account"] = columns.wholes("account", 0, arguments.MAX_ACCOUNT, every_row)
    commands["price"] = columns.counts("price", prices, has_price)
    commands["quantity"] = columns.counts("quantity", quantities, actions != _ACTIONS["cancel"])
    commands["orig_cl_ord_id"] = columns.wholes("cl_ord_id", 1, MAX_INT64, ~is_new)
    if columns.has("cl_ord_id"):
        commands["cl_ord_id"] = columns.wholes("cl_ord_id", 1, MAX_INT64, is_new)
    return commands


def _times(columns: Columns, now: int) -> Array:
    if not columns.has("time"):
        return np.full(columns.length, now, np.int64)
    times = columns.times("time", np.ones(columns.length, bool))
    steps = np.diff(times, prepend=now)
    if (steps < 0).any():
        row = np.argmax(steps < 0)
        raise ValueError(f"time[{row}]: {times[row]} is before the book's time by then, {times[row] - steps[row]}")
    return times


def _batches(times: Array, engine: MatchingEngine) -> Iterator[tuple[int, int]]:
    """The rows of each batch.  A batch has one time, so it spans only times between which nothing falls due."""
    has_timed_auctions = engine.rule(INSTRUMENT, Rule.AUCTION_TIME) > 0
    start = 0
    while start < len(times):
        now = int(times[start])
        # A row can itself make something due: the end of a DAY order, or of a volatility auction.
        next_due = min(engine.next_end() or MAX_INT64, now - now % A_DAY + A_DAY)
        last_time = now if has_timed_auctions else max(now, next_due - 1)
        end = min(int(times.searchsorted(last_time, side="right")), start + MAX_COMMANDS)
        yield start, end
        start = end


class _Outcomes:
    def __init__(self, length: int) -> None:
        self.order_ids = np.zeros(length, np.int64)
        self.rejections: dict[int, str] = {}
        self._fills = bytearray()

    def add(self, answer: bytes, first_row: int) -> None:
        reports = np.frombuffer(answer, _REPORT, offset=ANSWER_HEADER_BYTES)
        kinds = reports["exec_type"].copy()
        rows = reports["command"] + first_row
        accepted = np.flatnonzero(kinds == ExecType.NEW.value)
        self.order_ids[rows[accepted]] = reports["order_id"][accepted]
        for at in np.flatnonzero((kinds == ExecType.REJECTED.value) | (kinds == ExecType.CANCEL_REJECTED.value)):
            self.rejections[int(rows[at])] = Reason(reports["reason"][at]).name
        fills = reports.compress(kinds == ExecType.TRADE.value)
        fills["command"] += first_row
        self._fills += fills.tobytes()

    def trades(self, times: Array, prices: Scale, quantities: Scale) -> dict[str, Array]:
        fills = np.frombuffer(self._fills, _REPORT)
        takers = fills[0::2]
        makers = fills[1::2]
        rows = takers["command"].astype(np.int64)
        ticks = takers["last_px"]
        lots = takers["last_qty"]
        is_sale = takers["side"] == Side.SELL.value
        return {
            "trade_id": takers["trade_id"],
            "time": times[rows],
            "price": _nearest_floats(ticks, prices),
            "quantity": _nearest_floats(lots, quantities),
            "taker_side": takers["side"].astype(np.int8) * (takers["reason"] != Reason.AUCTION.value),
            "taker_order_id": takers["order_id"],
            "maker_order_id": makers["order_id"],
            "taker_account": takers["account"],
            "maker_account": makers["account"],
            "taker_cl_ord_id": np.maximum(takers["cl_ord_id"], 0),
            "maker_cl_ord_id": np.maximum(makers["cl_ord_id"], 0),
            "buyer": np.where(is_sale, makers["account"], takers["account"]),
            "seller": np.where(is_sale, takers["account"], makers["account"]),
            "row": rows,
            "ticks": ticks,
            "lots": lots,
        }


def _nearest_floats(counts: Array, scale: Scale) -> Array:
    if int(counts.max(initial=0)) * scale.units >= MAX_EXACT_FLOAT:
        return np.array([float(scale.values[each]) for each in counts.tolist()])
    return counts * scale.units / float(10**scale.decimals)
