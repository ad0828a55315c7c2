"""``matchengine backup`` and ``matchengine restore``."""

import asyncio
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import grpc
import msgspec
from cyclopts import Parameter, Token

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Tls
from matchengine.errors import NewerVersionError, RefusedError, StorageError
from matchengine.replication.backends.backup_restore import OpenBackup, checked_backup
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.backup import backup_sources, fetch_backup
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.cluster_check import learn_cluster
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.client.nodes.waiting import waiting
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.contracts.keeper import Job
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import (
    STANDARD_STREAM,
    BackupHeader,
    BackupReader,
    adding_files,
    write_backup,
)
from matchengine.replication.storage.files import OsFileSystem
from matchengine.replication.storage.streamed_files import streamed_files
from matchengine.store import Store
from matchengine.util.printable import printable
from matchengine.util.progress import progress
from matchengine.util.shielding import shield
from matchengine.util.system import command_line
from matchengine.v1.journal_pb2 import JournalStatus, JournalStatusRequest
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.exchange_machine import ExchangeStateMachine
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.ranges import union
from matchengine.venue.journal_keeper import DIRECTORY, Owner
from matchengine.venue.journal_repair import UNREAD_BYTES, JournalRepair
from matchengine.venue.journal_status import completeness, entries_text, status_message

_HASH_DIGITS: Final = 8
#: Rounds over all nodes that bring nothing of the journal, and the pause behind each.
_FRUITLESS_ROUNDS: Final = 3
_PAUSE_S: Final = 1.0
_STATUS_S: Final = 30.0


def _parse_file(_type: object, tokens: Sequence[Token]) -> Path:
    """Only ``-`` itself may begin with a hyphen, so that a misspelt option does not become a file's name."""
    text = tokens[0].value
    if text.startswith("-") and text != "-":
        raise ValueError(f"there is no option {text}; for a file of that name, write ./{text}")
    return Path(text)


_File = Annotated[Path, Parameter(allow_leading_hyphen=True, converter=_parse_file)]


def backup(
    file: _File,
    /,
    *,
    journal: bool | None = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
) -> int:
    """Save the state of a running cluster to a file.

    Example: `matchengine backup exchange.backup --addresses 127.0.0.1:50051,127.0.0.1:50052`

    The backup includes everything that was executed before the command started. It is taken from a follower if
    possible, so that clients are not delayed. `matchengine restore` creates a new cluster from it.

    Parameters
    ----------
    file
        The file to create, or `-` for standard output. A backup contains the ids of open sessions, so only the file's
        owner may read it.
    journal
        The backup has the journal (all past orders, executions and trades) up to the same log entry, if the cluster
        keeps one on disk. `--no-journal` leaves it out. If no reachable node has some of the entries, the backup is
        still written and can be restored, but the exit code is 4 unless `matchengine cluster accept-loss` has accepted
        their loss.

    """
    known, cluster = parse_addresses(addresses), ClusterIdentity()
    header: BackupHeader
    kept: JournalStatus | None = None

    def fill(output: BinaryIO) -> None:
        nonlocal header, kept, journal
        # In memory, because the first line has the size of the state, and a node does not wait for a slow reader.
        with BytesIO() as plain:
            header = run(_fetch_state(known, Channels(tls, cluster=cluster), plain))
            if journal is None:
                journal = run(_has_journal(known, Channels(tls, cluster=cluster)))
            if not journal:
                output.write(plain.getvalue())
                return
            with adding_files(plain, output) as add:
                plain.close()
                copy = Journal.open(streamed_files(add), Path(DIRECTORY))
                kept = run(_fetch_journal(known, Channels(tls, UNREAD_BYTES, cluster=cluster), copy, header.index))

    if file == STANDARD_STREAM:
        _write_to_stdout(fill)
        saved, report = "the backup is", sys.stderr
    else:
        with _interrupted_by_sigterm():
            write_backup(file, fill)
        saved, report = f"{file}: {file.stat().st_size:,} bytes", sys.stdout
    print(printable(f"{saved} from {header.node}, {_state(header)}"), file=report)
    if kept is not None:
        print(_journal_text(kept), file=report)
        if kept.missing:
            complain(f"no node that answers has {entries_text(kept.missing)}")
            return Exit.DEGRADED
    return Exit.OK


