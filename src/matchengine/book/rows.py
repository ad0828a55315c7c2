"""Validates the rows of a table, and turns them into the engine's commands.

Rules of this file.  A row means the same as a call of the method that its action names, with the row's cells as
keywords.  The commands of simple rows are built in bulk with NumPy.  A row with optional terms other than
``time_in_force``, such as a stop price, goes through the same code as a single call.
"""

from typing import Any, Final

import msgspec
import numpy as np
from msgspec import structs

from matchengine.book import arguments
from matchengine.book.cells import Array
from matchengine.book.commands import INSTRUMENT, Commands
from matchengine.book.scales import Scale, shown
from matchengine.book.tables import Table
from matchengine.exchange.client_ids import FIRST_TEXT, pack_text
from matchengine.exchange.codec import COMMAND_BYTES, CommandRecord
from matchengine.exchange.types import CommandType, OrderFlag, OrdType, ReplaceFlag, TimeInForce


def record_type(*groups: tuple[str, str]) -> np.dtype[Any]:
    """The dtype of a packed record; each group is a NumPy type and the space-separated names of its fields."""
    return np.dtype([(name, kind) for kind, names in groups for name in names.split()])


#: ``layout.COMMAND`` as a NumPy dtype.
COMMAND: Final = record_type(
    ("u1", "type side how flags"),
    ("<u4", "instrument account invalid"),
    ("<u8", "cl_ord_id orig_cl_ord_id"),
    ("<i8", "price quantity"),
)
#: ``layout.REPORT`` as a NumPy dtype.  The ids are signed here, so client ids from FIRST_TEXT up read as negative.
REPORT: Final = record_type(
    ("u1", "exec_type ord_status side reason"),
    ("<u4", "command instrument account"),
    ("<i8", "order_id cl_ord_id orig_cl_ord_id trade_id price last_px last_qty leaves_qty cum_qty"),
)

_LIMIT, _MARKET, _CANCEL, _REDUCE, _REPLACE, _CLEAR, _NEW = range(7)
_ACTIONS: Final = {
    "limit": _LIMIT,
    "market": _MARKET,
    "cancel": _CANCEL,
    "reduce": _REDUCE,
    "replace": _REPLACE,
    "clear": _CLEAR,
    "new": _NEW,
}
#: These arrays are indexed by action.  A REPLACE has no order type, so that field holds its ReplaceFlag bits.
_TYPES: Final = np.array(
    [*[CommandType.NEW] * 2, CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE, CommandType.CANCEL_ALL], "u1"
)
_KEEP_PROTECTIONS: Final = ReplaceFlag.KEEP_POST_ONLY | ReplaceFlag.KEEP_SELF_TRADE
_ORD_TYPES: Final = np.array([OrdType.LIMIT, OrdType.MARKET, 0, 0, _KEEP_PROTECTIONS, 0], "u1")
_DEFAULT_TIMES_IN_FORCE: Final = np.array([TimeInForce.GTC, TimeInForce.IOC, 0, 0, 0, 0], "u1")
#: The time-in-force choices of a single call, plus "opening" and "close", which CSV files of order flow use.
_TIMES_IN_FORCE: Final = arguments.TIMES_IN_FORCE | {
    "opening": arguments.TIMES_IN_FORCE["at-the-opening"],
    "close": arguments.TIMES_IN_FORCE["at-the-close"],
}
_FURTHER_TERMS: Final = tuple(name for name in arguments.BookTerms.__annotations__ if name != "time_in_force")
_TERMS_OF_REPLACE: Final = ("stop_price", "post_only", "self_trade")
_FLAGS_OF_REPLACE: Final = {"quantity_is_leaves": OrderFlag.QUANTITY_IS_LEAVES, "lose_place": OrderFlag.LOSE_PLACE}
_MAX_UNEXPLAINED: Final = 2**32 - 1


class Rows(msgspec.Struct, frozen=True, eq=False):
    """Checked rows, which :meth:`OrderBook.replay` takes in place of a table.  ``len`` counts them."""

    #: The units and decimals of the tick size and the lot size in which the commands are expressed.
    steps: tuple[int, int, int, int]
    commands: Any
    times: Any
    #: The next four arrays have one entry per row, or are None if the table has no such data.  ``attributes`` holds the
    #: packed attribute record that precedes the row's command, and ``texts`` the packed record of its string client id.
    #: ``messages`` and ``unexplained`` hold the table's columns ``message`` and ``unexplained``.
    attributes: Any
    texts: Any
    messages: Any
    unexplained: Any
    #: These two are None unless the table is a recording of market data.  ``is_recorded`` marks the recording's rows.
    #: While the rows are executed, it leaves out those that a book with only the recording rejects, and ``effects`` has
    #: what rows do in that book, by row.
    is_recorded: Any = None
    effects: Any = None

    def part(self, start: int, end: int) -> Rows:
        """A view of the rows from ``start`` to ``end``; nothing is copied."""
        arrays = {name: value for name, value in structs.asdict(self).items() if isinstance(value, np.ndarray)}
        return structs.replace(self, **{name: array[start:end] for name, array in arrays.items()})

    def __len__(self) -> int:
        return len(self.commands)

    def __repr__(self) -> str:
        return f"<{len(self):,} rows to replay>"


