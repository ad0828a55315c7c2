"""The trades and books of a replay in the form of its recording, and how they differ from the recorded ones."""

import csv
from collections.abc import Iterable, Sequence
from itertools import zip_longest

from matchengine.exchange.decimals import format_units
from matchengine.readers.recordings.lobster import TRADES_HEADER, LobsterRecording
from matchengine.readers.recordings.workload import BookRow, ReplayWorkload
from matchengine.tools.replay.files import ReportsFile
from matchengine.tools.replay.recorded_answers import RecordedAnswer, trades_of


def order_trades(
    workload: ReplayWorkload, ids: Sequence[int | str], answers: Iterable[RecordedAnswer]
) -> list[tuple[object, ...]]:
    """The fills in the answers: the number of the command from 1, the ids of taker and maker, price and quantity."""
    return [
        (
            trade.command + 1,
            ids[trade.taker - 1],
            ids[trade.maker - 1],
            format_units(trade.price, workload.price_decimals),
            format_units(trade.quantity, workload.quantity_decimals),
        )
        for trade in trades_of(answers)
    ]


def lobster_trades(recording: LobsterRecording, answers: Iterable[RecordedAnswer]) -> list[tuple[int, ...]]:
    """The fills in the answers, in the form of :attr:`LobsterRecording.trades`."""
    sequences = recording.sequences
    return [
        (
            sequences[trade.command],
            trade.taker - 1,
            trade.maker - 1,
            trade.price,
            trade.quantity,
        )
        for trade in trades_of(answers)
    ]


def trade_differences(wanted: Iterable[tuple[int, ...]], found: Iterable[tuple[int, ...]]) -> int:
    """Number of positions at which the two differ; surplus trades count as differences."""
    return sum(left != right for left, right in zip_longest(wanted, found))


def book_differences(row: BookRow, asks: list[tuple[int, int]], bids: list[tuple[int, int]]) -> int:
    """Number of non-empty cells of ``row`` that differ from the found (price, quantity) levels."""
    return _side_differences(row.asks, asks) + _side_differences(row.bids, bids)


def _side_differences(wanted: tuple[tuple[int | None, int | None], ...], found: list[tuple[int, int]]) -> int:
    differences = 0
    for level, cells in enumerate(wanted):
        have = found[level] if level < len(found) else (None, None)
        differences += sum(cell is not None and cell != value for cell, value in zip(cells, have, strict=True))
    return differences


def write_trades(trades: Iterable[Sequence[object]], reports: ReportsFile) -> None:
    """Write the fills in the format of ``trades.csv``."""
    csv.writer(reports, lineterminator="\n").writerows([TRADES_HEADER, *trades])
