"""Order flow in a CSV file, with one command in each row."""

import re
from collections.abc import Collection, Iterable, Mapping
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

from matchengine.errors import InputError
from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of
from matchengine.exchange.codec import BATCH_HEADER_BYTES, COMMAND_BYTES
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.readers.recordings.workload import (
    ACCOUNT,
    INSTRUMENT_NUMBER,
    MAX_UINT64,
    ReplayWorkload,
    cancel,
    clear,
    new_order,
    reduce,
    reenter,
)
from matchengine.readers.table_reader import TableReader, TableWithHeader, one_of, optional
from matchengine.readers.table_text import TableText
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_commands import pack_commands

_REQUIRED: Final = ("action", "cl_ord_id", "side", "price", "quantity")
COLUMNS: Final = (*_REQUIRED, "time_in_force")
#: Columns that a file may have as well.
DESTINATION: Final = ("symbol", "account")
#: And these, which are fields of ``NewOrder`` in the protocol.
ATTRIBUTES: Final = ("stop_price", "take_profit", "trail", "activation_price", "amount")
#: What a ``replace`` means in this table, under the names that ``OrderBook.replay`` reads.  Both are always true.
REPLACE_TERMS: Final = ("quantity_is_leaves", "lose_place")
#: What a row stands for in the recording from which the table was made.
ORIGINS: Final = ("time", "message", "unexplained")
#: Those of all columns that have decimal numbers.
DECIMALS: Final = ("price", "quantity", "stop_price", "activation_price", "amount")
#: The values of each column; None for an empty cell.  Prices and quantities are decimal strings.
type OrderColumns = dict[str, list[Any]]

_ACTIONS: Final = ("cancel", "clear", "new", "reduce", "replace")
_SIDES: Final = {"buy": Side.BUY, "sell": Side.SELL}
_TIMES_IN_FORCE: Final = {
    "gtc": pb.TIME_IN_FORCE_GTC,
    "ioc": pb.TIME_IN_FORCE_IOC,
    "day": pb.TIME_IN_FORCE_DAY,
    "opening": pb.TIME_IN_FORCE_AT_THE_OPENING,
    "close": pb.TIME_IN_FORCE_AT_THE_CLOSE,
}
_PLAIN_TIMES_IN_FORCE: Final = (None, "gtc", "ioc")
_TRUTH: Final = one_of("true", "false")
#: What pandas and spreadsheets make of a number.  As a text it would be another id, and digits may be lost.
_REWRITTEN: Final = re.compile(r"\d+\.0+|\d([.,]\d+)?[eE]\+\d+")


def read_orders(text: TableText, ignore: Collection[str] = ()) -> OrderColumns:
    """``COLUMNS``, those of ``DESTINATION`` that the file has, and the ``ATTRIBUTES`` that it uses; raises InputError.

    The ids are numbers if all of them can be, and otherwise texts.  A saved table of a recording keeps its ``ORIGINS``.
    """
    table = TableWithHeader.find(text, _REQUIRED)
    parsers = {
        "action": one_of(*_ACTIONS),
        "cl_ord_id": _client_id,
        "side": optional(one_of(*_SIDES)),
        "price": optional(table.decimal),
        "quantity": optional(table.decimal),
        "time_in_force": optional(one_of(*_TIMES_IN_FORCE)),
        "symbol": optional(str),
        "account": optional(table.integer(0, LAST_ACCOUNT)),
        "stop_price": optional(table.decimal),
        "take_profit": optional(lambda text: _TRUTH(text) == "true" or None),
        "trail": optional(partial(_trail, table)),
        "activation_price": optional(table.decimal),
        "amount": optional(table.decimal),
        **dict.fromkeys(REPLACE_TERMS, optional(lambda text: _TRUTH(text) == "true")),
    }
    # In other files, a time or a message is a remark in any form.
    if table.has_column("message") and table.has_column("unexplained"):
        parsers["time"] = optional(table.integer(-MAX_INT64, MAX_INT64))
        parsers["message"] = optional(table.integer(0, MAX_UINT64))
        parsers["unexplained"] = optional(table.integer(0, MAX_INT64))
    names = [name for name in parsers if name in COLUMNS or table.has_column(name)]
    values: list[Any] = []
    for row in table.rows({name: parsers[name] for name in names}, ignore):
        if problem := contradiction(dict(zip(names, row, strict=True))):
            raise table.error(problem)
        values += row
    columns = {name: values[place :: len(names)] for place, name in enumerate(names)}
    if "".join(columns["cl_ord_id"]).isdigit() and max(numbers := [*map(int, columns["cl_ord_id"])]) <= MAX_UINT64:
        columns["cl_ord_id"] = numbers
    unused = [name for name in ATTRIBUTES if not any(columns.get(name, ()))]
    unused += [name for name in ORIGINS if all(cell is None for cell in columns.get(name, ()))]
    return {name: column for name, column in columns.items() if name not in (*unused, *REPLACE_TERMS)}


