"""The names of the people who have accounts, as they write them, in a file beside the key file.

The name of a trader has to fit in a certificate, and stays in the journal.  These names are only shown.

Rules of this file.  No two accounts have the same name.  A name can be replaced but not removed, because a roster gives
accounts without a name to new people.
"""

import unicodedata
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from matchengine.errors import RefusedError
from matchengine.gateways.web.server.keys import BESIDE_MODE, beside, locking
from matchengine.util.durable_files import make_directory, replace_file
from matchengine.v1 import exchange_pb2 as pb

_SUFFIX: Final = "names"
_MAX_CHARACTERS: Final = 100
#: Invisible, but part of the spelling in Persian and in Indian scripts.
_JOINERS: Final = "\u200c\u200d"


def parse_name(text: str) -> str:
    """A name in one spelling, whichever program has saved it.  ValueError has the rest of a sentence about the text."""
    name = " ".join(unicodedata.normalize("NFC", text).replace("\u2019", "'").split())
    if not 0 < len(name) <= _MAX_CHARACTERS:
        raise ValueError(f"does not have 1 to {_MAX_CHARACTERS} characters")
    for each in name:
        if unicodedata.category(each) in ("Cc", "Cf", "Cs") and each not in _JOINERS:
            raise ValueError(f"contains the invisible character U+{ord(each):04X}; type the name again")
    return name


def read_names(keys: Path) -> dict[int, str]:
    """The names by account that belong to the key file at ``keys``; RefusedError if their file has another form."""
    path = beside(keys, _SUFFIX)
    try:
        return msgspec.json.decode(path.read_bytes(), type=dict[int, str])
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise RefusedError(f"{path}: the names cannot be read: {error}") from None


class Names:
    """The names ``by_account``, while their file is edited."""

    def __init__(self, by_account: dict[int, str]) -> None:
        self.by_account = by_account
        self._holders = {name.casefold(): account for account, name in by_account.items()}

    def put(self, account: int, name: str, *, may_replace: bool = True) -> None:
        """Give an account a name from :func:`parse_name`; RefusedError if another account has it."""
        holder = self._holders.get(name.casefold())
        if holder is not None and holder != account:
            raise self._taken(holder)
        if holder is None and account in self.by_account:
            if not may_replace:
                raise self._taken(account)
            self._holders.pop(self.by_account[account].casefold(), None)
        self.by_account[account] = name
        self._holders[name.casefold()] = account

    def _taken(self, account: int) -> RefusedError:
        return RefusedError(f"account {account} has the name {self.by_account[account]} already")


@contextmanager
def editing_names(keys: Path) -> Iterator[Names]:
    """The names that belong to the key file at ``keys``, which are written once at the end of the block."""
    make_directory(keys.resolve().parent, 0o777)
    with locking(keys):
        names = Names(read_names(keys))
        yield names
        content = msgspec.json.format(msgspec.json.encode(names.by_account)) + b"\n"
        replace_file(beside(keys, _SUFFIX), content, BESIDE_MODE)


def name_of(account: int, traders: Iterable[pb.TraderGrants], names: Mapping[int, str]) -> str:
    """The name to show for an account: that in ``names``, or else its :func:`trader_of`."""
    return names.get(account) or trader_of(account, traders)


def trader_of(account: int, traders: Iterable[pb.TraderGrants]) -> str:
    """Of the traders who are granted an account, the one with the fewest accounts: a gateway has many.  Or ``""``."""
    owners = (each for each in traders if any(part.first <= account <= part.last for part in each.accounts))
    sizes = ((sum(part.last + 1 - part.first for part in each.accounts), each.trader) for each in owners)
    return min(sizes, default=(0, ""))[1]
