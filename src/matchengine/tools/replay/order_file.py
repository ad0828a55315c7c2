"""Order flow in a CSV file, with one command in each row: its reader, and its replay."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

from matchengine.errors import InputError
from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of
from matchengine.exchange.decimals import format_units
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.tools.replay.recorded_answers import RecordedAnswer, trades_of
from matchengine.tools.replay.table_reader import TableReader, one_of, optional
from matchengine.tools.replay.workload import MAX_UINT64, ReplayWorkload, cancel, new_order, reduce, reenter

COLUMNS: Final = ("action", "cl_ord_id", "side", "price", "quantity", "time_in_force")
#: Columns that a file may have as well.
DESTINATION: Final = ("symbol", "account")
#: The values of each column; None for an empty cell.  Prices and quantities are decimal strings.
OrderColumns: TypeAlias = dict[str, list[Any]]

_ACTIONS: Final = ("cancel", "new", "reduce", "replace")
_SIDES: Final = {"buy": Side.BUY, "sell": Side.SELL}
_TIMES_IN_FORCE: Final = ("gtc", "ioc")
#: What pandas and spreadsheets make of a number.  As a text it would be another id, and digits may be lost.
_REWRITTEN: Final = re.compile(r"\d+\.0+|\d([.,]\d+)?[eE]\+\d+")


def read_orders(path: Path, ignore: Collection[str] = (), content: bytes | None = None) -> OrderColumns:
    """``COLUMNS``, and those of ``DESTINATION`` that the file has; raises InputError.

    The ids are numbers if all of them can be, and otherwise texts.
    """
    table = TableReader(path, COLUMNS[:5], content)
    parsers = {
        "action": one_of(*_ACTIONS),
        "cl_ord_id": _client_id,
        "side": optional(one_of(*_SIDES)),
        "price": optional(table.decimal),
        "quantity": optional(table.decimal),
        "time_in_force": optional(one_of(*_TIMES_IN_FORCE)),
        "symbol": optional(str),
        "account": optional(table.integer(0, LAST_ACCOUNT)),
    }
    names = [name for name in parsers if name in COLUMNS or table.has_column(name)]
    values: list[Any] = []
    for row in table.rows({name: parsers[name] for name in names}, ignore):
        if problem := contradiction(row[0], row[2], row[3], row[4], row[5]):
            raise table.error(problem)
        values += row
    columns = {name: values[place :: len(names)] for place, name in enumerate(names)}
    if "".join(columns["cl_ord_id"]).isdigit() and max(numbers := [*map(int, columns["cl_ord_id"])]) <= MAX_UINT64:
        columns["cl_ord_id"] = numbers
    return columns


def _client_id(text: str) -> str:
    if text.isdigit() and text.isascii() and len(text) <= MAX_TEXT_ID:
        return text
    if _REWRITTEN.fullmatch(text):
        raise ValueError("is a number that may have been rounded; write all its digits, without a point")
    if not number_of(text):
        raise ValueError(f"is not a number, or a text of 1 to {MAX_TEXT_ID} ASCII characters without spaces")
    return text


def contradiction(action: str, side: str | None, price: object, quantity: object, time_in_force: str | None) -> str:
    """Why these values do not make a command, or "".  The exchange judges prices and quantities."""
    if action not in _ACTIONS:
        return f"action {action!r} is not one of {', '.join(_ACTIONS)}"
    if time_in_force and time_in_force not in _TIMES_IN_FORCE:
        return f"time_in_force {time_in_force!r} is not one of {', '.join(_TIMES_IN_FORCE)}"
    if action == "new":
        if side not in _SIDES or quantity is None:
            return "a new order needs a side, buy or sell, and a quantity"
        if price is None and time_in_force == "gtc":
            return "without a price this is a market order, which cannot be gtc; give a price, or ioc"
    elif action == "reduce" and quantity is None:
        return "a reduce needs the quantity to take off"
    elif action == "replace" and time_in_force == "ioc":
        return "a replace cannot make an order ioc; cancel it, and send a new one"
    return ""


def load_orders(path: Path, ignore: Collection[str] = ()) -> tuple[ReplayWorkload, list[int | str]]:
    """The commands of a file, and its ids: a command has the place of its id in that list.  Raises InputError.

    The tick and the lot of the instrument are one unit of the last decimal place that the file uses.
    """
    columns = read_orders(path, ignore)
    for name in DESTINATION:
        found = [value for value in dict.fromkeys(columns.get(name, ())) if value is not None]
        if len(found) > 1:
            raise InputError(f"{path}: the column {name} has {found[0]!r} and {found[1]!r}, but a replay has only one")
    price_decimals, ticks = _units(path, "price", columns["price"])
    quantity_decimals, lots = _units(path, "quantity", columns["quantity"])
    places: dict[int | str, int] = {}
    commands = b"".join(
        _packed(action, places.setdefault(name, len(places)), side, ticks.get(price), lots.get(quantity), how)
        for action, name, side, price, quantity, how in zip(*(columns[name] for name in COLUMNS), strict=True)
    )
    return ReplayWorkload("CSV", price_decimals, commands, quantity_decimals=quantity_decimals), [*places]


def _units(path: Path, name: str, texts: Iterable[str | None]) -> tuple[int, Mapping[str, int]]:
    """The decimal places that a column needs, and each of its values in units of the last one."""
    parts = {text: text.partition(".") for text in dict.fromkeys(texts) if text}
    decimals = max((len(fraction.rstrip("0")) for _, _, fraction in parts.values()), default=0)
    units = {
        text: int(whole + fraction.ljust(decimals, "0")[:decimals]) for text, (whole, _, fraction) in parts.items()
    }
    for text, count in units.items():
        if abs(count) > MAX_INT64:
            raise InputError(f"{path}: {name} {text} does not fit 64 bits with the column's {decimals} decimal places")
    return decimals, units


def _packed(action: str, order_id: int, side: str, price: int | None, quantity: int | None, how: str | None) -> bytes:
    if action == "cancel":
        return cancel(order_id)
    if action == "replace":
        return reenter(order_id, price, quantity)
    assert quantity is not None
    if action == "reduce":
        return reduce(order_id, quantity)
    if price is None:
        return new_order(order_id, _SIDES[side], None, quantity, ioc=True)
    return new_order(order_id, _SIDES[side], price, quantity, ioc=how == "ioc")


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
