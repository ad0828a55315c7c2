"""Finds, starts and ends the process that runs HashiCorp Raft, with a watchdog for its messages."""

import asyncio
import os
import shlex
import shutil
import subprocess
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from matchengine.errors import EngineError
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.types import Position
from matchengine.util import system
from matchengine.util.bind_errors import reserve
from matchengine.util.user_files import expand_home
from matchengine.util.work_in_flight import wait_until_done

BINARY: Final = "matchengine-hashicorp"
BINARY_VARIABLE: Final = "MATCHENGINE_HASHICORP"
_PACKAGE: Final = Path(__file__).resolve().parents[3]
_CHECKOUT: Final = _PACKAGE.parents[1]
#: The Go module, and where its binary belongs: in a checkout, or else in the package, where ``setup.py`` puts them.
_MODULE, _BUILT = (
    (_CHECKOUT / "engines" / "hashicorp", _CHECKOUT / "build" / "engine" / BINARY)
    if (_CHECKOUT / "engines" / "hashicorp").is_dir()
    else (_PACKAGE / "hashicorp-engine", _PACKAGE / "hashicorp-engine" / BINARY)
)
BUILD_COMMAND: Final = shlex.join(
    ["go", "build", "-C", str(_MODULE), "-buildvcs=false", "-o", str(_BUILT), f"./cmd/{BINARY}"]
)
_STOP_S: Final = 10.0
#: Limit for the entries that stay in the log after a snapshot.  Raft does not count bytes, so this bounds disk usage.
_MAX_TRAILING_ENTRIES: Final = 2048
#: A busy interpreter may be silent for longer than the fast timeouts.  The native backend stretches them as far.
_MIN_PATIENCE_MS: Final = 1000
#: Raft takes no snapshots by itself: the applier decides, because it also counts bytes.
_NEVER: Final = 2**62


def find_binary(named: str | Path | None = None) -> Path:
    """The binary: as named, from the environment, in the checkout or the package, or on the path.

    Raises EngineError, with instructions to build it.
    """
    if not system.HAS_UNIX_SOCKETS:
        raise EngineError("engine 'hashicorp' needs Linux or macOS; on Windows, use the default engine")
    for source, path in (("engine_program", named), (BINARY_VARIABLE, expand_home(os.getenv(BINARY_VARIABLE, "")))):
        if path:
            if not os.access(path, os.X_OK) or Path(path).is_dir():
                raise EngineError(f"{source}: {path} is not an executable file")
            return Path(path)
    found = shutil.which(str(_BUILT)) or shutil.which(BINARY)
    if found is None:
        raise EngineError(
            f"engine 'hashicorp' needs the program {BINARY}, which was not built with this package; "
            f"install Go 1.27 or newer (https://go.dev/doc/install), and run: {BUILD_COMMAND}"
        )
    return Path(found)


def check_port(config: NodeConfig) -> None:
    """Raise OSError if the process could not bind the node's port; blocks."""
    reserve({"listen" if config.listen else "address": config.listen_address}).close()


def command_line(binary: Path, config: NodeConfig, *, bridge: Path, data: Path, applied: Position) -> list[str]:
    """The command that starts the binary.

    ``bridge`` is the directory of the sockets, and ``data`` the directory of Raft's files.  ``applied`` is the last
    entry that the node is known to have applied.
    """
    timing = config.timing
    options = {
        "bridge": bridge,
        "raft_id": config.id,
        "address": config.address,
        "listen": config.listen_address,
        "tls": config.tls,
        "connections": config.connections,
        "memory": config.memory,
        "raft_data_dir": data,
        "applied_term": applied.term,
        "applied_index": applied.index,
        "heartbeat_timeout": f"{timing.heartbeat_timeout_ms}ms",
        "election_timeout": f"{timing.election_timeout_ms}ms",
        "leader_lease_timeout": f"{timing.leader_lease_timeout_ms}ms",
        "commit_timeout": f"{timing.commit_interval_ms}ms",
        "patience": f"{max(2 * timing.election_timeout_ms, _MIN_PATIENCE_MS)}ms",
        "snapshot_threshold": _NEVER,
        "trailing_logs": min(config.trailing_entries, _MAX_TRAILING_ENTRIES),
    }
    return [str(binary), *(f"--{name}={value}" for name, value in options.items())]


class RaftProcess:
    """The child process; ``ended`` gets its exit code.

    It inherits ``lock``, so the data directory is locked until both processes of the node have ended.
    """

    def __init__(self, command: Sequence[str], lock: int, loop: asyncio.AbstractEventLoop) -> None:
        self.ended: asyncio.Future[int] = loop.create_future()
        self._loop = loop
        try:
            # Without a shell, and the binary is this project's.
            self._process = subprocess.Popen(  # noqa: S603
                command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, pass_fds=(lock,)
            )
        except OSError as error:
            raise EngineError(f"{command[0]}: cannot be started: {error}") from error
        threading.Thread(target=self._wait_for_exit, name="matchengine-raft-process", daemon=True).start()

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process.pid

    async def close(self) -> None:
        """Wait for its end, and kill it after ten seconds."""
        done, _ = await wait_until_done([self.ended], timeout_s=_STOP_S)
        if not done:
            self._process.kill()
            await self.ended

    def kill(self) -> None:
        """Send SIGKILL."""
        self._process.kill()

    def _wait_for_exit(self) -> None:
        code = self._process.wait()
        try:
            self._loop.call_soon_threadsafe(self._note, code)
        except RuntimeError:
            return  # the loop is closed, so no callback can run

    def _note(self, code: int) -> None:
        if not self.ended.done():
            self.ended.set_result(code)


def how_it_ended(code: int) -> str:
    """The exit code in words, for an error message."""
    return f"was killed by signal {-code}" if code < 0 else f"ended with exit code {code}"


# --- pulse ---------------------------------------------------------------------------------
# A watchdog for the Raft process, which sends something several times a second.

ROUND_S: Final = 1.0
#: Silent rounds after which the process counts as hung.
TIMEOUT_ROUNDS: Final = 10


class Pulse:
    """Calls ``lost`` after more than :data:`TIMEOUT_ROUNDS` rounds without a message.

    It counts rounds instead of time, because this process may itself have been suspended.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, lost: Callable[[], None]) -> None:
        self._loop = loop
        self._lost = lost
        self._silent = 0
        self._timer = loop.call_later(ROUND_S, self._round)

    def heard(self) -> None:
        """The Raft process has sent something."""
        self._silent = 0

    def stop(self) -> None:
        """Stop watching."""
        self._timer.cancel()

    def _round(self) -> None:
        self._silent += 1
        if self._silent > TIMEOUT_ROUNDS:
            self._lost()
        else:
            self._timer = self._loop.call_later(ROUND_S, self._round)