def steps_of(prices: Scale, quantities: Scale) -> tuple[int, int, int, int]:
    """See :attr:`Rows.steps`."""
    return prices.units, prices.decimals, quantities.units, quantities.decimals


def parse_rows(table: Table, prices: Scale, quantities: Scale, now: int) -> Rows:
    """Validate and convert a table for a book whose time is ``now``.  A new order without an id has ``cl_ord_id`` 0."""
    every_row = np.ones(table.length, bool)
    actions = _actions(table)
    commands = _plain_commands(table, actions, prices, quantities)
    attributes = _add_terms(table, actions, commands, Commands(prices, quantities))
    return Rows(
        steps=steps_of(prices, quantities),
        commands=commands,
        times=_times(table, now),
        attributes=attributes,
        texts=_texts(table, commands),
        messages=table["message"].cells() if "message" in table else None,
        unexplained=table["unexplained"].wholes(_MAX_UNEXPLAINED, every_row) if "unexplained" in table else None,
    )


def _actions(table: Table) -> Array:
    every_row = np.ones(table.length, bool)
    if "action" in table:
        # Mapping a feed's event names to actions leaves unmapped events empty.  Those must not default to limit orders.
        table["action"].require(every_row, "each row needs an action if the table has this column")
    actions = table["action"].choices(_ACTIONS, every_row).astype(np.uint8)
    is_new = actions == _NEW
    if not is_new.any():
        return actions
    is_replace = actions == _REPLACE
    if is_replace.any() and not all(name in table for name in _FLAGS_OF_REPLACE):
        raise ValueError(
            f"action[{is_replace.argmax()}]: 'replace' has two meanings in a table with 'new'; add the columns or "
            "keywords quantity_is_leaves and lose_place, which are both True for a recording"
        )
    actions[is_new] = _LIMIT
    actions[is_new & table["price"].is_empty & table["peg"].is_empty] = _MARKET
    return actions


def _plain_commands(table: Table, actions: Array, prices: Scale, quantities: Scale) -> Array:
    is_new = actions <= _MARKET
    is_limit = actions == _LIMIT
    is_replace = actions == _REPLACE
    has_id = actions != _CLEAR
    sides = table["side"].choices(arguments.SIDES, is_new)
    table["side"].require(is_new, "a new order needs a side")
    table["quantity"].require(is_new & table["amount"].is_empty, "a new order needs a quantity")
    table["quantity"].require(actions == _REDUCE, "a reduce needs the quantity to take off")
    table["price"].require(is_limit & table["peg"].is_empty, "a limit order needs a price")
    table["cl_ord_id"].require(has_id & ~is_new, "a cancel, reduce or replace needs the id of its order")
    times_in_force = _DEFAULT_TIMES_IN_FORCE[actions]
    if "time_in_force" in table:
        column = table["time_in_force"]
        times_in_force = np.where(column.is_empty, times_in_force, column.choices(_TIMES_IN_FORCE, is_new))
    commands = np.zeros(table.length, COMMAND)
    commands["type"] = _TYPES[actions]
    commands["side"] = sides
    commands["how"] = _ORD_TYPES[actions] | times_in_force << 4
    commands["instrument"] = INSTRUMENT
    commands["price"] = table["price"].counts(prices, is_limit | is_replace)
    commands["quantity"] = table["quantity"].counts(quantities, has_id & (actions != _CANCEL))
    if "account" in table:
        commands["account"] = table["account"].wholes(arguments.MAX_ACCOUNT, np.ones(table.length, bool))
    if "cl_ord_id" in table:
        client_ids = table["cl_ord_id"].client_ids(has_id)
        commands["cl_ord_id"] = client_ids * is_new
        commands["orig_cl_ord_id"] = client_ids * ~is_new
    if is_replace.any():
        commands["cl_ord_id"] |= table["new_cl_ord_id"].client_ids(is_replace)
        commands["flags"] = _replace_flags(table, is_replace)
    return commands


