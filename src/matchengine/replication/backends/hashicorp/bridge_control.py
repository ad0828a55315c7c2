"""The bridge's greeting, its control connection, and the translation of the status that the Raft process reports."""

import asyncio
import socket
from collections.abc import Callable
from typing import Final, cast

import msgspec

from matchengine.errors import EngineError
from matchengine.replication.backends.hashicorp.bridge_frames import (
    HEAD,
    VERSION,
    BridgeFrameReader,
    FrameKind,
    Hello,
    ServerStanding,
    StatusReport,
    check_length,
    decode_json,
    frame,
)
from matchengine.replication.backends.hashicorp.bridge_snapshots import BrokenOffError
from matchengine.replication.backends.hashicorp.raft_process import BUILD_COMMAND
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.raft.types import Configuration, Index, Role

_HELLO_LIMIT: Final = 4096


async def greet(connection: socket.socket, node_id: str) -> Hello:
    """Read the hello and answer it; raises EngineError for another version or another node."""
    loop = asyncio.get_running_loop()
    length, kind = HEAD.unpack(await _exactly(loop, connection, HEAD.size))
    check_length(length)
    if kind != FrameKind.HELLO or length > _HELLO_LIMIT:
        raise EngineError(f"bridge: expected a HELLO, got a frame of kind {kind} with {length} bytes")
    hello = decode_json(await _exactly(loop, connection, length - 1), Hello)
    if hello.version != VERSION or hello.node != node_id:
        text = (
            f"bridge: expected version {VERSION} of node {node_id!r}, "
            f"got version {hello.version} of node {hello.node!r}; "
            f"build the binary of this release: {BUILD_COMMAND}"
        )
        await loop.sock_sendall(connection, frame(FrameKind.FAILURE, text.encode()))
        raise EngineError(text)
    welcome = Hello(VERSION, node_id, hello.purpose, hello.id)
    await loop.sock_sendall(connection, frame(FrameKind.WELCOME, msgspec.json.encode(welcome)))
    return hello


async def _exactly(loop: asyncio.AbstractEventLoop, connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = await loop.sock_recv(connection, size - len(data))
        if not part:
            raise BrokenOffError("bridge: a connection was closed before its HELLO")
        data += part
    return data


class Control(asyncio.Protocol):
    """Passes frames to ``take``, and calls ``lost`` once when the connection has ended.

    All frames that are sent in one iteration of the loop leave in one write.
    """

    def __init__(self, take: Callable[[FrameKind, bytes], None], lost: Callable[[Exception | None], None]) -> None:
        self._take = take
        self._lost = lost
        self._reader = BridgeFrameReader()
        self._out: list[bytes] = []
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See :class:`asyncio.Protocol`."""
        self._transport = cast("asyncio.Transport", transport)  # uvloop's transport has another base class

    def data_received(self, data: bytes) -> None:
        """See :class:`asyncio.Protocol`."""
        try:
            for kind, body in self._reader.feed(data):
                self._take(kind, body)
        except Exception as error:  # noqa: BLE001 - any invalid frame ends the connection
            self._fail(error)

    def connection_lost(self, exc: Exception | None) -> None:
        """See :class:`asyncio.Protocol`."""
        self._transport = None
        self._lost(exc)

    def send(self, data: bytes) -> None:
        """Queue frames to be sent in this iteration of the loop; does nothing after the connection has ended."""
        if not self._out:
            self._loop.call_soon(self.flush)
        self._out.append(data)

    def flush(self) -> None:
        """Send the queued frames now."""
        out, self._out = self._out, []
        if self._transport is not None and out:
            self._transport.write(b"".join(out))

    def close(self) -> None:
        """End the connection."""
        self.flush()
        if self._transport is not None:
            self._transport.close()

    def _fail(self, error: Exception) -> None:
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.abort()
        self._lost(error)


# --- status --------------------------------------------------------------------------------

_ROLES: Final = {"Leader": Role.LEADER, "Candidate": Role.CANDIDATE}


def role_of(standing: ServerStanding) -> Role:
    """The role; a server that shuts down counts as a follower."""
    return _ROLES.get(standing.role, Role.FOLLOWER)


def status_of(config: NodeConfig, report: StatusReport, *, applied_index: Index, terms_seen: int) -> EngineStatus:
    """The report, completed with what only this process knows."""
    return EngineStatus(
        id=config.id,
        address=config.address,
        role=role_of(report),
        term=report.term,
        leader_id=report.leader_id,
        leader_address=report.leader_address,
        first_index=report.first_index,
        last_index=report.last_index,
        last_term=report.last_term,
        commit_index=report.commit_index,
        applied_index=applied_index,
        snapshot_index=report.snapshot_index,
        snapshot_term=report.snapshot_term,
        configuration=Configuration(report.configuration or ()),
        configuration_index=report.configuration_index,
        fsync_us=report.sync_us,
        terms_seen=terms_seen,
        last_contact_ms=report.contact_ms,
        is_shut_down=False,
    )