def read_one_flow(path: Path, ignore: Collection[str] = ()) -> OrderColumns:
    """As :func:`read_orders`, for a file that may have only one symbol and one account."""
    columns = read_orders(TableText.read(path), ignore)
    for name in DESTINATION:
        found = [value for value in dict.fromkeys(columns.get(name, ())) if value is not None]
        if len(found) > 1:
            raise InputError(f"{path}: the column {name} has {found[0]!r} and {found[1]!r}, but a replay has only one")
    return columns


def _client_id(text: str) -> str:
    if text.isdigit() and text.isascii() and len(text) <= MAX_TEXT_ID:
        return text
    if _REWRITTEN.fullmatch(text):
        raise ValueError("is a number that may have been rounded; write all its digits, without a point")
    if not number_of(text):
        raise ValueError(f"is not a number, or a text of 1 to {MAX_TEXT_ID} ASCII characters without spaces")
    return text


def _trail(table: TableReader, text: str) -> str:
    """A distance in price, or in percent."""
    distance = table.decimal(text.removesuffix("%"))
    return f"{distance}%" if text.endswith("%") else distance


def _attributes(row: Mapping[str, Any]) -> list[str]:
    """The names of those that a row has."""
    return [name for name in ATTRIBUTES if (value := row.get(name)) is not None and value is not False]


def contradiction(row: Mapping[str, Any]) -> str:
    """Why the cells of a row do not make a command, or "".  The exchange judges prices, quantities and attributes."""
    action, time_in_force = row.get("action"), row.get("time_in_force")
    if action not in _ACTIONS:
        return f"action {action!r} is not one of {', '.join(_ACTIONS)}"
    if time_in_force and time_in_force not in _TIMES_IN_FORCE:
        return f"time_in_force {time_in_force!r} is not one of {', '.join(_TIMES_IN_FORCE)}"
    if action == "new":
        if row.get("side") not in _SIDES or (row.get("quantity") is None) == (row.get("amount") is None):
            return "a new order needs a side, buy or sell, and a quantity or else an amount"
        if row.get("price") is None and time_in_force == "gtc" and not _is_stop(row):
            return "without a price this is a market order, which cannot be gtc; give a price, ioc or day"
        has_limited_amount = row.get("amount") is not None and row.get("price") is not None
        if has_limited_amount and time_in_force != "ioc":
            return "an order by amount never rests, so with a price it needs the time_in_force ioc"
    elif action == "reduce" and row.get("quantity") is None:
        return "a reduce needs the quantity to subtract"
    elif action == "replace" and time_in_force and time_in_force != "gtc":
        return f"a replace cannot make an order {time_in_force}; cancel it, and send a new one"
    elif action == "replace" and (fixed := [name for name in _attributes(row) if name != "stop_price"]):
        return f"a replace cannot change {fixed[0]}; cancel the order, and send a new one"
    elif action == "replace" and (denied := [name for name in REPLACE_TERMS if row.get(name) not in (None, True)]):
        return f"{denied[0]} must be true, because a replace sets the open quantity, and the order loses priority"
    return ""


def _is_stop(row: Mapping[str, Any]) -> bool:
    return row.get("stop_price") is not None or row.get("trail") is not None


def command_of(row: Mapping[str, Any], symbol: str, account: int) -> pb.Command:
    """The command of a row without a contradiction; an order without a price is a market order."""
    command = pb.Command(account=account, symbol=symbol)
    action = row["action"]
    if action == "clear":
        command.cancel_all.symbol = symbol
        return command
    cl_ord_id = row["cl_ord_id"]
    price = _text(row.get("price"))
    quantity = _text(row.get("quantity"))
    target: Any = getattr(command, "new_order" if action == "new" else action)
    field = "text_id" if isinstance(cl_ord_id, str) else "cl_ord_id"
    setattr(target, field if action == "new" else f"orig_{field}", cl_ord_id)
    if action == "new":
        target.symbol = symbol
        target.side = _SIDES[row["side"]].value
        target.price = price
        target.quantity = quantity
        if is_stop := _is_stop(row):
            target.ord_type = pb.ORD_TYPE_STOP_LIMIT if price else pb.ORD_TYPE_STOP
        else:
            target.ord_type = pb.ORD_TYPE_LIMIT if price else pb.ORD_TYPE_MARKET
        target.time_in_force = _TIMES_IN_FORCE[row.get("time_in_force") or ("gtc" if price or is_stop else "ioc")]
        for name in _attributes(row):
            setattr(target, name, row[name] if name == "take_profit" else _text(row[name]))
    elif action == "replace":
        target.price = price
        target.quantity = quantity
        target.stop_price = _text(row.get("stop_price"))
        target.quantity_is_leaves = True
        target.lose_place = True
    elif action == "reduce":
        target.quantity = quantity
    return command


