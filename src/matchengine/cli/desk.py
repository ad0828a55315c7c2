"""``matchengine ranking`` and ``actions``."""

from __future__ import annotations

import sys
from contextlib import aclosing
from datetime import datetime
from typing import Final

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, DEFAULT_WEB_KEYS, Addresses, Json, Tls, WebKeys
from matchengine.cli.past import Csv, From, To, paging, require_one_format, row_printer
from matchengine.cli.rows import TableRows
from matchengine.errors import GapError
from matchengine.gateways.web.profit import Contest, Ranking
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
    """Rank accounts by the profit of their trades at recent prices, after fees.

    Example: `matchengine ranking 1-30 --csv`

    Deposits and transfers are no profit. The command says which markets it leaves out. See docs/page.md.

    Parameters
    ----------
    accounts
        Numbers and ranges, such as 1-30 or 7,9,20-29.
    asset
        The asset of the profits. The default is the quote asset of the first instrument.
    quote
        The quote asset of instruments without assets whose symbols do not name one, such as `ACME`.
    keys
        The gateway's key file. The names from a roster or from the page are beside it.

    """
    require_one_format(json=json, csv=csv)
    ranked = ranked_accounts("ACCOUNTS", accounts)

    async def read() -> Ranking:
        async with ExchangeReader(addresses, tls=tls) as reader:
            return await Contest(reader, ranked, asset, quote, keys).ranking()

    found = run(read())
    if json:
        print(json_line(found))
    elif csv:
        sys.stdout.write(found.csv())
    else:
        numbers = Column("rank", CellType.COUNT), Column("account", CellType.ACCOUNT)
        profit = Column(f"profit in {found.asset}", CellType.DECIMAL, lambda row: row.profit)
        TableRows([*numbers, Column("name", CellType.TEXT), profit])(found.rows)
    for reason in found.left_out:
        complain(f"left out: {reason}")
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
    """Print who has listed, halted, funded, blocked, granted or busted, the oldest first.

    Example: `matchengine actions --from today`

    These are all commands of the journal but orders, with the names of their sessions. The command reads the whole
    period. Exit code 1 if a part of it is no longer kept. With certificates, this is for administrators.

    """
    paging(from_, to, None)
    print_rows = row_printer(_ACTIONS, _ACTIONS, json=json, csv=csv, as_json=json_line)
    since_ns, until_ns = time_ns("--from", from_) if from_ else 0, time_ns("--to", to) if to else NEVER

    async def read() -> Exit:
        found, complete_since = list[Action](), 0
        async with ExchangeReader(addresses, tls=tls) as reader:
            after, until = await _index_before(reader, from_), (await reader.instruments()).index
            # It reads to the end, because time can fall again after a repair.
            async with aclosing(reader.drop_copy(after=after, until=until, commands=True, gaps=True)) as stream:
                async for entries in stream:
                    complete_since = max(complete_since, entries.complete_since)
                    found += (each for each in actions_in(entries) if since_ns <= each.time < until_ns)
        print_rows(found)
        if complete_since > since_ns:
            complain(no_longer_kept("older actions", complete_since))
        return Exit.FAILED if complete_since > since_ns else Exit.OK

    return run(read())


async def _index_before(reader: ExchangeReader, time: datetime | None) -> int:
    """A log index behind which everything from that time on is: that of the last report before it, or 0."""
    if time is None:
        return 0
    try:
        page = await reader.past_reports(all_accounts=True, until=time, newest=True, limit=1)
    except GapError:
        return 0
    return max((report.index - 1 for report in page.reports), default=0)
