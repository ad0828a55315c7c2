"""The recordings that ``matchengine replay`` reads, as rows with decimal strings and with times."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from matchengine.book.recorded_book import RECORDING_COLUMNS
from matchengine.errors import InputError
from matchengine.exchange.codec import unpack_batch
from matchengine.exchange.decimals import format_units
from matchengine.exchange.types import CommandType, Side, TimeInForce
from matchengine.readers.recordings.flash import load_flash
from matchengine.readers.recordings.lobster import load_lobster
from matchengine.readers.recordings.lobster_files import find_files
from matchengine.readers.recordings.order_file import read_one_flow
from matchengine.readers.recordings.workload import ReplayWorkload

#: The pace of a recording without times.
_COMMANDS_PER_S: Final = 100


class Recording(NamedTuple):
    """When each command is due, and a function that gives the one at a position as a row of a table of orders."""

    times_s: Sequence[float]
    row: Callable[[int], Mapping[str, Any]]
    #: Whether an exchange's feed was recorded, and not the orders of traders.
    is_market_data: bool = False


def read_recorded_flow(path: Path, form: str) -> Recording:
    """Read a recording in one of the formats of ``replay``; raises InputError."""
    if form == "csv":
        columns = read_one_flow(path)
        flow = _evenly(path, len(columns["action"]), lambda at: {name: cells[at] for name, cells in columns.items()})
        return flow._replace(is_market_data=set(RECORDING_COLUMNS) <= set(columns))
    if form == "flash":
        workload = load_flash(path).workload
        return _evenly(path, workload.messages, partial(_row, workload))
    day = load_lobster(path)
    if not find_files(path):  # only LOBSTER's own files are replayed at their own pace
        return _evenly(path, day.workload.messages, partial(_row, day.workload))._replace(is_market_data=True)
    # A flow clears its account by itself, and its bookmark does not count the clear with which the day begins.
    times_ns = day.origins.times_ns[1:]
    recording = _evenly(path, len(times_ns), lambda at: _row(day.workload, at + 1))
    return Recording([(time_ns - times_ns[0]) / 1e9 for time_ns in times_ns], recording.row, is_market_data=True)


def _evenly(path: Path, commands: int, row: Callable[[int], Mapping[str, Any]]) -> Recording:
    if not commands:
        raise InputError(f"{path}: the recording is empty")
    return Recording([at / _COMMANDS_PER_S for at in range(commands)], row)


def _row(workload: ReplayWorkload, at: int) -> dict[str, Any]:
    (command,) = unpack_batch(workload.batch(at, at + 1))
    return {
        "action": CommandType(command.type).name.lower(),
        "cl_ord_id": command.cl_ord_id or command.orig_cl_ord_id,
        "side": "buy" if command.side == Side.BUY else "sell",
        "price": format_units(command.price, workload.price_decimals) if command.price else None,
        "quantity": format_units(command.quantity, workload.quantity_decimals),
        "time_in_force": "ioc" if command.time_in_force == TimeInForce.IOC else "gtc",
    }
