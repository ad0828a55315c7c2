"""Reads limits of accounts from a CSV file, and checks them as the leader will: a file with a mistake sets nothing."""

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final, cast

from matchengine.errors import InputError
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.table_reader import CellParser, TableWithHeader, optional
from matchengine.readers.table_text import TableText
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.util.column_names import is_remark
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import LimitsChange
from matchengine.venue.server.accounts import pack_limits

_BOOLEANS: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
#: Removes a limit; an empty cell leaves it as it is.
_NONE: Final = "none"


def read_limits(path: Path, ignore: Collection[str] = ()) -> dict[int, LimitsChange]:
    """The changes by their lines; raises InputError.  Rows without a limit are left out."""
    table = TableWithHeader.find(TableText.read(path), ["account"])
    count = _removable(table.integer(0, MAX_INT64), 0)
    limits = {
        "blocked": optional(_boolean),
        "group": _removable(table.integer(0, LAST_ACCOUNT), 0),
        **dict.fromkeys(("max_orders", "max_rate"), count),
        **dict.fromkeys(("max_order_quantity", "max_order_amount", "max_position"), _removable(table.decimal, "")),
    }
    columns: dict[str, CellParser] = {"account": table.integer(0, LAST_ACCOUNT, is_id=True), "symbol": str, **limits}

    def refuse_column(name: str, _value: object, _path: object) -> None:
        # A limit that is misspelt must not pass for one that is set.
        if not is_remark(name):
            raise ValueError(f"the column {name} is not one of {', '.join(columns)}; rename it, or use --ignore-column")

    changes: dict[int, LimitsChange] = {}
    first: dict[tuple[int, str, str], tuple[int, Any]] = {}
    for account, symbol, *values in table.rows(columns, ignore, refuse_column):
        given = {name: value for name, value in zip(limits, values, strict=True) if value is not None}
        for name, value in given.items():
            line, earlier = first.setdefault((account, symbol, name), (table.line, value))
            if earlier != value:
                raise table.error(f"account {account} has another {name} in line {line}; keep one of the two")
        if given:
            changes[table.line] = cast("LimitsChange", {"account": account, "symbol": symbol, **given})
    if not changes:
        raise InputError(f"{path}: no row has a limit; the limit columns are {', '.join(limits)}")
    return changes


def check_limits(path: Path, changes: Mapping[int, LimitsChange], listed: Mapping[str, Instrument]) -> None:
    """Raise InputError for the first line that does not fit the instruments."""
    for line, change in changes.items():
        limits: dict[str, Any] = dict(change)
        account, symbol = limits.pop("account"), limits.pop("symbol")
        if symbol and symbol not in listed:
            raise InputError(f"{path}: line {line}: symbol {symbol[:40]!r} is not listed")
        try:
            pack_limits(account, listed.get(symbol), pb.AccountLimits(**limits))
        except InvalidArgumentError as error:
            raise InputError(f"{path}: line {line}: {error}") from None


def _boolean(text: str) -> bool:
    if text.lower() not in _BOOLEANS:
        raise ValueError(f"is not one of {', '.join(_BOOLEANS)}")
    return _BOOLEANS[text.lower()]


def _removable(parse: CellParser, removed: int | str) -> CellParser:
    return optional(lambda text: removed if text.lower() == _NONE else parse(text))
