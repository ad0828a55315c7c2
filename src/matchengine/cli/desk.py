"""``matchengine ranking`` and ``actions``."""

from contextlib import aclosing
from datetime import datetime
from typing import Final

from matchengine.cli.calls import with_reader
from matchengine.cli.exits import Exit, complain, csv_output
from matchengine.cli.options import DEFAULT_ADDRESSES, DEFAULT_WEB_KEYS, Addresses, Json, Tls, WebKeys
from matchengine.cli.past import Csv, From, To, paging, require_one_format, row_printer
from matchengine.cli.rows import TableRows
from matchengine.errors import GapError
from matchengine.gateways.web.desk.names import read_names
from matchengine.gateways.web.desk.profit import Contest
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.up.directory import running_directory
from matchengine.util.printable import json_line
from matchengine.venue.client.actions import Action, actions_in
from matchengine.venue.client.arguments import ranked_accounts, time_ns
from matchengine.venue.client.columns import CellType, Column
from matchengine.venue.client.journal_queries import NEVER, no_longer_kept
from matchengine.venue.client.reader import ExchangeReader

_ACTIONS: Final = [Column("time", CellType.TIME), Column("who", CellType.TEXT), Column("what", CellType.TEXT)]


def ranking(
    accounts: str,
    /,
    *,
    asset: str = "",
    quote: str = "USD",
    keys: WebKeys = DEFAULT_WEB_KEYS,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Rank accounts by their trading profit after fees, valued at recent prices.

    Example: `matchengine ranking 1-30 --csv`

    Deposits and transfers do not count as profit. If an instrument has to be left out of the ranking, the command says
    why. See docs/guides/page.md.

    Parameters
    ----------
    accounts
        Account numbers and ranges, such as 1-30 or 7,9,20-29.
    asset
        The asset in which profit is measured. The default is the quote asset of the first instrument.
    quote
        The quote asset to assume for an instrument that has no assets and whose symbol names none, such as `ACME`.
    keys
        The web gateway's key file. The accounts' names, which come from a roster or were entered on the trading page,
        are read from the same directory. If `matchengine up` runs this cluster with its data in the working directory,
        the default is that venue's key file.

    """
    require_one_format(json=json, csv=csv)
    ranked = ranked_accounts("ACCOUNTS", accounts)
    # By identity: a file that the user has named never stands for another one.
    if keys is DEFAULT_WEB_KEYS and (directory := running_directory(parse_addresses(addresses))):
        keys = directory / keys
    found = with_reader(addresses, tls, lambda reader: Contest(reader, ranked, asset, quote, keys).ranking())
    if json:
        print(json_line(found))
    elif csv:
        csv_output().write(found.csv())
    else:
        numbers = Column("rank", CellType.COUNT), Column("account", CellType.ACCOUNT)
        profit = Column(f"profit in {found.asset}", CellType.DECIMAL, lambda row: row.profit)
        TableRows([*numbers, Column("name", CellType.TEXT), profit])(found.rows)
    for reason in found.left_out:
        complain(f"left out: {reason}")
    if found.left_out:
        complain("the ranking is incomplete")
    if not (keys.exists() or read_names(keys)):
        complain(f"{keys} does not exist, so the names from a roster or the page are missing; name it with --keys")
    return Exit.OK


def actions(
    *,
    from_: From = None,
    to: To = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Print administrative actions, such as listings, halts, deposits and busts, oldest first.

    Example: `matchengine actions --from today`

    The output contains every command in the journal except orders, each with the name of the session that sent it. The
    command reads the journal for the whole period, and exits with code 1 if part of the period is no longer retained.
    With certificates, it requires the admin role.
    """
    paging(from_, to, None)
    print_rows = row_printer(_ACTIONS, _ACTIONS, json=json, csv=csv, as_json=json_line)
    since_ns, until_ns = time_ns("--from", from_) if from_ else 0, time_ns("--to", to) if to else NEVER

    async def read(reader: ExchangeReader) -> Exit:
        found = list[Action]()
        complete_since = 0
        after = await _index_before(reader, from_)
        until = await reader.current_index()
        # It reads to the end, because time can fall again after a repair.
        async with aclosing(reader.drop_copy(after=after, until=until, commands=True, gaps=True)) as stream:
            async for entries in stream:
                complete_since = max(complete_since, entries.complete_since)
                found += (each for each in actions_in(entries) if since_ns <= each.time < until_ns)
        print_rows(found)
        if complete_since > since_ns:
            complain(no_longer_kept("older actions", complete_since))
        return Exit.FAILED if complete_since > since_ns else Exit.OK

    return with_reader(addresses, tls, read)


async def _index_before(reader: ExchangeReader, time: datetime | None) -> int:
    """A log index behind which everything from that time on is: that of the last report before it, or 0."""
    if time is None:
        return 0
    try:
        page = await reader.past_reports(all_accounts=True, until=time, newest=True, limit=1)
    except GapError:
        return 0
    return max((report.index - 1 for report in page.reports), default=0)
