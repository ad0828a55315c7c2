"""``matchengine log show``."""

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

from cyclopts import App

from matchengine.cli.entry_text import entry_text
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import Json, whole
from matchengine.replication.backends.hashicorp.raft_files import RaftFiles
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.raft.types import Entry
from matchengine.replication.storage.data_dir import backend_of, owner_of
from matchengine.replication.storage.files import OsFileSystem
from matchengine.replication.storage.stopped_log import stopped_log
from matchengine.util.printable import json_line, printable

app = App(name="log", help="Read the Raft log of a stopped node.", result_action="return_value")


@app.command
def show(
    data_dir: Path,
    /,
    *,
    first: Annotated[int, whole(1, 2**63)] = 1,
    last: Annotated[int | None, whole(1, 2**63)] = None,
    json: Json = False,
) -> int:
    """Print the log entries of a stopped node, one per line: index, term, the leader's timestamp and content.

    Example: `matchengine log show data/nodeA --first 1000 --last 1010`

    Entries that were compacted into a snapshot are not shown, and the last entries may be uncommitted. The command
    changes nothing, so you can also use it on a node that refuses to start. The exception is the `hashicorp` backend,
    which opens its log as it does at startup: it drops a partly written tail, and shows no entries after a damaged one.

    The exit code is 1 if part of the log cannot be read.

    Parameters
    ----------
    data_dir
        The data directory of a stopped node.
    first
        Index of the first entry to print.
    last
        Index of the last entry to print.

    """
    line = _as_json if json else _as_text
    if backend_of(data_dir, OsFileSystem()) == BackendName.HASHICORP:
        with closing(RaftFiles(data_dir, owner_of(data_dir, OsFileSystem()))) as files:
            for entry in files.read(first, last):
                print(line(entry))
        return Exit.OK
    with stopped_log(data_dir) as log:
        for entry in log.read(first, last):
            print(line(entry))
        for trouble in log.troubles:
            complain(trouble)
        return Exit.FAILED if log.troubles else Exit.OK


def _time(entry: Entry) -> str:
    """When the leader appended it; empty if it has not noted it."""
    if entry.appended_at <= 0:
        return ""
    return datetime.fromtimestamp(entry.appended_at / 1e9, UTC).isoformat(timespec="milliseconds")


def _as_text(entry: Entry) -> str:
    return printable(f"{entry.index:>10} {entry.term:>5}  {_time(entry):29}  {entry_text(entry)}")


def _as_json(entry: Entry) -> str:
    fields = {"index": entry.index, "term": entry.term, "time": _time(entry), "type": entry.type.name.lower()}
    return json_line({**fields, "bytes": len(entry.data), "text": entry_text(entry)})