def _text(number: object) -> str:
    """A cell of a file or of a table as a decimal string, or ""."""
    if number is None:
        return ""
    return number if isinstance(number, str) else format(number, "f")


def load_orders(path: Path, ignore: Collection[str] = ()) -> tuple[ReplayWorkload, list[int | str]]:
    """The commands of a file, and its ids: a command has the place of its id in that list.  Raises InputError.

    The tick and the lot of the instrument are one unit of the last decimal place that the file uses.
    """
    columns = read_one_flow(path, ignore)
    price_decimals, ticks = _units(path, "price", _all_prices(columns))
    quantity_decimals, lots = _units(path, "quantity", columns["quantity"])
    instrument = Instrument(INSTRUMENT_NUMBER, "CSV", price_decimals, quantity_decimals, tick_size=1, lot_size=1)
    with_attributes = _rows_with_attributes(columns)
    places: dict[int | str, int] = {}
    commands: list[bytes] = []
    attributes: dict[int, bytes] = {}
    rows = zip(*(columns[name] for name in COLUMNS), strict=True)
    for position, (action, cl_ord_id, side, price, quantity, time_in_force) in enumerate(rows):
        place = places.setdefault(cl_ord_id, len(places))
        is_plain = time_in_force in _PLAIN_TIMES_IN_FORCE and position not in with_attributes
        has_valid_numbers = price in ticks and quantity in lots
        if is_plain and has_valid_numbers:
            commands.append(_pack_plain(action, place, side, ticks[price], lots[quantity], time_in_force))
            continue
        row = {name: column[position] for name, column in columns.items()}
        row["cl_ord_id"] = place + 1  # 0 is not a valid id
        command = command_of(row, instrument.symbol, ACCOUNT)
        batch = pack_commands([command], lambda _symbol: instrument)
        commands.append(batch[-COMMAND_BYTES:])
        if attribute_record := batch[BATCH_HEADER_BYTES:-COMMAND_BYTES]:
            attributes[position] = attribute_record
    workload = ReplayWorkload(
        instrument.symbol,
        instrument.price_decimals,
        b"".join(commands),
        quantity_decimals=instrument.quantity_decimals,
        attributes=attributes,
    )
    return workload, [*places]


def _rows_with_attributes(columns: OrderColumns) -> set[int]:
    positions: set[int] = set()
    for name in ATTRIBUTES:
        positions.update(position for position, cell in enumerate(columns.get(name, ())) if cell)
    return positions


def _pack_plain(
    action: str, order_id: int, side: str, price: int | None, quantity: int | None, time_in_force: str | None
) -> bytes:
    """The bytes that ``pack_commands`` makes of a plain row.  Without protobuf, a file loads several times as fast."""
    if action == "clear":
        return clear()
    if action == "cancel":
        return cancel(order_id)
    if action == "replace":
        return reenter(order_id, price, quantity)
    assert quantity is not None
    if action == "reduce":
        return reduce(order_id, quantity)
    is_ioc = price is None or time_in_force == "ioc"
    return new_order(order_id, _SIDES[side], price, quantity, ioc=is_ioc)


def _all_prices(columns: OrderColumns) -> Iterable[str | None]:
    distances = (trail for trail in columns.get("trail", ()) if trail and not trail.endswith("%"))
    return chain(*(columns.get(name, ()) for name in ("price", "stop_price", "activation_price")), distances)


def _units(path: Path, name: str, texts: Iterable[str | None]) -> tuple[int, dict[str | None, int | None]]:
    """The decimal places that a column needs, and its valid cells in units of the last place.

    A cell is valid if it is positive, or empty, which gives None.  Raises InputError if a value is too large.
    """
    parts = {text: text.partition(".") for text in dict.fromkeys(texts) if text}
    decimals = max((len(fraction.rstrip("0")) for _, _, fraction in parts.values()), default=0)
    valid: dict[str | None, int | None] = {None: None}
    for text, (whole, _, fraction) in parts.items():
        units = int(whole + fraction.ljust(decimals, "0")[:decimals])
        if abs(units) > MAX_INT64:
            raise InputError(f"{path}: {name} {text} does not fit 64 bits with the column's {decimals} decimal places")
        if units > 0:
            valid[text] = units
    return decimals, valid
