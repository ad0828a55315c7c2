"""A PostgreSQL of a test's own, which listens only at a socket in a temporary directory."""

import os
import pwd
import signal
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import psycopg
import pytest

from matchengine.tools.chaos.database import find_server

#: The only user that needs a password.
GUARDED = "guarded"


class PostgresServer:
    def __init__(self, programs, directory):
        self.programs, self.directory = programs, directory
        self.numbers = count(1)
        self.how = {"cwd": directory, "stdout": subprocess.DEVNULL}
        self.as_user = []
        if os.getuid() == 0:  # it refuses to run as root
            nobody = pwd.getpwnam("nobody")
            os.chown(directory, nobody.pw_uid, nobody.pw_gid)
            # With user=, subprocess would fork, and gRPC's handlers of a fork can abort the child.
            self.as_user = ["setpriv", f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups"]
        options = ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=exporter"]
        subprocess.run([*self.as_user, programs / "initdb", *options, "data"], check=True, **self.how)
        (directory / "data" / "pg_hba.conf").write_text(f"local all {GUARDED} scram-sha-256\nlocal all all trust\n")

    def url(self, database):
        return f"postgresql:///{database}?host={self.directory}&port=5432&user=exporter"

    def new_database(self, encoding="UTF8"):
        """Its URL."""
        name = f"venue{next(self.numbers)}"
        query(self.url("postgres"), f"CREATE DATABASE {name} TEMPLATE template0 ENCODING {encoding}")
        return self.url(name)

    def start(self):
        options = ["-D", "data", "-k", self.directory, "-p", "5432", "-c", "listen_addresses=", "-c", "fsync=off"]
        with (self.directory / "log").open("ab") as log:
            command = [*self.as_user, self.programs / "postgres", *options]
            self.process = subprocess.Popen(command, stderr=log, **self.how)
        while psycopg.pq.PGconn.ping(self.url("postgres").encode()) != psycopg.pq.Ping.OK:
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(0.05)
                raise AssertionError((self.directory / "log").read_text())

    def crash(self):
        """End all its processes at once; the next start has to recover."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()


@contextmanager
def postgres_server():
    """A running server; skips the test if there is no PostgreSQL."""
    programs = find_server()
    if programs is None:
        pytest.skip("PostgreSQL is not installed: apt install postgresql")
    # Not in a directory of pytest, which only its owner may enter, and whose name may be too long for a socket.
    with tempfile.TemporaryDirectory(prefix="postgres-") as directory:
        server = PostgresServer(programs, Path(directory))
        server.start()
        try:
            yield server
        finally:
            server.crash()


def query(url, statement):
    """The rows of a statement, if it has any."""
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None