def _replace_flags(table: Table, is_replace: Array) -> Array:
    flags = np.zeros(table.length, np.uint8)
    flags[is_replace & table["price"].is_empty] |= int(OrderFlag.KEEP_PRICE)
    flags[is_replace & table["quantity"].is_empty] |= int(OrderFlag.KEEP_QUANTITY)
    for name, flag in _FLAGS_OF_REPLACE.items():
        flags[table[name].flags(is_replace)] |= int(flag)
    return flags


def _add_terms(table: Table, actions: Array, commands: Array, maker: Commands) -> Array | None:
    """Rebuild the commands of the rows that have optional terms other than ``time_in_force``.

    Returns the attribute records of all rows, or None if no row has such terms.
    """
    terms_by_row = _further_terms(table, actions)
    if not terms_by_row:
        return None
    attributes = np.full(table.length, b"", object)
    for row, terms in sorted(terms_by_row.items()):
        try:
            command = _command_with(terms, table, row, actions[row], commands[row], maker)
        except (TypeError, ValueError) as error:
            field, _, problem = str(error).partition(": ")
            raise type(error)(f"{table[field].field(row)}: {problem}") from None
        ids = {name: int(commands[row][name]) for name in ("account", "cl_ord_id", "orig_cl_ord_id")}
        packed = structs.replace(command, instrument=INSTRUMENT, **ids).pack()
        attributes[row] = packed[:-COMMAND_BYTES]
        commands[row] = np.frombuffer(packed[-COMMAND_BYTES:], COMMAND)[0]
    return attributes


def _further_terms(table: Table, actions: Array) -> dict[int, dict[str, Any]]:
    terms_by_row: dict[int, dict[str, Any]] = {}
    for name in filter(table.__contains__, _FURTHER_TERMS):
        column = table[name]
        is_replace = actions == _REPLACE
        is_set = ((actions <= _MARKET) | is_replace) & ~column.is_empty
        if name in ("post_only", "take_profit", "floating"):
            values = column.flags(is_set)
            # False is the same as an empty cell, except in a replace, where post_only=False turns the flag off.
            is_set &= values | (is_replace & (name == "post_only"))
        elif name in ("self_trade", "peg"):
            values = column.choices(arguments.PEGS if name == "peg" else arguments.SELF_TRADES, is_set)
        elif name == "expire_time":
            values = column.times(is_set)
        elif name == "partner":
            values = column.client_ids(is_set)
        else:
            values = None
        for row in np.flatnonzero(is_set).tolist():
            terms_by_row.setdefault(row, {})[name] = column.cell(row) if values is None else values[row].item()
    return terms_by_row


def _command_with(
    terms: dict[str, Any], table: Table, row: int, action: int, plain: Any, maker: Commands
) -> CommandRecord:
    quantity = table["quantity"].cell(row)
    price = table["price"].cell(row)
    if action == _REPLACE:
        for name, value in terms.items():
            if name not in _TERMS_OF_REPLACE:
                raise ValueError(f"{name}: {shown(value)} cannot be set by a replace; leave the cell empty")
        flags = {name: bool(int(plain["flags"]) & flag) for name, flag in _FLAGS_OF_REPLACE.items()}
        keywords: dict[str, Any] = {**dict.fromkeys(_TERMS_OF_REPLACE), **terms, **flags}
        return maker.replacement(quantity=quantity, price=price, **keywords)
    if not table["time_in_force"].is_empty[row]:
        terms["time_in_force"] = arguments.word_for(TimeInForce(int(plain["how"]) >> 4))
    ord_type = OrdType.LIMIT if action == _LIMIT else OrdType.MARKET
    return maker.new_order(ord_type, int(plain["side"]), quantity, price, terms, terms.get("partner", 0))


def _texts(table: Table, commands: Array) -> Array | None:
    if not (table["cl_ord_id"].has_texts or table["new_cl_ord_id"].has_texts):
        return None
    texts = np.full(table.length, b"", object)
    has_text = commands["cl_ord_id"] >= FIRST_TEXT
    is_new = commands["type"] == CommandType.NEW.value
    for name, is_used in (("cl_ord_id", has_text & is_new), ("new_cl_ord_id", has_text & ~is_new)):
        records = map(pack_text, commands["account"][is_used].tolist(), table[name].cells()[is_used], strict=True)
        texts[is_used] = np.fromiter(records, object)
    return texts


def _times(table: Table, now: int) -> Array:
    if "time" not in table:
        return np.full(table.length, now, np.int64)
    column = table["time"]
    times = column.times(np.ones(table.length, bool))
    reached = np.maximum(np.maximum.accumulate(times), now)
    if (is_early := (times < reached) & ~column.is_empty).any():
        row = int(is_early.argmax())
        raise ValueError(f"{column.name}[{row}]: {times[row]} is before the book's time by then, {reached[row]}")
    result: Array = reached
    return result