def _write_to_stdout(fill: Callable[[BinaryIO], None]) -> None:
    if sys.stdout.isatty():
        raise ValueError("file: '-' would write the backup to a terminal; redirect the output, and omit -t from `exec`")
    # With PYTHONUNBUFFERED, sys.stdout.buffer may take only a part of what it is given.
    with open(sys.stdout.fileno(), "wb", closefd=False) as output:
        fill(output)


@contextmanager
def _interrupted_by_sigterm() -> Iterator[None]:
    """So that an unfinished file is removed, as it is after Ctrl-C."""
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


async def _fetch_state(addresses: tuple[str, ...], channels: Channels, file: BinaryIO) -> BackupHeader:
    try:
        with waiting(addresses, channels.cluster):
            await learn_cluster(addresses, channels)
            await fetch_backup(Admin(channels), addresses, file)
    finally:
        await channels.close()
    file.seek(0)
    try:
        fetched = BackupReader(file, "what the node has sent")
        fetched.finish()
    except ValueError as error:
        raise StorageError(str(error)) from error
    return fetched.header


async def _has_journal(addresses: tuple[str, ...], channels: Channels) -> bool:
    """Whether a node may have a journal on its disk.  In doubt, a backup should fail rather than lose the history."""
    try:
        for address in await backup_sources(Admin(channels), addresses):
            try:
                status = await JournalStub(channels.get(address)).Status(JournalStatusRequest(), timeout=_STATUS_S)
            except grpc.aio.AioRpcError as error:
                return error.code() is not grpc.StatusCode.UNIMPLEMENTED
            if status.is_on_disk:
                return True
        return False
    finally:
        await channels.close()


async def _fetch_journal(addresses: tuple[str, ...], channels: Channels, journal: Journal, index: int) -> JournalStatus:
    """Fill an empty journal up to ``index``, as a node repairs one in which all these entries are missing."""
    journal.stand_at(index, time.time_ns())

    async def write(job: Job) -> None:
        await shield(asyncio.to_thread(job))
        show(index - sum(gap.until - gap.after for gap in journal.view.missing), index)

    repair = JournalRepair(journal, write)
    fruitless, failures = 0, {}
    try:
        with progress("copying the journal") as show:
            while (missing := journal.view.missing) and fruitless < _FRUITLESS_ROUNDS:
                await asyncio.sleep(_PAUSE_S if fruitless else 0)
                sources = await backup_sources(Admin(channels), addresses)
                stubs = {address: JournalStub(channels.get(address)) for address in sources}
                # With 0, only what the nodes have dropped is given up.  What they lack may be on one that is down.
                failures = await repair.copy_from(stubs, 0)
                fruitless = fruitless + 1 if journal.view.missing == missing else 0
    finally:
        await channels.close()
    if failures and not journal.view.segments:
        reasons = "; ".join(f"{address}: {reason}" for address, reason in failures.items())
        raise RefusedError(f"no node gives its journal: {reasons}")
    return status_message(journal, index)


