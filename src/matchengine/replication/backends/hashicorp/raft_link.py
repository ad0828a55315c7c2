"""The Raft process and its control connection.  When either of them ends, the node stops with the cause."""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Final

from matchengine.errors import (
    EngineError,
)
from matchengine.replication.backends.hashicorp.bridge_control import (
    Control,
)
from matchengine.replication.backends.hashicorp.bridge_frames import (
    FrameKind,
)
from matchengine.replication.backends.hashicorp.bridge_snapshots import (
    BrokenOffError,
)
from matchengine.replication.backends.hashicorp.raft_process import (
    ROUND_S,
    TIMEOUT_ROUNDS,
    Pulse,
    RaftProcess,
    how_it_ended,
)

_LAST_WORDS_S: Final = 5.0


class RaftLink:
    """``stop(error)`` stops the backend, and ``stopped()`` is why it has stopped, if it has."""

    def __init__(self, stop: Callable[[Exception], None], stopped: Callable[[], Exception | None]) -> None:
        self._stop = stop
        self._stopped = stopped
        self._control: Control | None = None
        self._hung_up = asyncio.Event()
        self._burial: asyncio.Task[None] | None = None
        #: The last failure that the process has reported.
        self.last_words = ""

    def start(self, command: list[str], lock: int) -> None:
        """Start the process, which inherits the descriptor ``lock``."""
        loop = asyncio.get_running_loop()
        self._process = RaftProcess(command, lock, loop)
        self.pulse = Pulse(loop, self._silent)
        self._process.ended.add_done_callback(lambda _: self._ended())

    @property
    def is_connected(self) -> bool:
        """Whether there is a control connection."""
        return self._control is not None

    async def connect(self, connection: socket.socket, take: Callable[[FrameKind, bytes], None]) -> None:
        """Make this the control connection, whose frames go to ``take``."""
        self._control = control = Control(take, self._lost)
        await asyncio.get_running_loop().connect_accepted_socket(lambda: control, connection)

    def send(self, data: bytes) -> None:
        """Send frames, if there is a control connection."""
        if self._control is not None:
            self._control.send(data)

    async def close(self) -> None:
        """End the connection and the process."""
        if self._control is not None:
            self._control.close()
        else:
            self._process.kill()
        await self._process.close()
        if self._burial is not None:
            self._burial.cancel()

    def refused(self, error: Exception) -> None:
        """Stop, because a new connection of the process could not be used."""
        if self._control is None:
            self._hung_up.set()
        self.failed(error)

    def _lost(self, error: Exception | None) -> None:
        """The control connection has ended, or an invalid frame came."""
        self._control = None
        self._hung_up.set()
        if error is None or isinstance(error, OSError):
            error = BrokenOffError("bridge: the HashiCorp Raft process has closed its connection")
        self.failed(error)

    def failed(self, error: Exception) -> None:
        """Stop; after a broken connection, first wait for the exit code and the last message, which tell the cause."""
        if self._stopped() is not None or not isinstance(error, BrokenOffError):
            self._stop(error)
        elif self._burial is None:
            self._burial = asyncio.create_task(self._bury(error))

    def _ended(self) -> None:
        self.failed(BrokenOffError("bridge: the HashiCorp Raft process has ended"))

    async def _bury(self, error: BrokenOffError) -> None:
        """Stop when the process has ended and its last message has arrived, or after a few seconds."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LAST_WORDS_S):
                await asyncio.shield(self._process.ended)
                await self._hung_up.wait()
        if self._process.ended.done():
            said = f": {self.last_words}" if self.last_words else ""
            how = how_it_ended(self._process.ended.result())
            self._stop(EngineError(f"the HashiCorp Raft process (pid {self._process.pid}) {how}{said}"))
        else:
            self._stop(error)

    def _silent(self) -> None:
        """The Raft process hangs: kill it, so that pending calls end and another node can lead."""
        pid = self._process.pid
        silence_s = round(TIMEOUT_ROUNDS * ROUND_S)
        text = f"the HashiCorp Raft process (pid {pid}) has sent nothing for {silence_s} s; killing it"
        self._stop(EngineError(text))
        self._process.kill()
