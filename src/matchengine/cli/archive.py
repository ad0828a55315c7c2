"""``matchengine archive``."""

import asyncio
import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import Parameter

from matchengine.cli.exits import Exit, announce, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, ProbesAndMetrics, Tls
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line
from matchengine.util.user_files import expand_home
from matchengine.venue.client.journal_queries import no_longer_kept

if TYPE_CHECKING:
    from matchengine.data.archive import ArchiveProgress


def archive(
    *symbols: str,
    dir: Path,  # noqa: A002 - the option's name
    account: Annotated[Sequence[str], Parameter(negative="")] = (),
    books: Annotated[bool, Parameter(negative="")] = False,
    once: Annotated[bool, Parameter(negative="")] = False,
    allow_gaps: Annotated[bool, Parameter(negative="")] = False,
    every: float = 10.0,
    probes: ProbesAndMetrics = "",
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Write all trades, reports, movements and futures to daily Parquet files until Ctrl-C.

    Example: `matchengine archive --dir archive`

    You can restart the command at any time. It resumes where the files end and rewrites any files that were lost. Each
    row is written exactly once, no matter how the command was stopped.

    The exit code is 1 if the archive contains rows that the cluster has lost, or if rows are missing because no node
    retained them. Later runs on that archive also exit with 1.

    Parameters
    ----------
    symbols
        Archive the trades of these instruments instead of everything.
    dir
        Directory for the archive's Parquet files; see docs/guides/data.md.
    account
        Archive the reports, movements and futures of this account instead of everything. Can be repeated.
    books
        Also archive every change to the order books.
    allow_gaps
        Report gaps in the archive, but exit with code 0.
    once
        Exit when everything up to now has been archived.
    every
        Seconds between two writes of new rows, from 0 to 3600.

    """
    with needs_extra("data"):
        from matchengine.data.archive import ArchiveSettings  # noqa: PLC0415 - its packages are optional
        from matchengine.data.archive import archive as run_archive  # noqa: PLC0415 - as above
    if not 0 <= every <= 3600:
        complain(f"--every {every:g} is not from 0 to 3600")
        return Exit.USAGE
    settings = ArchiveSettings(Path(expand_home(dir)), symbols, [*map(_number, account)], books, every, once, probes)
    is_complete = True

    def on_progress(progress: ArchiveProgress) -> None:
        nonlocal is_complete
        is_complete = is_complete and not progress.missing
        _print(progress, json=json)

    async def work() -> None:
        with contextlib.suppress(asyncio.CancelledError):  # Ctrl-C and SIGTERM are the way to end it
            await run_archive(addresses, settings, on_progress, tls, complain)

    run(work())
    if is_complete or allow_gaps:
        return Exit.OK
    complain("the archive is incomplete; to accept its gaps, run the command with --allow-gaps")
    return Exit.FAILED


def _number(account: str) -> int:
    if not (account.isascii() and account.isdigit() and len(account) <= 10 and int(account) <= LAST_ACCOUNT):
        raise ValueError(f"--account {account[:40]!r} is not a whole number from 0 to {LAST_ACCOUNT}")
    return int(account)


def _print(progress: ArchiveProgress, *, json: bool) -> None:
    what = f"{progress.feed} {progress.name}"
    if json:
        announce(json_line(progress))
    elif progress.file is not None:
        announce(f"{what}: {progress.rows:,} rows into {progress.file}")
    else:
        complain(f"{what}: {_missing_rows(progress)}")


def _missing_rows(progress: ArchiveProgress) -> str:
    """Describe a gap in the archive, or the rows that are older than its start."""
    if progress.missing:
        state = "the archive has a gap"
        rows = f"rows after position {progress.sequence - progress.missing} and up to position {progress.sequence}"
    else:
        state = "the archive starts later than the feed"
        rows = f"rows up to position {progress.sequence}"
    text = f"{state}; {no_longer_kept(rows, progress.complete_since)}"
    if progress.lost_file:
        text += f"; these rows were in {progress.lost_file}"
        if progress.missing:
            text += ", so restore that file from a backup"
    return text
