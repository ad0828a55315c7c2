"""What the name of a column in a user's table says about it."""

import re
import warnings
from typing import Final

#: Columns that describe a row and cannot change it, as :func:`column_key` spells them.  The last two are from pandas.
_REMARK: Final = re.compile(
    r"(note|comment|remark|tag|label)s?|description|memo|text|origin|source|strategy"
    r"|date|time|datetime|timestamp|transacttime|seq|sequence|index|row|line|unnamed0|indexlevel0"
)
#: Parts of the names that FIX, venues and this program have for what changes an order.  A column without a name,
#: which is called by its number, may be anything.
_ATTRIBUTE: Final = re.compile(
    r"stop|trig|trail|profit|loss|peg|offset|float|display|iceberg|floor|show|visib|hidden|post|maker|reduce|execinst"
    r"|expir|until|goodtill|valid|tif$|inforce|ioc$|fok$|aon$|partner|oco$|link|selftrade|stp|type|kind|limit|market"
    r"|price|px$|qty|quant|size|volume|amount|notional|side|symbol|ticker|instrument|security|pair|account|ordid"
    r"|^number\d"
)


def column_key(name: str) -> str:
    """What the spellings of a column's name have in common: ``cl_ord_id``, ``ClOrdID`` and ``Cl Ord Id``."""
    return re.sub(r"[\W_]", "", name).lower()


def is_remark(name: str) -> bool:
    """Whether a column only describes its row."""
    return bool(_REMARK.fullmatch(column_key(name)))


def leave_out(name: str, value: object, table: object) -> None:
    """Judge a column of ``table`` that has a value and is not read: ValueError if it would change an order."""
    if _ATTRIBUTE.search(column_key(name)):
        raise ValueError(unsupported_column(name, value))
    if not is_remark(name):
        warnings.warn(f"{table}: the column {name} is not known, and has no effect on the orders", stacklevel=1)


def unsupported_column(name: str, value: object) -> str:
    """Why a column that is not read is refused, and the remedy."""
    return (
        f"the column {name} is not supported, and its value {str(value)[:40]!r} might change the order; "
        "remove the column, or list it among the columns to ignore"
    )
