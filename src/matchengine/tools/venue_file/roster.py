"""A roster: the real names for the accounts of a table, from a CSV file.

Rules of this file.  The place of a row never decides whose account it is.  A name keeps the account that it got first,
also after it has left the roster, and a new name gets only an account that has had no name and no order.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from matchengine.errors import InputError, RefusedError
from matchengine.gateways.web.names import parse_name
from matchengine.gateways.web.profit import traded
from matchengine.tools.replay.table_reader import TableReader, column_key, optional
from matchengine.tools.venue_file.model import Roster
from matchengine.util.user_files import read_bytes
from matchengine.venue.client.reader import ExchangeReader

_MAX_BYTES: Final = 1_000_000
#: The columns that make a name, in the order in which they are looked for.
_HEADERS: Final = (
    *(
        (first, last)
        for first in ("first name", "given name")
        for last in ("last name", "surname", "family name", "name")
    ),
    ("full name",),
    ("student name",),
    ("name",),
    ("student",),
)
_NO_NAMES: Final = ("", "total")
#: Not the space, which names contain.
_SEPARATORS: Final = ",;\t|"


def read_roster(path: Path, accounts: range) -> Roster:
    """The people in a file, for these accounts; ValueError names the line and the cause of a mistake."""
    table, columns = _table_of(path)
    parsers = dict.fromkeys(columns, _parse_part) | {"account": optional(table.integer(accounts[0], accounts[-1]))}
    people: dict[str, int | None] = {}
    lines: dict[str | int, int] = {}
    for *parts, account in table.rows(parsers, judge=lambda *_: None):
        name = " ".join(filter(None, parts))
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
    return Roster(path, accounts, people)


def _table_of(path: Path) -> tuple[TableReader, tuple[str, ...]]:
    content = read_bytes(path, _MAX_BYTES)
    for columns in _HEADERS:
        with suppress(InputError):
            return TableReader(path, columns, content, _SEPARATORS), columns
    # This raises the error for the simplest header.
    return TableReader(path, ["name"], content, _SEPARATORS), ("name",)


def _parse_part(text: str) -> str:
    # A spreadsheet writes these for the letters that its encoding lacks.
    if "?" in text or "\ufffd" in text:
        raise ValueError("has lost letters; correct it, and save the file as CSV UTF-8")
    return text and parse_name(text)


async def assign_accounts(roster: Roster, names: Mapping[int, str], reader: ExchangeReader) -> dict[int, str]:
    """The people of a roster by account, given the ``names`` that accounts have; RefusedError if one cannot get any."""
    holders = {name.casefold(): account for account, name in names.items()}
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
        if waiting and account not in names and account not in assigned and await _is_unused(reader, account):
            assigned[account] = waiting.pop(0)
    if waiting:
        raise RefusedError(
            f"{roster.path}: no unused account is left for {waiting[0]}; raise count and the ranking, or give the "
            "account that this person has used in a column account. A name must be spelled as on the page"
        )
    return assigned


async def _is_unused(reader: ExchangeReader, account: int) -> bool:
    own = reader.for_account(account)
    return not (traded(await own.account_status()) or await own.open_orders())
