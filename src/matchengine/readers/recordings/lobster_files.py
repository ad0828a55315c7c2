"""Finds LOBSTER's own files: the messages and the order books of one trading day, as downloaded."""

import re
from decimal import Decimal
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.files import find_file
from matchengine.readers.table_reader import TableReader
from matchengine.util.times import SECOND_NS

_KIND_IN_NAME: Final = re.compile("message|orderbook", re.IGNORECASE)
MAX_LEVELS: Final = 1000


class LobsterFiles(NamedTuple):
    """The two files of one day."""

    messages: Path
    books: Path


def find_files(directory: Path) -> LobsterFiles | None:
    """The files in ``directory``, or None unless it has both; raises InputError for several days."""
    messages = find_file(directory, r".*_message_\d+\.csv(\.xz)?", r".*message.*\.csv.*", r".*message.*")
    if messages is None:
        return None
    name = messages.name.lower().replace("message", "orderbook")
    books = find_file(directory, re.escape(name), r".*order.?book.*")
    return LobsterFiles(messages, books) if books else None


def is_lobster_name(path: Path) -> bool:
    """Whether a file is named like one of the two files of a day."""
    return bool(_KIND_IN_NAME.search(path.name))


def find_pair(path: Path) -> LobsterFiles:
    """The files of the day to which the file ``path`` belongs; raises InputError if the other file is missing."""
    *_, kind = _KIND_IN_NAME.finditer(path.name)
    has_messages = kind[0].lower() == "message"
    name = path.name[: kind.start()] + ("orderbook" if has_messages else "message") + path.name[kind.end() :]
    # The directory may have other days, and only one of the two files may be compressed.
    stem = re.split(r"\.csv", name, flags=re.IGNORECASE)[0]
    other = find_file(path.parent, re.escape(name), rf"{re.escape(stem)}\.csv(\.\w+)?")
    if other is None:
        raise InputError(
            f"{path}: is neither a table of orders with the column cl_ord_id, nor a LOBSTER file with {name} beside "
            "it; a day needs both files, because the messages omit what happens beyond the recorded levels"
        )
    return LobsterFiles(path, other) if has_messages else LobsterFiles(other, path)


def parse_seconds(table: TableReader, text: str) -> int:
    """The parser for seconds after midnight; gives nanoseconds."""
    time_ns = round(Decimal(table.decimal(text)) * SECOND_NS)
    if abs(time_ns) > MAX_INT64:
        raise ValueError("is not a time in seconds after midnight")
    return time_ns
