"""Backups: a node's state at one entry of the log, sent as the bytes of a file."""

from __future__ import annotations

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

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: The copy of the state takes memory until it is sent, so a client that reads nothing loses it after this time.
TAKE_S: Final = 30.0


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
            chunks = await self._begin()
            while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
                await _send(chunk, send)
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


async def _send(chunk: bytes, send: Callable[[bytes], Awaitable[None]]) -> None:
    try:
        async with asyncio.timeout(TAKE_S):
            await send(chunk)
    except TimeoutError:
        raise BusyError(f"the backup was given up: the client took no data for {TAKE_S:.0f} s") from None
