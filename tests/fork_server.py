"""Starts the nodes of tests as forks of a process that has their modules already.

The imports of a node take half a second of processor time, and the tests start hundreds.  Each process of the tests has
one that forks, and becomes the parent of each fork.  Nodes that a command starts, such as ``replay`` and ``chaos``, are
new interpreters as always, and so are all other commands.
"""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import gc
import inspect
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

import msgspec

#: Commands that run until they are stopped, and a script of the tests that does.
COMMANDS = ("node", "fix", "web")
SCRIPT = str(Path(__file__).parent / "interop" / "words_node.py")
#: Python, gRPC and the C library read these before a fork could change them.
READ_EARLY = ("PYTHON", "GRPC_", "LD_", "MALLOC_", "GLIBC_")
SOURCES = str(Path(__file__).resolve().parents[1] / "src")
_MOST_BYTES = 150_000
_PR_SET_CHILD_SUBREAPER = 36
_SIGNATURE = inspect.signature(subprocess.Popen._execute_child)


class Start(msgspec.Struct):
    """What a new process is to run."""

    arguments: list[str]
    environment: dict[str, str]
    directory: str
    has_own_session: bool


# --- in the process of the tests ---------------------------------------------------------------


class ForkingPopen(subprocess.Popen):
    """Forks where it makes no difference but time."""

    _server = None

    def _execute_child(self, *arguments):
        asked = _SIGNATURE.bind(self, *arguments).arguments
        start = as_fork(asked)
        if start is None:
            super()._execute_child(*arguments)
            return
        if ForkingPopen._server is None:
            ForkingPopen._server = ForkServer()
        files = [asked[name] for name in ("p2cread", "c2pwrite", "errwrite")]
        self.pid = self._server.start(start, [number if file == -1 else file for number, file in enumerate(files)])
        self._child_created = True
        self._close_pipe_fds(*(asked[f"{pipe}{end}"] for pipe in ("p2c", "c2p", "err") for end in ("read", "write")))


def as_fork(asked):
    """How a fork would do what :class:`subprocess.Popen` was asked for; None if only a new interpreter can."""
    words = [*map(str, asked["args"])] if isinstance(asked["args"], (list, tuple)) else []
    environment = dict(os.environ if asked["env"] is None else asked["env"])
    is_known = words[1:3] == ["-m", "matchengine.cli.main"] and words[3:4] and words[3] in COMMANDS
    if words[:1] != [sys.executable] or not (is_known or words[1:2] == [SCRIPT]):
        return None
    if asked["preexec_fn"] or asked["pass_fds"] or read_early(environment) != read_early(os.environ):
        return None
    if environment.get("PYTHONPATH", "").split(os.pathsep)[0] != SOURCES:
        return None
    return Start(words[1:], environment, str(asked["cwd"] or Path.cwd()), asked["start_new_session"])


def read_early(environment):
    """The variables that a fork cannot have changed."""
    return {k: v for k, v in environment.items() if k.startswith(READ_EARLY) and k != "PYTHONPATH"}


class ForkServer:
    """The process that forks.  It ends with this one."""

    def __init__(self):
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, __file__, str(theirs.fileno())],
                env={**os.environ, "PYTHONPATH": SOURCES},
                pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
            )
        self._lock = threading.Lock()
        atexit.register(self._end)

    def start(self, start, files):
        """Returns the id of a new process, a child of this one, with ``files`` as its standard streams."""
        with self._lock, adopting():
            socket.send_fds(self._socket, [msgspec.json.encode(start)], files)
            return int(self._socket.recv(_MOST_BYTES))

    def _end(self):
        self._socket.close()
        self._process.wait()


@contextlib.contextmanager
def adopting():
    """Become the parent of grandchildren whose parent ends meanwhile."""
    library = ctypes.CDLL(None, use_errno=True)
    assert library.prctl(_PR_SET_CHILD_SUBREAPER, 1) == 0
    try:
        yield
    finally:
        library.prctl(_PR_SET_CHILD_SUBREAPER, 0)


# --- in the process that forks -----------------------------------------------------------------


def serve(connection):
    """Fork for each request; returns twice: in a new process with what it is to run, and at the end with None."""
    while True:
        data, files, _, _ = socket.recv_fds(connection, _MOST_BYTES, 3)
        if not data:
            return None
        reader, writer = os.pipe()
        between = os.fork()
        if between == 0:
            process = os.fork()
            if process == 0:
                os.close(reader)
                os.close(writer)
                return msgspec.json.decode(data, type=Start), files
            os.write(writer, str(process).encode())
            os._exit(0)
        os.waitpid(between, 0)  # from now on, the process that asked is the parent of the new one
        connection.send(os.read(reader, _MOST_BYTES))
        for file in (reader, writer, *files):
            os.close(file)


def become(start, files):
    """Run what a new interpreter would run."""
    if start.has_own_session:
        os.setsid()
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    os.environ.clear()
    os.environ.update(start.environment)
    os.chdir(start.directory)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if start.arguments[0] == "-m":
        _, module, *sys.argv[1:] = start.arguments
        sys.path[0] = start.directory
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    else:
        sys.argv = start.arguments
        sys.path[0] = str(Path(sys.argv[0]).parent)
        runpy.run_path(sys.argv[0], run_name="__main__")


def main():
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C ends the tests, and this process with them
    import matchengine.cli.node  # noqa: F401 - the modules of a node, except the one that runs it

    gc.collect()
    gc.freeze()
    with socket.socket(fileno=int(sys.argv[1])) as connection:
        todo = serve(connection)
    if todo is not None:
        become(*todo)


if __name__ == "__main__":
    main()
