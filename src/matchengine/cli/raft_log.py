"""``matchengine log show``."""

from __future__ import annotations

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

app = App(name="log", help="Read the log of a node that does not run.", result_action="return_value")


@app.command
def show(
    data_dir: Path,
    /,
    *,
    first: Annotated[int, whole(1, 2**63)] = 1,
    last: Annotated[int | None, whole(1, 2**63)] = None,
    json: Json = False,
) -> int:
    """Print the entries in a node's directory, one in a line: index, term, time of the leader, and content.

    Entries that a snapshot has replaced are missing.  Those at the end may not be committed.  Nothing is changed, so
    this also serves for a node that refuses to start.  Exit code 1: a part of the log cannot be read.  The backend
    `hashicorp` opens its log as at a start: it drops a torn end, and shows nothing behind damage.

    Example: `matchengine log show data/nodeA --first 1000 --last 1010`

    Parameters
    ----------
    data_dir
        The directory of a node that is stopped.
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
