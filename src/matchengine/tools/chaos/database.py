"""The PostgreSQL of a run, for the exporter.  It needs psycopg."""

import contextlib
import secrets
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any, Final

import psycopg
from psycopg import sql

from matchengine.cluster.processes import ChildProcess
from matchengine.errors import ClusterError
from matchengine.tools.chaos.executions import NoAnswerError
from matchengine.tools.chaos.network import PRIVATE

_DIRECTORY: Final = PRIVATE / "postgres"
_EXECUTIONS: Final = sql.SQL(
    "SELECT account, trade_id, order_id, symbol, side, last_px, last_qty, time_ns FROM {}.executions ORDER BY sequence"
)


def find_server() -> Path | None:
    """The directory of the server's programs, which Debian keeps out of PATH."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return None if found is None else Path(found).resolve().parent


class OwnServer(ChildProcess):
    """A new server of the ``programs``, whose files end with the sandbox; raises ClusterError."""

    url: Final = f"postgresql:///postgres?host={_DIRECTORY}&port=5432&user=chaos"

    def __init__(self, programs: Path, log: Path) -> None:
        import pwd  # noqa: PLC0415 - Windows has none

        # PostgreSQL refuses to run as root.
        nobody = pwd.getpwnam("nobody")  # type: ignore[attr-defined, unused-ignore]
        _DIRECTORY.mkdir()
        shutil.chown(_DIRECTORY, nobody.pw_uid, nobody.pw_gid)
        user = ["setpriv", f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups"]
        data = ["-D", str(_DIRECTORY / "data")]
        options = ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=chaos"]
        # Unlike the default, this kind of shared memory leaves nothing in /dev/shm.
        settings = ["-c", "dynamic_shared_memory_type=mmap", "-c", "listen_addresses=", "-p", "5432"]
        initdb = [*user, str(programs / "initdb"), *data, *options]
        made = subprocess.run(
            initdb, capture_output=True, text=True, check=False, cwd=_DIRECTORY, encoding="utf-8", errors="replace"
        )
        if made.returncode:
            raise ClusterError(f"{programs / 'initdb'}: {made.stderr.strip()}")
        super().__init__("postgres", [*user, str(programs / "postgres"), *data, "-k", str(_DIRECTORY), *settings], log)

    def kill(self) -> None:
        """Crash it: SIGQUIT ends all its processes at once, whereas those that SIGKILL leaves hinder the next start."""
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)  # type: ignore[attr-defined, unused-ignore]
            self._process.wait()
        super().kill()


class Database:
    """A new schema in the database at ``url``."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.schema = f"chaos_{secrets.token_hex(4)}"

    def check(self) -> None:
        """Raise ClusterError unless it answers."""
        try:
            psycopg.connect(self.url).close()
        except psycopg.Error as error:
            rule = "the run has a network of its own, so the URL has to name a Unix socket"
            raise ClusterError(f"--postgres: {rule}: {error}") from None

    def executions(self) -> list[tuple[Any, ...]]:
        """The exported rows; raises NoAnswerError."""
        try:
            with psycopg.connect(self.url) as connection:
                return connection.execute(_EXECUTIONS.format(sql.Identifier(self.schema))).fetchall()
        except psycopg.Error as error:
            raise NoAnswerError(str(error)) from error

    def drop(self) -> None:
        """Remove the schema, if the database is there."""
        with contextlib.suppress(psycopg.OperationalError), psycopg.connect(self.url) as connection:
            connection.execute(sql.SQL("DROP SCHEMA IF EXISTS {} CASCADE").format(sql.Identifier(self.schema)))
