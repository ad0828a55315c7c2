"""The inner loops of a replay, over rows and over price levels.  ``fast_rows.pyx`` is their compiled version.

Rules of this file.  Before each row, the timed events that are due by the row's time, such as expiries, are processed.
The engine's reports are returned without a header, and their ``command`` field holds the row number.  Reports of timed
events get the number of the row that follows them.
"""

from bisect import bisect_right
from contextlib import suppress
from struct import Struct
from typing import Any, Final

from matchengine.book.commands import INSTRUMENT
from matchengine.book.scales import Scale
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, COMMAND_BYTES, REPORT_BYTES, pack_batch
from matchengine.exchange.layout import KIND_TEXT_ORDERS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY, MAX_INT64, Rule

#: The format and the offset of the ``command`` field in ``layout.REPORT``: the command's position in its batch.
_POSITION: Final = Struct("<I")
_POSITION_AT: Final = 4


def counts_of(scale: Scale, values: list[Any]) -> list[int]:
    """Convert values to ticks or lots.  If any is invalid, all results are 0, and the caller checks them one by one."""
    with suppress(TypeError, ValueError):
        return [scale.count(scale.name, value) for value in values]
    return [0] * len(values)


class DepthWriter:
    """Fills the arrays from ``empty_depth``, each row of which holds ``levels`` price levels."""

    def __init__(
        self, engine: MatchingEngine, prices: Scale, quantities: Scale, depth: dict[str, Any], levels: int
    ) -> None:
        self._engine = engine
        self._prices = prices
        self._quantities = quantities
        self._depth = {name: array.reshape(-1, levels) for name, array in depth.items()}
        self._levels = levels

    def write(self, row: int) -> None:
        """Write the current price levels into a row, and pad missing levels with NaN and 0."""
        for side, levels in zip(("bid", "ask"), self._engine.depth(INSTRUMENT, self._levels), strict=True):
            missing = self._levels - len(levels)
            prices = [_nearest_float(ticks, self._prices) for ticks, _, _ in levels]
            quantities = [_nearest_float(lots, self._quantities) for _, lots, _ in levels]
            self._depth[f"{side}_price"][row] = prices + [float("nan")] * missing
            self._depth[f"{side}_quantity"][row] = quantities + [0] * missing
            self._depth[f"{side}_orders"][row] = [orders for _, _, orders in levels] + [0] * missing


class RowRunner:
    """Executes the commands of a ``Rows`` object, in which every new order must already have a client id.

    If there is a ``writer``, it records the depth after each row.
    """

    def __init__(
        self, engine: MatchingEngine, commands: Any, times: Any, attributes: Any, writer: DepthWriter | None
    ) -> None:
        self._engine = engine
        self._attributes = attributes
        self._commands = memoryview(commands.view("u1"))
        self._times: list[int] = times.tolist()
        self._writer = writer

    def add_texts(self, records: bytes) -> None:
        """Register the string client ids of the next rows with the engine."""
        self._engine.execute(pack_batch(b"", KIND_TEXT_ORDERS) + records, self._engine.time)

    def advance_to(self, time: int, next_row: int) -> bytearray:
        """Advance the clock, and return the reports of the timed events that were due."""
        return self._execute(b"", time, next_row)

    def run(self, start: int, end: int) -> bytearray:
        """Execute these rows, which must fit one batch, and return their reports."""
        reports = bytearray()
        while start < end:
            after = self._end_of_group(start, end)
            reports += self._execute(self._records(start, after), self._times[after - 1], start)
            if self._writer is not None:
                self._writer.write(start)
            start = after
        return reports

    def _end_of_group(self, start: int, end: int) -> int:
        """The end of the group of rows from ``start`` that can run as one batch, which saves overhead.

        No timed event may fall due between the rows of a group.
        """
        if self._writer is not None or self._attributes is not None:
            return start + 1
        now = self._times[start]
        # Even a row without attributes can schedule an event: a volatility auction's end, or a DAY order's expiry.
        if self._engine.rule(INSTRUMENT, Rule.AUCTION_TIME):
            return bisect_right(self._times, now, start, end)
        next_due = min(self._engine.next_end() or MAX_INT64, now - now % A_DAY + A_DAY)
        return bisect_right(self._times, max(now, next_due - 1), start, end)

    def _records(self, start: int, end: int) -> bytes:
        attributes = b"" if self._attributes is None else self._attributes[start]
        return attributes + self._commands[start * COMMAND_BYTES : end * COMMAND_BYTES]

    def _execute(self, records: bytes, time: int, first_row: int) -> bytearray:
        answer = self._engine.execute(pack_batch(records), time)
        notices = b"".join(self._engine.take_notices())
        reports = bytearray(notices[ANSWER_HEADER_BYTES:] + answer[ANSWER_HEADER_BYTES:])
        for at in range(_POSITION_AT, len(reports), REPORT_BYTES):
            (position,) = _POSITION.unpack_from(reports, at)
            _POSITION.pack_into(reports, at, first_row + position)
        return reports


def _nearest_float(count: int, scale: Scale) -> float:
    # Dividing two integers rounds only once, and so gives the nearest float.
    nearest: float = count * scale.units / 10**scale.decimals
    return nearest
