"""One node in its own process."""

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from typing import Final

import psutil

from matchengine.errors import ClusterError
from matchengine.replication.contracts.backend import BackendName
from matchengine.util import interruptible, system

#: The command ``matchengine`` of this interpreter.  Without -P, a user's secrets.py would replace Python's module.
PROGRAM: Final = (sys.executable, "-P", "-m", "matchengine.cli.main")
_TAIL_BYTES: Final = 2000

#: Below the ephemeral ports, so that no outgoing connection takes a port before its node does.
#: As many ports above them hold their reservations.
_PORTS: Final = range(10_000, 21_000)
#: Concurrent processes start at different ports.
_position = count(os.getpid() * 997)


class ChildProcess:
    """One command with its log, which can be killed and started again.  Its standard input is a silent pipe."""

    def __init__(self, name: str, command: Sequence[str], log: Path) -> None:
        self.id = name
        self.log = log
        #: The descriptors of locks that nobody else gets while it runs.
        self.locks: Sequence[int] = ()
        self._command = command
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def running(self) -> bool:
        """Whether the process exists."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """The process id, or 0 before the first start."""
        return self._process.pid if self._process is not None else 0

    def family(self) -> list[int]:
        """The ids of the process and of its children."""
        try:
            children = psutil.Process(self.pid).children()
        except psutil.NoSuchProcess:
            children = []
        return [self.pid, *(child.pid for child in children)]

    @property
    def exit_code(self) -> int | None:
        """The exit code (-9: SIGKILL), or None while it runs."""
        return self._process.poll() if self._process is not None else None

    def start(self) -> None:
        """Start the process in a group of its own, so that Ctrl-C in the terminal does not reach it.

        A node stops by itself when its standard input is closed, which also happens when this process is killed.
        """
        with self.log.open("ab") as log:
            self._process = system.start_process(
                self._command, _environment(), stdin=subprocess.PIPE, output=log.fileno(), locks=self.locks
            )

    def terminate(self) -> None:
        """Ask the process to stop, as SIGTERM does."""
        if self._process is not None:
            system.terminate(self._process)

    def kill(self) -> None:
        """Kill the process, and wait for its end."""
        if self._process is not None:
            self._process.kill()
            interruptible.reap(self._process)
            if self._process.stdin is not None:
                self._process.stdin.close()

    def freeze(self) -> None:
        """Pause the process, as SIGSTOP does."""
        if self._process is not None:
            system.pause(self._process)

    def thaw(self) -> None:
        """Resume the process, as SIGCONT does."""
        if self._process is not None:
            system.resume(self._process)

    def last_words(self) -> str:
        """The end of the process's log."""
        with contextlib.suppress(OSError), self.log.open("rb") as log:
            log.seek(max(0, self.log.stat().st_size - _TAIL_BYTES))
            return log.read().decode(errors="replace").strip()
        return ""


class NodeProcess(ChildProcess):
    """``matchengine node`` with a fixed id, address, backend and data directory, and any further ``options``."""

    def __init__(
        self,
        node_id: str,
        address: str,
        directory: Path,
        *,
        bootstrap: bool,
        engine: BackendName = BackendName.MATCHENGINE,
        profile: str = "",
        order_entry: str = "",
        tls: str = "",
        options: Sequence[str] = (),
    ) -> None:
        self.data_dir = directory / node_id
        command = node_command(node_id, address, self.data_dir, bootstrap=bootstrap, engine=engine, profile=profile)
        command += ["--order-entry", order_entry] if order_entry else []
        command += ["--tls", tls] if tls else []
        super().__init__(node_id, [*command, *options], directory / f"{node_id}.log")
        self.address = address
        self.order_entry = order_entry
        self.engine = engine


def node_command(
    node_id: str,
    address: str,
    data_dir: Path,
    *,
    bootstrap: bool,
    engine: BackendName = BackendName.MATCHENGINE,
    profile: str = "",
) -> list[str]:
    """The command line of a node that stops with its parent process; without ``profile``, the default."""
    command = [*PROGRAM, "node"]
    command += ["--id", node_id, "--address", address, "--data-dir", str(data_dir), "--until-eof", "--engine", engine]
    command += ["--profile", profile] if profile else []
    return [*command, "--bootstrap"] if bootstrap else command


def _environment() -> dict[str, str]:
    """The environment of this process, with this copy of the package on the import path, and a log in UTF-8."""
    package = Path(__file__).resolve().parent.parent.parent
    path = os.pathsep.join(filter(None, (str(package), os.environ.get("PYTHONPATH", ""))))
    return {**os.environ, "PYTHONPATH": path, "PYTHONIOENCODING": "utf-8"}


def free_addresses(number: int) -> list[str]:
    """Loopback addresses with free ports; this process returns each address once, and other processes skip it."""
    found: list[str] = []
    for _ in _PORTS:
        if len(found) == number:
            return found
        port = _PORTS[next(_position) % len(_PORTS)]
        with contextlib.suppress(OSError), socket.socket() as probe:
            _reserve(port)  # first, so that the probe never holds a port while another process's server binds it
            probe.bind(("127.0.0.1", port))
            found.append(f"127.0.0.1:{port}")
    raise ClusterError(f"fewer than {number} of the ports from {_PORTS[0]} to {_PORTS[-1]} are free")


def _reserve(port: int) -> None:
    """Keep other processes from choosing a port while its server starts; OSError if one has reserved it already.

    The reservation is a closed connection on a companion port.  The system keeps it in TIME_WAIT for about a minute,
    and refuses to bind that port again, so this process has nothing to hold or to release.
    """
    companion = ("127.0.0.1", port + len(_PORTS))
    with socket.socket() as listener, socket.socket() as client:
        listener.bind(companion)
        listener.listen()
        client.connect(companion)
        listener.accept()[0].close()  # the end that closes first enters TIME_WAIT
