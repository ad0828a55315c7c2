"""``matchengine backup`` and ``matchengine restore``."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import BinaryIO

from matchengine.cli.exits import Exit
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Tls
from matchengine.replication.backends.native.founding import restore_backup
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.backup import fetch_backup
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.cluster_check import learn_cluster
from matchengine.replication.client.leader_finder import parse_addresses
from matchengine.replication.client.waiting import waiting
from matchengine.replication.config import NodeConfig
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import BackupHeader, write_backup
from matchengine.util.printable import printable
from matchengine.venue.exchange_machine import ExchangeStateMachine

_HASH_DIGITS = 8


def backup(file: Path, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "") -> int:
    """Save the state of a running cluster to a file.

    The backup has everything that was executed before the command began.  It comes from a follower, if one can make it,
    so that clients do not wait for it.  `matchengine restore` makes a new cluster of it.

    Example: `matchengine backup exchange.backup --addresses 127.0.0.1:50051,127.0.0.1:50052`

    Parameters
    ----------
    file
        The new file.  It has the ids of open sessions, so only its owner can read it.

    """
    known = parse_addresses(addresses)
    header = write_backup(file, lambda unfinished: run(_fetch(known, tls, unfinished)))
    print(printable(f"{file}: {file.stat().st_size:,} bytes from {header.node}, {_state(header)}"))
    return Exit.OK


async def _fetch(addresses: tuple[str, ...], tls: str, file: BinaryIO) -> None:
    channels = Channels(tls)
    try:
        with waiting(addresses, channels.cluster):
            await learn_cluster(addresses, channels)
            await fetch_backup(Admin(channels), addresses, file)
    finally:
        await channels.close()


def restore(file: Path, /, *, id: str, address: str, data_dir: Path) -> int:  # noqa: A002 - the option's name
    """Make the first node of a new cluster out of a backup.

    Start it with `matchengine node` and the same options, and add the others with `matchengine member add`.  Orders,
    order ids and sequences go on from the backup; client sessions are closed.  The new cluster has an
    identity of its own, so clients and gateways of the old one get an error, and have to be started again.

    Example: `matchengine restore exchange.backup --id nodeD --address 127.0.0.1:50054 --data-dir data/nodeD`

    Parameters
    ----------
    file
        A file that `matchengine backup` has written.
    id
        The node's id, which no node of the old cluster had.
    address
        host:port at which clients and other nodes will reach this node.
    data_dir
        The node's directory, which must be empty or new.

    """
    # Nothing listens there yet.  The node will ask for a certificate, if its address needs one.
    config = NodeConfig(id, address, data_dir, insecure=True)
    done = restore_backup(file, config, SessionMachine(ExchangeStateMachine()))
    print(printable(f"{data_dir}: {_state(done.header)} of {done.header.time}; sessions closed: {done.sessions}"))
    print(f"the new cluster has the identity {done.cluster_id}")
    command = shlex.join(["matchengine", "node", "--id", id, "--address", address, "--data-dir", str(data_dir)])
    print(printable(f"start it with: {command}"))
    return Exit.OK


def _state(header: BackupHeader) -> str:
    return f"the state at entry {header.index} with hash {header.state_hash[:_HASH_DIGITS]}"
