"""The calls of Windows.  ``posix.py`` says what each function does; the docstrings here say how Windows differs."""

import asyncio
import ctypes
import errno
import io
import msvcrt
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from ctypes.wintypes import DWORD
from pathlib import Path
from types import FrameType
from typing import Final

import psutil

from matchengine.util.interruptible import STEP_S
from matchengine.util.system import win32_api as api

assert sys.platform == "win32"  # the type checker skips the rest for other systems

IS_LINUX: Final[bool] = False
#: Access control lists say who may read a file, and a new file has those of its directory.
HAS_FILE_MODES: Final[bool] = False
HAS_UNIX_SOCKETS: Final[bool] = False


# --- files ---------------------------------------------------------------------------------

#: Virus scanners and indexers open new files for a moment, during which nobody can replace or remove them.
_MAX_BUSY_S: Final = 2.0
_BUSY_POLL_S: Final = 0.01
#: A lock also forbids reading, so it covers a byte that no file has.
_LOCKED_BYTE: Final = 2**62


def open_file(path: Path, flags: int, mode: int = 0o600) -> int:  # noqa: ARG001 - there are no modes
    """``os.open`` would refuse a directory, and would keep others from renaming and removing the file."""
    access = api.GENERIC_READ
    if flags & (os.O_WRONLY | os.O_RDWR):
        access |= api.GENERIC_WRITE
    disposition = api.OPEN_EXISTING
    if flags & os.O_CREAT:
        disposition = api.CREATE_NEW if flags & os.O_EXCL else api.OPEN_ALWAYS
    with _naming(path):
        sharing = api.FILE_SHARE_READ_WRITE_DELETE
        opened = api.CreateFileW(str(path), access, sharing, None, disposition, api.FILE_FLAG_BACKUP_SEMANTICS, None)
    handle = msvcrt.open_osfhandle(opened, os.O_NOINHERIT)
    if flags & os.O_TRUNC:
        try:
            os.ftruncate(handle, 0)
        except OSError:
            os.close(handle)
            raise
    return handle


@contextmanager
def _naming(path: Path) -> Iterator[None]:
    """Add the file's name to an error, as the functions of ``os`` do."""
    try:
        yield
    except OSError as error:
        error.filename = str(path)
        raise


def read_at(handle: int, size: int, offset: int) -> bytes:
    """The position is an argument of the call, so threads need no lock."""
    buffer = ctypes.create_string_buffer(size)
    count = DWORD()
    try:
        api.ReadFile(msvcrt.get_osfhandle(handle), buffer, size, count, api.Overlapped(Offset=offset))
    except OSError as error:
        if error.winerror != api.ERROR_HANDLE_EOF:
            raise
    return ctypes.string_at(buffer, count.value)


def write_at(handle: int, data: bytes, offset: int) -> int:
    """The position is an argument of the call, so threads need no lock."""
    count = DWORD()
    api.WriteFile(msvcrt.get_osfhandle(handle), bytes(data), len(data), count, api.Overlapped(Offset=offset))
    return count.value


def allocate(handle: int, size: int) -> None:
    """A file that is made longer takes its blocks at once."""
    if os.fstat(handle).st_size < size:
        os.ftruncate(handle, size)


def allocated_bytes(status: os.stat_result) -> int:
    """Our files have no holes, so this is their length."""
    return status.st_size


def sync_file(handle: int) -> None:
    """The handle must be open for writing.  ``os.fsync`` would report every failure as a bad descriptor."""
    api.FlushFileBuffers(msvcrt.get_osfhandle(handle))


def sync_data(handle: int) -> None:
    """There is only one kind of sync."""
    sync_file(handle)


def sync_names(handle: int) -> None:
    """Windows documents no sync of a directory.  Instead, :func:`rename` returns when the new name is on the disk."""


def rename(source: Path, target: Path) -> None:
    """Waits a moment for a program that has one of the two open."""
    flags = api.MOVEFILE_REPLACE_EXISTING | api.MOVEFILE_WRITE_THROUGH
    with _naming(source):
        _when_not_busy(lambda: api.MoveFileExW(str(source), str(target), flags))


def remove(path: Path) -> None:
    """Waits a moment for a program that has the file open."""
    _when_not_busy(lambda: os.unlink(path))


def _when_not_busy(call: Callable[[], object]) -> None:
    deadline = time.monotonic() + _MAX_BUSY_S
    while True:
        try:
            call()
        except OSError as error:
            is_busy = error.winerror in (api.ERROR_ACCESS_DENIED, api.ERROR_SHARING_VIOLATION)
            if not is_busy or time.monotonic() > deadline:
                raise
            time.sleep(_BUSY_POLL_S)
        else:
            return


def set_owner(handle: int, user: int) -> None:
    """The directory's access control list decides who may read the file, whoever owns it."""


