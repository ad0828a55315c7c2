"""The sockets at which the node listens for its Raft process."""

import asyncio
import contextlib
import logging
import os
import socket
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Final

from matchengine.errors import (
    StorageError,
)
from matchengine.util import system

logger = logging.getLogger(__name__)

_ACCEPT_PAUSE_S: Final = 1.0


class SocketDirectory:
    """A directory for the bridge's sockets, with access for this user only.

    A socket path has at most 107 bytes, so sockets are bound through the directory's descriptor.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        path.mkdir(mode=0o700, exist_ok=True)
        path.chmod(0o700)
        for name in ("bridge", "services"):
            (path / name).unlink(missing_ok=True)
        self._handle = system.open_file(path, os.O_RDONLY)

    def renew(self) -> None:
        """Create the directory again, if somebody has deleted it."""
        self.path.mkdir(mode=0o700, exist_ok=True)
        handle = system.open_file(self.path, os.O_RDONLY)
        os.close(self._handle)
        self._handle = handle

    def socket_path(self, name: str) -> str:
        """Where to bind ``name``."""
        short = Path(f"/proc/self/fd/{self._handle}")  # of Linux
        return f"{short if short.exists() else self.path.absolute()}/{name}"

    def listen(self, name: str) -> socket.socket:
        """A listening socket with mode 0600."""
        listener = system.unix_socket()
        listener.bind(self.socket_path(name))
        (self.path / name).chmod(0o600)
        listener.listen()
        listener.setblocking(False)
        return listener

    def close(self) -> None:
        """Remove the sockets and the directory."""
        os.close(self._handle)
        for name in ("bridge", "services"):
            (self.path / name).unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            self.path.rmdir()


class BridgeSockets:
    """Listens in the directory ``path``, and passes each connection to ``greet``; raises StorageError if it cannot.

    ``stopped()`` is why the backend has stopped, if it has.
    """

    def __init__(
        self,
        path: Path,
        greet: Callable[[socket.socket], Coroutine[Any, Any, None]],
        stopped: Callable[[], Exception | None],
    ) -> None:
        self._greet = greet
        self._stopped = stopped
        self._loop = asyncio.get_running_loop()
        self._greetings: set[asyncio.Task[None]] = set()
        try:
            with contextlib.ExitStack() as on_failure:
                self.directory = SocketDirectory(path)
                on_failure.callback(self.directory.close)
                self._listener = self.directory.listen("bridge")
                on_failure.pop_all()
        except OSError as error:
            raise StorageError(f"{path}: {error}; the node needs this directory for its sockets") from error
        self._accepting = self._loop.create_task(self._accept())

    def close(self) -> None:
        """Accept no more, and remove the directory."""
        self._accepting.cancel()
        for greeting in self._greetings:
            greeting.cancel()
        self._listener.close()
        self.directory.close()

    def repair_soon(self) -> None:
        """Replace a deleted socket.  Called on the thread that repairs the files, at each attempt."""
        with contextlib.suppress(RuntimeError):  # the loop is closed: the node has stopped
            self._loop.call_soon_threadsafe(self._listen_again)

    def _listen_again(self) -> None:
        if self._stopped() is not None:
            return
        try:
            self.directory.renew()
            listener = self.directory.listen("bridge")
        except OSError:
            return  # the watch reports the missing socket, and asks again
        lost = self._listener
        self._accepting.add_done_callback(lambda _: lost.close())
        self._accepting.cancel()
        self._listener = listener
        self._accepting = self._loop.create_task(self._accept())

    async def _accept(self) -> None:
        while True:
            try:
                connection, _ = await self._loop.sock_accept(self._listener)
            except OSError as error:  # such as too many open files, some of which may be closed soon
                logger.warning("the HashiCorp Raft process waits for a connection: %(error)s", {"error": error})
                await asyncio.sleep(_ACCEPT_PAUSE_S)
            else:
                greeting = self._loop.create_task(self._greet(connection))
                self._greetings.add(greeting)
                greeting.add_done_callback(self._greetings.discard)
