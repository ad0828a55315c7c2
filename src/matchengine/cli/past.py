"""``matchengine executions`` and ``parties``, and what ``orders`` and ``trades`` print from the journal.

Rules of this file.  Each page is printed before the next is read.  If rows are no longer kept, the command says from
when on the journal is complete.  Its exit code is then 1, unless it reads by sequence: scripts poll an account that
way, whose first reports are gone sooner or later.
"""

import sys
from collections.abc import AsyncIterable, Callable, Sequence
from datetime import datetime
from typing import Annotated, Any

from cyclopts import Parameter

from matchengine.cli.calls import with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import (
    DEFAULT_ADDRESSES,
    Account,
    Addresses,
    Flag,
    Json,
    OptionalOrderName,
    Tls,
    whole,
)
from matchengine.cli.rows import REPORT_CSV, CsvRows, TableRows
from matchengine.cli.show import execution_line, to_json
from matchengine.cli.times import OptionalTime, SequenceOrTime
from matchengine.errors import RefusedError
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.util.printable import printable
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.arguments import PageArguments
from matchengine.venue.client.columns import Column
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.history_pages import reports_of
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS, no_longer_kept

type PrintRows = Callable[[Any], None]

Csv = Annotated[
    Flag, Parameter(help="Print CSV. Text that a spreadsheet would execute or alter is prefixed with an apostrophe.")
]
From = Annotated[
    OptionalTime,
    Parameter(
        name="--from", help="Start at this time: `2026-12-22`, `14:03+01:00`, `today` or `'2h ago'`; UTC by default."
    ),
]
To = Annotated[OptionalTime, Parameter(help="Stop before this time, in the same format as `--from`.")]
Last = Annotated[int | None, whole(1, MAX_PAGE_ROWS), Parameter(help="Print only this number of the most recent rows.")]
Symbol = Annotated[str, Parameter(help="Show only this instrument.")]
ClientId = Annotated[
    OptionalOrderName,
    Parameter(name="--id", help="Show only the newest order with this client order id.", show_default=False),
]
OrderId = Annotated[
    int, whole(0, 2**64 - 1), Parameter(help="Show only the order with this exchange order id.", show_default=False)
]
AllAccounts = Annotated[
    Flag,
    Parameter(help="Include all accounts instead of `--account`. With certificates, this requires the admin role."),
]
ClusterId = Annotated[
    str,
    Parameter(
        help="Fail unless the cluster has this identity, as shown by `matchengine cluster status`. "
        "This guards against reading from a restored cluster, whose sequence numbers differ."
    ),
]


