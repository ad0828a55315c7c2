"""``matchengine movements`` and ``statement``."""

import sys
from typing import Annotated, Final

from cyclopts import Parameter

from matchengine.cli.calls import with_reader
from matchengine.cli.exits import Exit
from matchengine.cli.options import DEFAULT_ADDRESSES, Account, Addresses, Flag, Json, Tls
from matchengine.cli.past import (
    AllAccounts,
    ClusterId,
    Csv,
    From,
    Last,
    To,
    identity,
    paging,
    print_pages,
    row_printer,
)
from matchengine.util.printable import json_line
from matchengine.venue.client.columns import MOVEMENT_COLUMNS, STATEMENT_COLUMNS
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.history_pages import movements_of

_Asset = Annotated[str, Parameter(help="Show only this asset.")]

_MOVEMENTS: Final = [*MOVEMENT_COLUMNS.values()]
_STATEMENT: Final = [*STATEMENT_COLUMNS.values()]


def movements(
    *,
    asset: _Asset = "",
    from_: From = None,
    to: To = None,
    last: Last = None,
    follow: Flag = False,
    account: Account = 1,
    all_accounts: AllAccounts = False,
    cluster: ClusterId = "",
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Print every change to an account's balances, oldest first.

    Example: `matchengine movements --account 7 --asset USD --from today`

    The balance shown is the sum of free and locked funds. The exit code is 1 if some movements are no longer retained.

    Parameters
    ----------
    follow
        Print new movements as they happen, until Ctrl-C.

    """
    if follow and any((from_, to, last)):
        raise ValueError("--follow begins now, so it cannot be combined with --from, --to or --last")
    bounds, print_rows = paging(from_, to, last), row_printer(_MOVEMENTS, _MOVEMENTS, json=json, csv=csv)

    async def read(reader: ExchangeReader) -> Exit:
        if not follow:
            pages = reader.pages(
                reader.past_movements, asset=asset, all_accounts=all_accounts, packed=not json, **bounds
            )
            return await print_pages(
                pages, lambda page: print_rows(page.movements if json else movements_of(page)), "older movements"
            )
        async for row in reader.movements(asset=asset, all_accounts=all_accounts):
            print_rows([row])
            sys.stdout.flush()
        return Exit.OK

    return with_reader(addresses, tls, read, account=account, cluster=identity(cluster))


def statement(
    *,
    asset: _Asset = "",
    from_: From = None,
    to: To = None,
    account: Account = 1,
    cluster: ClusterId = "",
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Print an account's opening balance, the sums of its movements and its closing balance, for each asset.

    Example: `matchengine statement --account 7 --from 2026-12-01 --to 2027-01-01`

    Without `--from`, the period starts when the exchange was created. The exit code is 1 if part of the period is no
    longer retained.
    """
    paging(from_, to, None)
    print_rows = row_printer(_STATEMENT, _STATEMENT, json=json, csv=csv, as_json=json_line)

    async def read(reader: ExchangeReader) -> None:
        print_rows(await reader.statement(since=from_, until=to, asset=asset))

    with_reader(addresses, tls, read, account=account, cluster=identity(cluster))
    return Exit.OK