def try_lock(handle: int) -> bool:
    """Child processes do not inherit the lock; see :func:`start_process`."""
    flags = api.LOCKFILE_EXCLUSIVE_LOCK | api.LOCKFILE_FAIL_IMMEDIATELY
    try:
        api.LockFileEx(msvcrt.get_osfhandle(handle), flags, 0, 1, 0, api.Overlapped(Offset=_LOCKED_BYTE))
    except OSError as error:
        if error.winerror != api.ERROR_LOCK_VIOLATION:
            raise
        return False
    return True


@contextmanager
def locked_directory(directory: Path) -> Iterator[None]:
    """Only files can be locked, so the directory gets a file for that."""
    handle = open_file(directory / ".matchengine.lock", os.O_RDWR | os.O_CREAT)
    try:
        while not try_lock(handle):  # Ctrl-C would not end a wait inside the call
            time.sleep(_BUSY_POLL_S)
        yield
    finally:
        os.close(handle)


# --- this process --------------------------------------------------------------------------

#: SIGBREAK is Ctrl-Break.  SIGTERM comes only from :func:`terminate_self`.
TERMINATE_SIGNALS: Final[tuple[signal.Signals, ...]] = (signal.SIGTERM, signal.SIGBREAK)
RELOAD_SIGNALS: Final[tuple[signal.Signals, ...]] = ()


def on_fork(*, before: Callable[[], None], in_child: Callable[[], None]) -> None:
    """Windows has no fork."""


def retire_thread_stacks() -> None:
    """Without a fork, no thread gets the stack of another one."""


def on_signals(numbers: Iterable[signal.Signals], callback: Callable[[], object]) -> None:
    """The event loops of Windows handle no signals, so Python's own handler passes them on."""
    loop = asyncio.get_running_loop()

    def pass_on(number: int, _frame: FrameType | None) -> None:
        if loop.is_closed():
            # Elsewhere, closing a loop brings back the default handlers.
            signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
            signal.raise_signal(number)
        else:
            loop.call_soon_threadsafe(callback)

    def wake() -> None:
        loop.call_later(STEP_S, wake)

    for number in numbers:
        signal.signal(number, pass_on)
    if isinstance(loop, asyncio.SelectorEventLoop):
        wake()  # no signal ends its wait for sockets


def terminate_self() -> None:
    """``os.kill`` would end the process without running its handler."""
    signal.raise_signal(signal.SIGTERM)


@contextmanager
def cpu_timer(interval_s: float, on_strike: Callable[[FrameType | None], None]) -> Iterator[None]:  # noqa: ARG001
    """There is no such timer, so it never strikes."""
    yield


def max_open_files() -> int:
    """Sockets count against no limit."""
    return sys.maxsize


def allow_files() -> None:
    """There is no limit to raise."""


def max_memory_bytes() -> int:
    """The limit of a job or a container is not considered."""
    total_bytes: int = psutil.virtual_memory().total
    return total_bytes


def keep_freed_memory() -> None:
    """The C library has no such setting."""


def return_freed_memory() -> None:
    """The C library keeps nothing on our request."""


# --- child processes -----------------------------------------------------------------------

INTERRUPTED_EXIT_CODE: Final[int] = api.STATUS_CONTROL_C_EXIT
#: The exit code with which Task Manager and taskkill end a process.
_KILLED_EXIT_CODE: Final = 1
#: Ctrl-C can be sent only to all processes of the sender's own console.  So a helper joins the console of its argument,
#: and ignores Ctrl-C itself.
_PRESS_CTRL_C: Final = """
import ctypes, sys
kernel32 = ctypes.windll.kernel32
kernel32.FreeConsole()
if kernel32.AttachConsole(int(sys.argv[1])):
    kernel32.SetConsoleCtrlHandler(None, True)
    kernel32.GenerateConsoleCtrlEvent(0, 0)
"""

_jobs: Final[weakref.WeakKeyDictionary[subprocess.Popen[bytes], int]] = weakref.WeakKeyDictionary()


def try_link(link: Path, target: Path) -> None:
    """Only an administrator can, or any user in developer mode.  A link to a directory is a kind of its own."""
    with suppress(OSError):
        link.symlink_to(target, target_is_directory=not target.is_file())


def start_process(
    command: Sequence[str],
    environment: Mapping[str, str],
    *,
    stdin: int,
    output: int,
    directory: Path | None = None,
    locks: Sequence[int] = (),  # noqa: ARG001 - see the docstring
) -> subprocess.Popen[bytes]:
    """The process gets a hidden console and a job of its own.

    It cannot inherit the locks.  Instead, the job ends when this process does, which is when the locks are released.
    """
    # A process cannot write to the console of another one.
    must_relay = os.isatty(output)
    process = subprocess.Popen(  # noqa: S603 - without a shell
        # Windows itself finds only programs that end in .exe, and not npm.cmd, for example.
        [shutil.which(command[0]) or command[0], *command[1:]],
        cwd=directory,
        env=environment,
        stdin=stdin,
        stdout=subprocess.PIPE if must_relay else output,
        stderr=subprocess.STDOUT,
        creationflags=subprocess.CREATE_NO_WINDOW,
    )
    _jobs[process] = _job_for(process)
    if must_relay:
        threading.Thread(target=_relay, args=(process.stdout, output), name="matchengine-relay", daemon=True).start()
    return process


