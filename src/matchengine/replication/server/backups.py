"""Backups: a node's state at one entry of the log, sent as the bytes of a file."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from matchengine.errors import BusyError
from matchengine.replication.backends.backup_classes import state_classes
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.ingress.request_errors import UnsupportedError
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import BackupHeader, backup_chunks
from matchengine.replication.transport.grpc_endpoints import WINDOW_BYTES
from matchengine.util.link_timeout import transfer_s

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: The copy of the state takes memory until it is sent, so a client that reads nothing loses it after this time.
TAKE_S: Final = 30.0
#: Both ends time each part, and a machine's chunks may have any size.
_PART_BYTES: Final = 256 * 1024


class Backups:
    """Makes the backups of one node, one at a time."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._is_busy = False

    async def send(self, send: Callable[[bytes], Awaitable[None]]) -> None:
        """Send the state as of now, or later.

        Raises NotLeaderError without a leader, because the state might be old then, and BusyError during another
        backup, or if the client takes no data.
        """
        if self._is_busy:
            raise BusyError("this node makes another backup; wait for its end, or ask another node")
        self._is_busy = True
        try:
            await self._node.read_index()
            parts = _parts(await self._begin())
            sent_bytes = 0
            while (part := await asyncio.to_thread(next, parts, None)) is not None:
                # gRPC takes a whole window in advance, and then nothing until much of it has crossed the link.
                await _send(part, send, TAKE_S + transfer_s(min(sent_bytes, WINDOW_BYTES)))
                sent_bytes += len(part)
        finally:
            self._is_busy = False

    async def _begin(self) -> Iterator[bytes]:
        """The chunks of the file; the state is copied when this returns."""
        machine = self._node.machine
        if not isinstance(machine, SessionMachine):
            raise UnsupportedError(f"backup: {type(machine).__name__} is not a SessionMachine")
        index, (state, state_hash, level) = await self._node.examine_copy(lambda: _copy(machine))
        status = await self._node.status()
        header = BackupHeader(
            index=index,
            term=status.term,
            state_hash=state_hash.hex(),
            time=datetime.now(UTC).isoformat(timespec="seconds"),
            level=str(level),
            node=status.id,
            members=tuple(server.id for server in status.configuration.servers),
            classes=state_classes(machine),
        )
        return backup_chunks(header, state)


def _copy(machine: SessionMachine) -> Callable[[], tuple[Iterator[bytes], bytes, Levels]]:
    state, state_hash, levels = machine.snapshot(), machine.begin_state_hash(), machine.levels
    return lambda: (state, state_hash(), levels)


def _parts(chunks: Iterator[bytes]) -> Iterator[bytes]:
    for chunk in chunks:
        for start in range(0, len(chunk), _PART_BYTES):
            yield chunk[start : start + _PART_BYTES]


async def _send(part: bytes, send: Callable[[bytes], Awaitable[None]], timeout_s: float) -> None:
    try:
        async with asyncio.timeout(timeout_s):
            await send(part)
    except TimeoutError:
        raise BusyError(f"the backup was given up: the client took no data for {timeout_s:.0f} s") from None