def executions(
    *,
    from_: Annotated[SequenceOrTime, Parameter(name="--from")] = 1,
    to: To = None,
    symbol: Symbol = "",
    id_: ClientId = 0,
    order_id: OrderId = 0,
    last: Last = None,
    all_: Annotated[Flag, Parameter(name="--all")] = False,
    account: Account = 1,
    all_accounts: AllAccounts = False,
    cluster: ClusterId = "",
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Print an account's executions, oldest first.

    Example: `matchengine executions --account 7 --from 2026-12-22 --to 2026-12-23`

    Each line starts with the report's sequence number within the account. With `--json`, each line is one page of
    reports.

    The command warns if some reports are no longer retained. The exit code is then 1 if you used a filter, such as a
    time, or asked for the whole history as CSV.

    Parameters
    ----------
    from_
        Start at this sequence number, or at this time: `2026-12-22`, `14:03+01:00`, `today` or `'2h ago'`; UTC by
        default.
    all_
        Print all reports about the account's orders, not only fills.

    """
    first, since = (1, from_) if isinstance(from_, datetime) else (from_, None)
    is_selected = any((since, to, symbol, id_, order_id, last, all_accounts))
    if is_selected and first > 1:
        raise ValueError(f"--from {first} is a sequence, which cannot be combined with filters; give a time instead")
    bounds = paging(since, to, last)
    require_one_format(json=json, csv=csv)
    print_csv = CsvRows(REPORT_CSV)

    def print_page(page: ReportPage | pb.ExecutionsResponse) -> None:
        if json:
            print(to_json(page))
        elif csv:
            print_csv(reports_of(page) if isinstance(page, ReportPage) else [*page.reports])
        else:
            _print_lines(page.reports, has_accounts=all_accounts)

    async def read(reader: ExchangeReader) -> Exit:
        if is_selected or (csv and first == 1):
            pages = reader.pages(
                reader.past_reports,
                executions=not all_,
                symbol=symbol,
                cl_ord_id=id_,
                order_id=order_id,
                all_accounts=all_accounts,
                packed=csv,
                **bounds,
            )
            return await print_pages(pages, print_page, "older reports")
        await _print_by_sequence(reader, first, print_page, all_reports=all_)
        return Exit.OK

    return with_reader(addresses, tls, read, account=account, cluster=identity(cluster))


async def _print_by_sequence(
    reader: ExchangeReader, first: int, print_page: Callable[[Any], None], *, all_reports: bool
) -> None:
    more = True
    while more:
        page = await reader.executions(first=first, all_reports=all_reports)
        if page.known_from:
            what = f"reports {first} to {page.known_from - 1} of account {reader.account}"
            complain(no_longer_kept(what, page.complete_since))
        print_page(page)
        sys.stdout.flush()
        first, more = page.next, page.more


def _print_lines(reports: Sequence[pb.Report], *, has_accounts: bool) -> None:
    for report in reports:
        line = execution_line(report)
        if has_accounts:
            line = f"account {report.account}: {line}"
        if report.busted:
            line += "  busted"
        print(line)


def parties(
    trade_id: Annotated[int, whole(1, 2**63 - 1, "TRADE-ID")],
    /,
    *,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show the buyer and the seller of a trade.

    Example: `matchengine parties 17`

    With certificates, this requires the admin role. The exit code is 1 if the trade does not exist or is no longer
    retained.

    Parameters
    ----------
    trade_id
        The trade id, as shown in execution reports and in the list of trades.

    """

    async def read(reader: ExchangeReader) -> None:
        found = await reader.parties(trade_id)
        if json:
            print(to_json(found))
        else:
            _print_lines(found.reports, has_accounts=True)
        if found.complete_since and not found.reports:
            raise no_longer_kept(f"trade {trade_id}", found.complete_since)
        if not found.reports:
            raise RefusedError(f"trade {trade_id} does not exist")

    with_reader(addresses, tls, read)
    return Exit.OK


# --- for all commands that read the journal ------------------------------------------------


def identity(cluster: str) -> ClusterIdentity:
    """The cluster of the option ``--cluster``."""
    try:
        return ClusterIdentity(cluster)
    except ValueError:
        rule = "16 hexadecimal digits, as `matchengine cluster status` shows them"
        raise ValueError(f"--cluster {printable(cluster[:40])} is not {rule}") from None


def paging(since: datetime | None, until: datetime | None, last: int | None) -> PageArguments:
    """The options ``--from``, ``--to`` and ``--last`` as arguments of a query."""
    if since and until and until <= since:
        raise ValueError(f"--to {until} is not after --from {since}; --to is exclusive")
    return PageArguments(since=since, until=until, limit=last or 0, newest=bool(last))


def require_one_format(*, json: bool, csv: bool) -> None:
    """Raise ValueError for both."""
    if json and csv:
        raise ValueError("--json and --csv: give one of them")


def row_printer(
    table: Sequence[Column], cells: Sequence[Column], *, json: bool, csv: bool, as_json: Callable[[Any], str] = to_json
) -> PrintRows:
    """What prints rows with the columns of ``table``, as CSV with ``cells``, or each as a line of JSON."""
    require_one_format(json=json, csv=csv)
    if json:
        return lambda rows: sys.stdout.writelines(f"{as_json(row)}\n" for row in rows)
    return CsvRows(cells) if csv else TableRows(table)


async def print_pages(pages: AsyncIterable[Any], print_page: Callable[[Any], None], what: str) -> Exit:
    """Print all pages; ``what`` names the rows that may be no longer kept."""
    complete_since, has_loss = 0, False
    async for page in pages:
        complete_since, has_loss = max(complete_since, page.complete_since), has_loss or page.has_loss
        print_page(page)
        sys.stdout.flush()
    if complete_since:
        complain(no_longer_kept(what, complete_since, has_loss=has_loss))
    return Exit.FAILED if complete_since else Exit.OK