def _job_for(process: subprocess.Popen[bytes]) -> int:
    """A job with the process and its future descendants, which kills them when its handle is closed."""
    job = api.CreateJobObjectW(None, None)
    weakref.finalize(process, api.CloseHandle, job)
    limits = api.JobLimits()
    limits.BasicLimitInformation.LimitFlags = api.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
    kind = api.JOB_OBJECT_EXTENDED_LIMIT_INFORMATION
    api.SetInformationJobObject(job, kind, ctypes.byref(limits), ctypes.sizeof(limits))
    opened = api.OpenProcess(api.PROCESS_SET_QUOTA | api.PROCESS_TERMINATE, False, process.pid)
    try:
        with suppress(PermissionError):  # it has ended already
            api.AssignProcessToJobObject(job, opened)
    finally:
        api.CloseHandle(opened)
    return job


def _relay(pipe: io.BufferedReader, output: int) -> None:
    with pipe, suppress(OSError):
        while data := pipe.read1():
            os.write(output, data)


def terminate(process: subprocess.Popen[bytes]) -> None:
    """``Popen.terminate`` would kill it, so its standard input is closed instead."""
    if process.stdin is not None:
        process.stdin.close()


def interrupt_group(process: subprocess.Popen[bytes]) -> None:
    """Ctrl-Break would be easier to send, but it ends most programs without their cleanup."""
    helper = [sys.executable, "-I", "-S", "-c", _PRESS_CTRL_C, str(process.pid)]
    subprocess.run(helper, creationflags=subprocess.CREATE_NO_WINDOW, check=False)  # noqa: S603 - without a shell


def kill_group(process: subprocess.Popen[bytes]) -> None:
    """The group is the job."""
    api.TerminateJobObject(_jobs[process], _KILLED_EXIT_CODE)


def pause(process: subprocess.Popen[bytes]) -> None:
    """With its children, because the python.exe of a virtual environment only starts the real one."""
    with suppress(psutil.NoSuchProcess):
        for member in _family(process):
            member.suspend()


def resume(process: subprocess.Popen[bytes]) -> None:
    """With its children, as in :func:`pause`."""
    with suppress(psutil.NoSuchProcess):
        for member in _family(process):
            member.resume()


def _family(process: subprocess.Popen[bytes]) -> list[psutil.Process]:
    parent = psutil.Process(process.pid)
    return [parent, *parent.children()]


def may_be_killed(exit_code: int) -> bool:  # noqa: ARG001
    """Whoever kills a process chooses its exit code."""
    return True


# --- sockets -------------------------------------------------------------------------------


def allow_rebind(unbound: socket.socket) -> None:
    """Windows allows that anyway.  Its SO_REUSEADDR would let the socket share a port that is in use."""


def set_tcp_options(connection: socket.socket, options: Mapping[str, int]) -> None:
    """Python has the names that this version of Windows knows."""
    for name, value in options.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class _TakenSocket(socket.socket):
    """Ends the transport that had its connection first."""

    first_transport: asyncio.Transport

    def close(self) -> None:
        """See :meth:`socket.socket.close`."""
        super().close()
        self.first_transport.abort()


def take_socket(transport: asyncio.Transport) -> socket.socket:
    """A transport that ends shuts its connection down, so it stays, paused, until the socket is closed."""
    transport.pause_reading()
    try:
        taken = _TakenSocket(fileno=transport.get_extra_info("socket").dup().detach())
    except OSError:
        transport.abort()
        raise
    taken.first_transport = transport
    return taken


def unix_socket(kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:  # noqa: ARG001
    """Python offers none here."""
    raise OSError(errno.EAFNOSUPPORT, "Windows has no Unix sockets")


def open_descriptors() -> Collection[int]:
    """Sockets have no descriptors."""
    return ()


def received_bytes(connection: socket.socket) -> int:  # noqa: ARG001
    """No connection is among the descriptors."""
    raise OSError(errno.ENOTSUP, "only Linux counts the bytes of a connection")


# --- the user's shell ----------------------------------------------------------------------

_PLAIN_WORD: Final = re.compile(r"[\w.:/\\=+-]+")


def command_line(words: Sequence[str]) -> str:
    """Double quotes serve in cmd and in PowerShell."""
    line = " ".join(word if _PLAIN_WORD.fullmatch(word) else f'"{word}"' for word in words)
    # PowerShell takes a line that begins with a quote for a string, so the quote moves behind the program's drive.
    return re.sub(r'^"(\w:\\)', r'\1"', line)


def kill_line(pid: int) -> str:
    """With its children, because the python.exe of a virtual environment only starts the real one."""
    return f"taskkill /F /T /PID {pid}"


def export_line(name: str, value: str) -> str:
    """For PowerShell, which is the shell of Windows Terminal."""
    quoted = value.replace("'", "''")
    return f"$env:{name} = '{quoted}'"
