"""``matchengine audit``."""

from contextlib import AsyncExitStack
from datetime import UTC, datetime
from pathlib import Path
from time import time_ns as now_ns
from typing import Annotated, Final

import msgspec
from cyclopts import Parameter

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls
from matchengine.cli.show import moment
from matchengine.cli.times import OptionalTime
from matchengine.errors import RefusedError
from matchengine.exchange.types import MAX_INT64
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.cluster_check import learn_cluster
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.client.nodes.waiting import waiting
from matchengine.tools.audit.run import Audit, Findings, RangeVerdict, write_moment
from matchengine.tools.audit.sources import Source, of_cluster, of_path
from matchengine.util.printable import json_line, printable
from matchengine.util.progress import progress
from matchengine.venue.client.arguments import time_ns
from matchengine.venue.journal_repair import UNREAD_BYTES

_HASH_DIGITS: Final = 8


class _Backup(msgspec.Struct):
    """``next_end`` is when the first order expires, or anything else is due, if that has passed; otherwise 0."""

    file: str
    entry: int
    exchange_time: int
    state_hash: str
    open_orders: int
    next_end: int


def audit(
    path: Path | None = None,
    /,
    *,
    node: str = "",
    from_: Annotated[OptionalTime, Parameter(name="--from")] = None,
    until: OptionalTime = None,
    backup: Path | None = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Re-execute the commands in a journal, and verify every report, book update, state hash, balance and position.

    Example: `matchengine audit --until 14:03 --backup 1403.backup --addresses 127.0.0.1:50051`

    The commands are executed on this computer, not on the nodes.

    The exit code is 0 if all retained entries are confirmed. It is 1 if a result differs, the money does not add up, or
    the state at `--until` cannot be reproduced. It is 4 if no error was found but some entries within the retention
    period could not be confirmed.

    Parameters
    ----------
    path
        Audit the data directory of a stopped node, or a backup that includes a journal, instead of a running cluster.
    node
        The id of the node whose journal is read. The default is the follower with the most complete journal.
    from_
        Start at the last checkpoint before this time: `2026-12-22`, `14:03+01:00` or `'2h ago'`; UTC by default.
    until
        Stop before this time, and write a backup of the state at that point for `matchengine restore`. The format is
        the same as for `--from`.
    backup
        The backup file that `--until` creates. By default it is named after the time.

    """
    if path and node:
        raise ValueError(f"--node {printable(node)} is for a running cluster, and cannot be combined with {path}")
    backup = _backup_file(backup, from_, until)
    since, before = time_ns("--from", from_) if from_ else 0, time_ns("--until", until) if until else MAX_INT64

    async def read() -> tuple[Source, Audit]:
        async with AsyncExitStack() as stack:
            if path:
                source = stack.enter_context(of_path(path, complain))
            else:
                known, channels = parse_addresses(addresses), Channels(tls, UNREAD_BYTES, cluster=ClusterIdentity())
                stack.push_async_callback(channels.close)
                with waiting(known, channels.cluster):
                    await learn_cluster(known, channels)
                    source = await of_cluster(known, channels, node)
            done = Audit(source, since, before, stack.enter_context(progress("executing the journal")))
            await done.run()
        return source, done

    source, done = run(read())
    findings, saved = done.findings, _save(backup, done, source) if backup else None
    if json:
        hashes = [each._asdict() for each in findings.hashes]
        print(json_line({"source": source.name, **msgspec.to_builtins(findings), "hashes": hashes, "backup": saved}))
    else:
        print("\n".join(map(printable, [*_lines(source, findings), *(_backup_lines(saved) if saved else ())])))
    if findings.has_fault:
        return Exit.FAILED
    if backup and not saved:
        why = "its state is not known" if done.exchange is None else "nothing was executed before it"
        raise RefusedError(f"--until {until}: no backup is written, because {why}; choose a time that was confirmed")
    return Exit.OK if findings.is_whole else Exit.DEGRADED


def _backup_file(given: Path | None, since: datetime | None, until: datetime | None) -> Path | None:
    """Checked before the audit, which may take long."""
    if until is None:
        if given:
            raise ValueError(f"--backup {given} needs --until; `matchengine backup` saves the present state")
        return None
    if until > datetime.now(UTC):
        raise ValueError(f"--until {until} is in the future; times are in UTC unless they have an offset")
    if since and until <= since:
        raise ValueError(f"--until {until} is not after --from {since}")
    file = given or Path(f"{until.astimezone(UTC):%Y-%m-%dT%H%M%SZ}.backup")
    if file.exists() or not file.parent.is_dir():
        raise ValueError(f"--backup {file} is not a new file in a directory that exists; give another name")
    return file


def _save(file: Path, done: Audit, source: Source) -> _Backup | None:
    if done.exchange is None or not done.exchange.engine.time:
        return None
    engine, header = done.exchange.engine, write_moment(file, done.exchange, done.index, source.members)
    due = engine.next_end() if engine.next_end() <= now_ns() else 0
    return _Backup(str(file), header.index, engine.time, header.state_hash, engine.totals()[0], due)


def _lines(source: Source, findings: Findings) -> list[str]:
    lines = [f"the journal of {source.name} " + (f"ends at entry {source.end}" if source.end else "is empty")]
    for each in findings.ranges:
        verdict = each.verdict if each.verdict is RangeVerdict.CONFIRMED else f"not confirmed: {each.verdict}"
        lines.append(f"entries {each.first} to {each.last}: {verdict}")
    lines.append(f"batches whose reports and book updates are equal: {findings.batches:,}")
    if findings.seeded_batches:
        lines.append(
            f"in {findings.seeded_batches:,} of them, below machine level 7, the entry time, type, attributes and "
            "average price of orders from before a snapshot are not compared"
        )
    lines += [
        f"the state hash {each.value[:_HASH_DIGITS]} at entry {each.entry} matches {each.owner}"
        for each in findings.hashes
    ] or ["no state hash is confirmed"]
    if findings.broken_invariant:
        return [*lines, f"money does not add up, in numbers and units of assets: {findings.broken_invariant}"]
    if findings.totals and not findings.difference:
        totals = ", ".join(f"{total} {asset}" for asset, total in findings.totals.items())
        lines.append(
            f"movements that add up to the balances and holds: {findings.movements:,}; in all accounts: {totals}"
        )
        lines += [
            f"reports that add up to wallets and positions: {findings.futures_reports:,}; in futures: {total} {asset}"
            for asset, total in findings.in_futures.items()
        ]
    return [*lines, f"first difference: {findings.difference}" if findings.difference else "no difference"]


def _backup_lines(saved: _Backup) -> list[str]:
    lines = [
        f"{saved.file}: the state at entry {saved.entry} with hash {saved.state_hash[:_HASH_DIGITS]}",
        f"its last command is of {moment(saved.exchange_time)} UTC; open orders: {saved.open_orders:,}",
        "`matchengine restore` makes a new cluster of it, which runs at the present time",
    ]
    if saved.next_end:
        lines.append(
            f"at its start, orders expire and phases change that were due from {moment(saved.next_end)} UTC on"
        )
    return lines
