"""Executes the rows of a table in batches, and collects their trades as columns.

A call for each row would spend most of its time on Python objects.  A replay passes packed commands to the engine, and
reads the packed reports with NumPy.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Mapping
from typing import Any, Final

from matchengine.book import clock
from matchengine.book.commands import INSTRUMENT
from matchengine.book.core import Core
from matchengine.book.plain_answers import Decoder
from matchengine.book.plain_rows import RowRunner
from matchengine.book.recorded_book import RECORDING_COLUMNS
from matchengine.book.records import Replay
from matchengine.book.reports import stop_stated_in
from matchengine.book.row_loops import loops_for
from matchengine.book.scales import Scale
from matchengine.book.times import parse_time
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, MAX_COMMANDS, unpack_commands
from matchengine.exchange.types import A_DAY, MAX_INT64, CommandType, ExecType, Reason, Rule, Side, TimeInForce
from matchengine.util.extras import needs_extra

with needs_extra("data"):
    import numpy as np

    from matchengine.book.cells import Array
    from matchengine.book.depth_arrays import empty_depth, parse_levels
    from matchengine.book.recordings import RecordingRunner, as_recording, with_effects
    from matchengine.book.rows import REPORT, Rows, parse_rows, steps_of
    from matchengine.book.tables import Table, is_table

_REASON_NAMES: Final = {each.value: each.name for each in Reason}
#: A float represents every integer below this exactly.
_MAX_EXACT_FLOAT: Final = 2**53
#: How many rows are executed at a time.  Their commands fit into one batch, and their string ids into another.
#: Ctrl-C takes effect between batches.
_BATCH_ROWS: Final = MAX_COMMANDS
#: A dummy header for bare reports, because the reporter expects a response and skips its header.
_NO_HEADER: Final = bytes(ANSWER_HEADER_BYTES)


class Replayer:
    """Replays a table on a book's engine.  The caller holds the book's lock."""

    def __init__(self, core: Core[Any]) -> None:
        self._core = core
        self._engine = core.engine
        self._prices = core.prices
        self._quantities = core.quantities
        self._decoder = core.decoder

    def replay(
        self, first: Any, keywords: Mapping[str, Any], *, levels: object, until: object, ignore: Collection[str]
    ) -> Replay:
        """See :meth:`OrderBook.replay`.  ``first`` is the table, or the column of sides."""
        keywords = {name: column for name, column in keywords.items() if column is not None}
        rows = self._checked_rows(first, keywords, ignore, needs_times=until is not None)
        rest = None
        stop_time = None if until is None else parse_time("until", until)
        if stop_time is not None:
            if stop_time < self._engine.time:
                raise ValueError(f"until: {stop_time} is before the book's time, {self._engine.time}")
            count = int(rows.times.searchsorted(stop_time, side="right"))
            rest = rows.part(count, len(rows))
            rows = rows.part(0, count)
        loops = loops_for(self._engine)
        depth = None
        writer = None
        if levels is not None:
            width = parse_levels(levels, len(rows))
            depth = empty_depth((len(rows), width))
            writer = loops.DepthWriter(self._engine, self._prices, self._quantities, depth, width)
        runner = loops.RowRunner(self._engine, self._named(rows.commands), rows.times, rows.attributes, writer)
        with with_effects(rows, self._engine, self._core.recorded) as played:
            if played.effects:
                runner = RecordingRunner(self._engine, played, runner, writer)
            outcomes = self._execute(runner, played)
        if stop_time is not None and (reports := self._advance_to(stop_time, len(rows), outcomes)):
            outcomes.add(reports)
        trades = outcomes.trades(np.append(rows.times, self._engine.time), self._prices, self._quantities)
        if rows.messages is not None:
            trades["message"] = _messages_of(trades["row"], rows.messages)
        return Replay(
            trades=trades,
            order_ids=outcomes.order_ids,
            rejections=outcomes.rejections,
            depth=depth,
            times=rows.times.copy(),
            messages=None if rows.messages is None else rows.messages.copy(),
            unexplained=0 if rows.unexplained is None else int(rows.unexplained.sum()),
            rest=rest,
        )

    def _checked_rows(
        self, first: Any, keywords: Mapping[str, Any], ignore: Collection[str], *, needs_times: bool
    ) -> Rows:
        now = self._engine.time
        if not isinstance(first, Rows):
            has_table = first is None or is_table(first)
            table = Table(first, keywords, ignore) if has_table else Table(None, {"side": first, **keywords}, ignore)
            if needs_times and "time" not in table:
                raise ValueError("until: the table has no column time")
            rows = parse_rows(table, self._prices, self._quantities, now)
            may_be_recording = len(rows) and all(map(table.__contains__, RECORDING_COLUMNS))
            return as_recording(rows, self._core.recorded) if may_be_recording else rows
        if keywords:
            raise TypeError(f"{next(iter(keywords))}: the rest of a replay takes no columns; give them with the table")
        if first.steps != steps_of(self._prices, self._quantities):
            raise ValueError("rest: its rows are for a book with another tick or lot")
        if len(first) and first.times[0] < now:
            raise ValueError(f"time[0]: {first.times[0]} is before the book's time by then, {now}")
        return first

    def _execute(self, runner: RowRunner, rows: Rows) -> _Outcomes:
        outcomes = _Outcomes(rows, self._decoder)
        for start in range(0, len(rows), _BATCH_ROWS):
            end = min(start + _BATCH_ROWS, len(rows))
            if rows.texts is not None:
                runner.add_texts(b"".join(rows.texts[start:end]))
            outcomes.add(self._run_batch(runner, rows, start, end, outcomes))
        return outcomes

    def _run_batch(self, runner: RowRunner, rows: Rows, start: int, end: int, outcomes: _Outcomes) -> bytearray:
        """Execute rows in stretches without a timed event, because the runner would let the clock jump over it."""
        times = memoryview(rows.times)
        expiring = _expiring_rows(rows, start, end)
        auction_ns = self._engine.rule(INSTRUMENT, Rule.AUCTION_TIME) or MAX_INT64
        parts: list[bytearray] = []
        while start < end:
            now = times[start]
            next_due = self._engine.next_end() or MAX_INT64
            if next_due <= now:
                parts.append(self._advance_to(now, start, outcomes))
                next_due = self._engine.next_end() or MAX_INT64
            # The rows can schedule events too: a volatility auction's end, a DAY order's expiry, or another expiry.
            next_due = min(next_due, now + auction_ns, now - now % A_DAY + A_DAY)
            last_row = expiring[bisect_left(expiring, start)]
            after = bisect_right(times, next_due - 1, start + 1, last_row + 1)
            if self._core.reporter is None:
                parts.append(runner.run(start, after))
            else:
                parts.append(self._run_and_report(runner, rows, start, after))
            start = after
        # Most batches are one stretch, and copying their reports would slow a replay by a tenth.
        return parts[0] if len(parts) == 1 else bytearray().join(parts)

    def _run_and_report(self, runner: RowRunner, rows: Rows, start: int, end: int) -> bytearray:
        reports = bytearray()
        for row, time in enumerate(rows.times[start:end].tolist(), start):
            answer = runner.run(row, row + 1)
            reports += answer
            if rows.attributes is not None and rows.attributes[row]:
                (command,) = unpack_commands(rows.attributes[row] + rows.commands[row].tobytes())
                self._core.report(_NO_HEADER + answer, time, stop_stated_in(command))
            else:
                self._core.report(_NO_HEADER + answer, time)
        return reports

    def _named(self, commands: Array) -> Array:
        """The commands, with a client id for each new order that lacks one.

        The ids are written to a copy, because several books may replay the same rows.
        """
        is_unnamed = (commands["type"] == CommandType.NEW.value) & (commands["cl_ord_id"] == 0)
        if count := int(is_unnamed.sum()):
            # Copy raw bytes: NumPy would copy the records field by field, which is several times slower.
            commands = commands.view(np.uint8).copy().view(commands.dtype)
            first_name = np.uint64(self._core.last_unnamed + 1)
            commands["cl_ord_id"][is_unnamed] = np.arange(count, dtype=np.uint64) + first_name
            self._core.last_unnamed += count
        return commands

    def _advance_to(self, time: int, next_row: int, outcomes: _Outcomes) -> bytearray:
        """Advance the clock, and return the reports of the events with trades, as reports of ``next_row``."""
        packed, trades = clock.advance(self._core, time)
        reports = bytearray(packed)
        if trades:
            np.frombuffer(reports, REPORT)["command"] = next_row
            outcomes.event_times |= {trade.trade_id: trade.time for trade in trades}
        return reports


def _expiring_rows(rows: Rows, start: int, end: int) -> list[int]:
    """The rows from ``start`` to ``end`` that have an expire time, followed by the last row."""
    if rows.attributes is None:
        return [end - 1]
    is_expiring = rows.commands["how"][start:end] >> 4 == TimeInForce.GTD.value
    return [*(np.flatnonzero(is_expiring) + start).tolist(), end - 1]


def _messages_of(trade_rows: Array, messages: Array) -> Array:
    # Trades from the final advance of the clock have no row, and so no message.
    if (trade_rows == len(messages)).any():
        messages = np.append(messages, np.array(None))
    result: Array = messages[trade_rows]
    return result


class _Outcomes:
    def __init__(self, rows: Rows, decoder: Decoder) -> None:
        self.order_ids = np.zeros(len(rows), np.int64)
        self.rejections: dict[int, str] = {}
        #: The time of each trade that a timed event made, by trade id.  Other trades have the time of their row.
        self.event_times: dict[int, int] = {}
        self._fills = bytearray()
        self._decoder = decoder
        self._is_recorded = rows.is_recorded
        #: The client id of each fill, if the table has string ids.
        self._texts: list[str] | None = None if rows.texts is None else []

    def add(self, packed: bytearray) -> None:
        reports = np.frombuffer(packed, REPORT)
        kinds = reports["exec_type"].copy()
        rows = reports["command"]
        accepted = np.flatnonzero(kinds == ExecType.NEW.value)
        self.order_ids[rows[accepted]] = reports["order_id"][accepted]
        rejected = np.flatnonzero((kinds == ExecType.REJECTED.value) | (kinds == ExecType.CANCEL_REJECTED.value))
        for row, reason in zip(rows[rejected].tolist(), reports["reason"][rejected].tolist(), strict=True):
            # The recording cannot know that one of the user's orders has taken the order which the row names.
            is_taken = reason == Reason.UNKNOWN_ORDER and self._is_recorded is not None and self._is_recorded[row]
            if not is_taken:
                self.rejections[row] = _REASON_NAMES[reason]
        fills = reports.compress(kinds == ExecType.TRADE.value)
        self._fills += fills.view(np.uint8).data
        if self._texts is not None:
            # Look up the string ids now, because later batches may make the engine evict the ids of finished orders.
            ids = zip(fills["account"].tolist(), fills["cl_ord_id"].astype(np.uint64).tolist(), strict=True)
            self._texts += [str(self._decoder.client_id(account, number) or "") for account, number in ids]

    def trades(self, times: Array, prices: Scale, quantities: Scale) -> dict[str, Array]:
        fills = np.frombuffer(self._fills, REPORT)
        takers = fills[0::2]
        makers = fills[1::2]
        rows = takers["command"].astype(np.int64)
        ticks = takers["last_px"]
        lots = takers["last_qty"]
        is_sale = takers["side"] == Side.SELL.value
        client_ids = np.maximum(fills["cl_ord_id"], 0) if self._texts is None else np.array(self._texts, str)
        trade_times = times[rows]
        if self.event_times:
            trade_times[takers["trade_id"].searchsorted([*self.event_times])] = [*self.event_times.values()]
        return {
            "trade_id": takers["trade_id"],
            "time": trade_times,
            "price": _nearest_floats(ticks, prices),
            "quantity": _nearest_floats(lots, quantities),
            "taker_side": takers["side"].astype(np.int8) * (takers["reason"] != Reason.AUCTION.value),
            "taker_order_id": takers["order_id"],
            "maker_order_id": makers["order_id"],
            "taker_account": takers["account"],
            "maker_account": makers["account"],
            "taker_cl_ord_id": client_ids[0::2],
            "maker_cl_ord_id": client_ids[1::2],
            "buyer": np.where(is_sale, makers["account"], takers["account"]),
            "seller": np.where(is_sale, takers["account"], makers["account"]),
            "row": rows,
            "ticks": ticks,
            "lots": lots,
        }


def _nearest_floats(counts: Array, scale: Scale) -> Array:
    if int(counts.max(initial=0)) * scale.units >= _MAX_EXACT_FLOAT:
        return np.array([scale.floats[each] for each in counts.tolist()])
    floats: Array = counts * scale.units / float(10**scale.decimals)
    return floats
