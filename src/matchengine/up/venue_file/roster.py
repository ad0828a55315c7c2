"""A roster: the real names for the accounts of a table, from a CSV file.

Rules of this file.  The place of a row never decides whose account it is.  A name keeps the account that it got first,
also after it has left the roster, and a new name gets only an account that has had no name and no order.  A column
that looks like a part of a name or like the account is read, or the user is told its name.
"""

import re
from collections import Counter
from collections.abc import Container, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from matchengine.errors import BusyError, InputError, RefusedError
from matchengine.gateways.web.desk.names import parse_name
from matchengine.gateways.web.desk.profit import traded
from matchengine.readers.table_reader import TableWithHeader, optional
from matchengine.readers.table_text import TableText
from matchengine.up.venue_file.model import Roster
from matchengine.util.column_names import column_key
from matchengine.venue.client.reader import ExchangeReader

_MAX_BYTES: Final = 1_000_000
_FIRST_NAMES: Final = ("first name", "given name")
_LAST_NAMES: Final = ("last name", "surname", "family name")
#: Pairs in which ``name`` may be the first name, the last name or the whole name.
_BESIDE_NAME: Final = (
    *(("name", last) for last in (*_LAST_NAMES, "nachname")),
    *((first, "name") for first in ("forename", "vorname")),
)
#: The columns that make a name, in the order in which they are looked for.
_HEADERS: Final = (
    *((first, last) for first in _FIRST_NAMES for last in (*_LAST_NAMES, "name")),
    ("full name",),
    ("student name",),
    *_BESIDE_NAME,
    ("name",),
    ("student",),
    ("forename", "surname"),
    ("vorname", "nachname"),
)
#: This and the next two are spelled as by ``column_key``.
_LOOKS_NEEDED: Final = re.compile(r"name|nom$|nombre|apellido|account|^(first|middle|last|given|family|student)$")
#: Rows of a gradebook from Canvas.
_NO_PEOPLE: Final = ("pointspossible", "studenttest")
_NO_NAMES: Final = ("", "total")
#: Not the space, which names contain.
_SEPARATORS: Final = ",;\t|"


def read_roster(path: Path, accounts: range) -> Roster:
    """The people in a file, for these accounts; ValueError names the line and the cause of a mistake."""
    table, columns = _table_of(path)
    parsers = dict.fromkeys(columns, _parse_part) | {"account": optional(table.integer(accounts[0], accounts[-1]))}
    people: dict[str, int | None] = {}
    lines: dict[str | int, int] = {}
    short_names: dict[str, str] = {}
    notes = []
    if ignored := table.other_columns(parsers, _LOOKS_NEEDED):
        notes.append(f"{path}: read the names from {' and '.join(columns)}, and ignored {', '.join(ignored)}")
    for *parts, account in table.rows(parsers, judge=lambda *_: None):
        name = " ".join(filter(None, parts))
        if columns in _BESIDE_NAME:
            short_name = parts[columns.index("name")]
            name = short_name if _has_all_words(short_name, name) else name
            short_names[name] = short_name
        if column_key(name) in _NO_PEOPLE:
            notes.append(f"{path}: skipped line {table.line}, because {name} is not a person")
            continue
        if column_key(name) in _NO_NAMES:
            raise table.error("this row has no name; add one, or delete the row")
        if (line := lines.setdefault(name.casefold(), table.line)) != table.line:
            raise table.error(f"{name} is also in line {line}; if they are two people, add an initial to one name")
        if account is not None and (line := lines.setdefault(account, table.line)) != table.line:
            raise table.error(f"account {account} is also in line {line}")
        people[name] = account
    if not people:
        raise InputError(f"{path}: there is no name below the header")
    if len(people) > len(accounts):
        raise InputError(f"{path}: has {len(people)} names for {len(accounts)} accounts; raise count, and the ranking")
    return Roster(path, accounts, people, short_names, notes)


def _has_all_words(short_name: str, name: str) -> bool:
    """Whether the column ``name`` has the whole name already, so that the other column only repeats a part of it."""
    words = set(re.findall(r"\w+", short_name))
    return len(words) > 1 and words.issuperset(re.findall(r"\w+", name))


def _table_of(path: Path) -> tuple[TableWithHeader, tuple[str, ...]]:
    text = TableText.read(path, _MAX_BYTES)
    for columns in _HEADERS:
        with suppress(InputError):
            return TableWithHeader.find(text, columns, _SEPARATORS), columns
    # This raises the error for the simplest header.
    return TableWithHeader.find(text, ["name"], _SEPARATORS), ("name",)


def _parse_part(text: str) -> str:
    # A spreadsheet writes these for the letters that its encoding lacks.
    if "?" in text or "\ufffd" in text:
        raise ValueError("has lost letters; correct it, and save the file as CSV UTF-8")
    return text and parse_name(text)


async def assign_accounts(
    roster: Roster, names: Mapping[int, str], taken: Container[int], reader: ExchangeReader
) -> dict[int, str]:
    """The people of a roster by account; RefusedError if one cannot get any.

    Accounts have the ``names``, and those that are ``taken`` have a key with a name that the venue file lacks.
    """
    holders = _holders(roster, names)
    assigned: dict[int, str] = {}
    waiting = []
    for name, wanted in roster.people.items():
        held = holders.get(name.casefold())
        if held is not None and held not in roster.accounts:
            raise RefusedError(f"{roster.path}: {name} has account {held}, which is not among those of this roster")
        if held is not None and wanted not in (None, held):
            raise RefusedError(f"{roster.path}: {name} has account {held}, not {wanted}; correct the column account")
        if held is None and wanted is not None and wanted in names:
            remedy = "choose another, or rename it on the page if both are one person"
            raise RefusedError(f"{roster.path}: {name} cannot get account {wanted} of {names[wanted]}; {remedy}")
        if (account := wanted if held is None else held) is None:
            waiting.append(name)
        else:
            assigned[account] = name
    for account in roster.accounts:
        has_owner = account in names or account in taken or account in assigned
        if waiting and not has_owner and await _is_unused(reader, account):
            assigned[account] = waiting.pop(0)
    if waiting:
        raise RefusedError(
            f"{roster.path}: no unused account is left for {waiting[0]}; raise count and the ranking, or give the "
            "account that this person has used in a column account. A name must be spelled as on the page"
        )
    return assigned


def _holders(roster: Roster, names: Mapping[int, str]) -> dict[str, int]:
    """The accounts by name, without letter case.  One that has only a person's short name is that person's."""
    holders = {name.casefold(): account for account, name in names.items()}
    uses = Counter(name.casefold() for name in (*roster.people, *roster.short_names.values()))
    for name, short_name in roster.short_names.items():
        held = holders.get(short_name.casefold())
        if held is not None and held in roster.accounts and uses[short_name.casefold()] == 1:
            holders.setdefault(name.casefold(), held)
    return holders


async def _is_unused(reader: ExchangeReader, account: int) -> bool:
    own = reader.for_account(account)
    if traded(await own.account_status()) or await own.open_orders():
        return False
    # The status has no trades in contracts.  Without a journal, nothing tells of them.
    try:
        return not (await own.past_reports(executions=True, limit=1)).reports
    except BusyError:
        raise
    except RefusedError:
        return True