def restore(
    file: _File,
    /,
    *,
    id: str,  # noqa: A002 - the option's name
    address: str,
    data_dir: Path,
    engine: BackendName = BackendName.MATCHENGINE,
) -> int:
    """Create the first node of a new cluster from a backup of an exchange or of the key-value store.

    Example: `matchengine restore exchange.backup --id nodeD --address 127.0.0.1:50054 --data-dir data/nodeD`

    Start the node with `matchengine node` and the same options, and add the other nodes with `matchengine member add`.

    Open orders, order ids and sequence numbers continue from the backup, and client sessions are closed. Past orders
    and trades are restored unless the backup was made with `--no-journal`. The new cluster has a new identity, so
    clients of the old cluster receive an error and must be restarted.

    When a key-value store is restored, its locks are released, and its revisions and fencing tokens continue above
    those of the old cluster. Start the store's node with your own program. To restore a backup of your own state
    machine, call `matchengine.restore` in Python.

    Parameters
    ----------
    file
        A file written by `matchengine backup`, or `-` for standard input.
    id
        The node's id. It must differ from every node id in the old cluster.
    address
        host:port at which clients and other nodes will reach this node.
    data_dir
        The node's data directory, which must be empty or not exist yet.
    engine
        The node's Raft backend. It does not have to match the old cluster's backend.

    """
    # Nothing listens there yet.  The node will ask for a certificate, if its address needs one.
    config = NodeConfig(id, address, data_dir, engine=engine, insecure=True)
    exchange = ExchangeStateMachine()
    store = Store()
    directory = data_dir / DIRECTORY
    kept = JournalStatus()

    def add_journal(backup: BackupReader) -> None:
        header = backup.header
        if directory.exists():  # from an attempt that has failed
            shutil.rmtree(directory)
        if header.state_bytes is not msgspec.UNSET:
            size = None if file == STANDARD_STREAM else file.stat().st_size
            with progress("restoring the journal") as show:
                backup.unpack_files(directory, lambda done: show(done, size))
        journal = Journal.open(OsFileSystem(), directory, on_damage=complain)
        Owner(id, machine.cluster_id).save(OsFileSystem(), directory)
        journal.stand_at(header.index, exchange.engine.time)
        kept.CopyFrom(status_message(journal, header.index))

    try:
        with checked_backup(file) as opened:
            machine = _load_either(opened, exchange, store)
            if machine.inner is store:
                done = opened.found_cluster(config, machine)
            else:
                done = opened.found_cluster(config, machine, add_journal)
    except OSError as error:
        raise StorageError(f"{data_dir}: {error}; correct that, and restore again") from error
    if machine.inner is store:
        note = "its locks are released, and its tokens continue above those of the old cluster"
        start = "your program that runs Node(config, Store()), with this id, address, directory and engine"
    else:
        has_journal = done.header.state_bytes is not msgspec.UNSET
        note = _journal_text(kept) if has_journal else f"its journal is {completeness(kept)}"
        start = _node_command(config)
    print(printable(f"{data_dir}: {_state(done.header)} of {done.header.time}; sessions closed: {done.sessions}"))
    print(note)
    print(f"the new cluster has the identity {done.cluster_id}")
    print(printable(f"start it with: {start}"))
    return Exit.OK


def _load_either(opened: OpenBackup, exchange: ExchangeStateMachine, store: Store) -> SessionMachine:
    """The machine that reads the backup, with its state.  A backup does not name its machine."""
    machine = SessionMachine(exchange)
    try:
        opened.load_into(machine)
    except ValueError as error:
        machine = SessionMachine(store)
        try:
            opened.load_into(machine)
        except ValueError, NewerVersionError:
            raise ValueError(
                f"file: neither the key-value store nor an exchange reads this backup ({error}). "
                "For your own machine, call matchengine.restore(file, config, machine) in Python"
            ) from error
    return machine


def _node_command(config: NodeConfig) -> str:
    command = ["matchengine", "node", "--id", config.id, "--address", config.address]
    command += ["--data-dir", str(config.data_dir)]
    if config.engine != BackendName.MATCHENGINE:
        command += ["--engine", config.engine]
    return command_line(command)


def _journal_text(kept: JournalStatus) -> str:
    """Also names the entries whose loss an operator has accepted."""
    gaps = entries_text(union(kept.missing, kept.accepted))
    return f"its journal is {completeness(kept)}" + (f", and lacks {gaps}" if gaps else "")


def _state(header: BackupHeader) -> str:
    return f"the state at entry {header.index} with hash {header.state_hash[:_HASH_DIGITS]}"
