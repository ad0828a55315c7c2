"""The keys of a venue as CSV files: one to hand out to the traders, and one that the operators keep."""

from collections.abc import Callable
from typing import Final

from matchengine.gateways.web.desk.names import read_names
from matchengine.up.venue_file.key_changes import keys_of
from matchengine.up.venue_file.model import VenueFile
from matchengine.util.durable_files import FileInUseError, replace_file
from matchengine.util.printable import spreadsheet_csv, spreadsheet_text
from matchengine.util.system import command_line

TRADERS_TABLE: Final = "keys.csv"
OPERATORS_TABLE: Final = "operator-keys.csv"


def write_key_tables(file: VenueFile, warn: Callable[[str], None]) -> None:
    """Write a row for each key of the file.  An operator's has no account, and one with a public key no secret.

    A table that is open in a spreadsheet only causes a warning, because the keys themselves are in the key file.
    """
    keys = keys_of(file, file.up.keys)
    names = {account: spreadsheet_text(name) for account, name in read_names(file.up.keys).items()}
    traders = [(names.get(k.account, k.trader), k.account, k.key, k.secret) for k in keys if not k.operator]
    operators = [(k.operator, "", k.key, k.secret) for k in keys if k.operator]
    for table, rows in (TRADERS_TABLE, traders), (OPERATORS_TABLE, operators):
        text = spreadsheet_csv([("name", "account", "key", "secret"), *rows])
        try:
            replace_file(file.up.directory / table, text.encode())
        except FileInUseError as error:
            update = command_line(["matchengine", "apply", str(file.path)])
            warn(f"{error}; the table is out of date until you then run `{update}`")
