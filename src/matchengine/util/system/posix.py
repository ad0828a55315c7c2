"""The calls of Linux and macOS.  Where the two differ, the presence of a call decides."""

import asyncio
import ctypes
import errno
import os
import shlex
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from types import FrameType
from typing import Final

if sys.platform != "win32":
    import fcntl
    import resource

assert sys.platform != "win32"  # the type checker skips the rest for Windows

IS_LINUX: Final[bool] = sys.platform == "linux"
#: Whether the mode of a file says who may read it.
HAS_FILE_MODES: Final[bool] = True
HAS_UNIX_SOCKETS: Final[bool] = True


# --- files ---------------------------------------------------------------------------------

_ZEROS_BYTES: Final = 2**20


def open_file(path: Path, flags: int, mode: int = 0o600) -> int:
    """Open a file or a directory like :func:`os.open`, for bytes.  It can be renamed and removed while it is open."""
    # Without O_NONBLOCK, a named pipe in the place of a file would wait for a writer.
    return os.open(path, flags | os.O_NONBLOCK, mode)


def read_at(handle: int, size: int, offset: int) -> bytes:
    """Up to ``size`` bytes from ``offset`` on.  Threads may share the handle."""
    return os.pread(handle, size, offset)


def write_at(handle: int, data: bytes, offset: int) -> int:
    """Write at ``offset``, and return the number of written bytes.  Threads may share the handle."""
    return os.pwrite(handle, data, offset)


def allocate(handle: int, size: int) -> None:
    """Reserve disk blocks for the first ``size`` bytes; new ones read as zero."""
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(handle, 0, size)
        return
    # Zeros that are written take their blocks; a file that is only made longer would find the disk full later.
    while (end := os.fstat(handle).st_size) < size:
        os.pwrite(handle, bytes(min(size - end, _ZEROS_BYTES)), end)


def allocated_bytes(status: os.stat_result) -> int:
    """The disk space that a file takes."""
    return status.st_blocks * 512


def sync_file(handle: int) -> None:
    """Make the bytes and the metadata of a file durable."""
    # The fsync of macOS leaves the data in the cache of the drive.
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(handle, fcntl.F_FULLFSYNC)
        except OSError as error:
            # Network shares offer only fsync.  Any other error is a failed sync, which must not be tried again.
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):
                raise
        else:
            return
    os.fsync(handle)


def sync_data(handle: int) -> None:
    """Make the bytes of a file durable."""
    if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
        os.fdatasync(handle)
    else:
        sync_file(handle)


def sync_names(handle: int) -> None:
    """Make the names in an open directory durable."""
    sync_file(handle)


def rename(source: Path, target: Path) -> None:
    """Give ``source`` the name ``target``, and atomically replace a file that has this name."""
    os.rename(source, target)


def remove(path: Path) -> None:
    """Remove a file."""
    os.unlink(path)


def set_owner(handle: int, user: int) -> None:
    """Give an open file to the user with this id."""
    os.fchown(handle, user, -1)


def try_lock(handle: int) -> bool:
    """Lock a file until this handle is closed; False if another handle has the lock.  Call it once for a handle."""
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextmanager
def locked_directory(directory: Path) -> Iterator[None]:
    """Wait for the lock of a directory, and hold it while the block runs."""
    handle = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX)
        yield
    finally:
        # Closing alone would keep the lock while a forked child has the handle, or while gevent delays the closing.
        fcntl.flock(handle, fcntl.LOCK_UN)
        os.close(handle)


# --- this process --------------------------------------------------------------------------

#: The signals that ask a process to stop, apart from Ctrl-C.
TERMINATE_SIGNALS: Final[tuple[signal.Signals, ...]] = (signal.SIGTERM,)
#: The signals that ask a process to read its settings again.
RELOAD_SIGNALS: Final[tuple[signal.Signals, ...]] = (signal.SIGHUP,)

#: glibc's numbers of the parameters, and the largest value that it accepts for the second.
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_KEPT_BYTES: Final = 64 * 1024 * 1024
_LARGEST_KEPT_BYTES: Final = 32 * 1024 * 1024
#: Twice the size of the largest ``pthread_attr_t``.
_THREAD_ATTRIBUTE_WORDS: Final = 16
_MACOS_OPEN_MAX: Final = 10_240
#: Linux's list of the control groups of this process, and the directory in which all groups are mounted.
_OWN_CGROUPS: Final = Path("/proc/self/cgroup")
_CGROUP_MOUNTS: Final = Path("/sys/fs/cgroup")


def on_fork(*, before: Callable[[], None], in_child: Callable[[], None]) -> None:
    """Call ``before`` whenever this process is about to fork, and then ``in_child`` in the child."""
    os.register_at_fork(before=before, after_in_child=in_child)


def retire_thread_stacks() -> None:
    """Keep later threads from getting the stack of a thread that runs now, by making their stacks one page larger.

    In a forked child, glibc gives the stacks of the parent's threads to new threads for which they are large enough.
    """
    library = ctypes.CDLL(None)
    attributes = (ctypes.c_uint64 * _THREAD_ATTRIBUTE_WORDS)()
    if not hasattr(library, "pthread_getattr_default_np") or library.pthread_getattr_default_np(attributes) != 0:
        return
    size_bytes = ctypes.c_size_t()
    library.pthread_attr_getstacksize(attributes, ctypes.byref(size_bytes))
    size_bytes.value += resource.getpagesize()
    library.pthread_attr_setstacksize(attributes, size_bytes)
    library.pthread_setattr_default_np(attributes)
    library.pthread_attr_destroy(attributes)


def on_signals(numbers: Iterable[signal.Signals], callback: Callable[[], object]) -> None:
    """Have the running event loop call ``callback`` for each of these signals.  Only the main thread may ask."""
    for number in numbers:
        asyncio.get_running_loop().add_signal_handler(number, callback)


def terminate_self() -> None:
    """Send SIGTERM to this process, from any thread."""
    os.kill(os.getpid(), signal.SIGTERM)


@contextmanager
def cpu_timer(interval_s: float, on_strike: Callable[[FrameType | None], None]) -> Iterator[None]:
    """Interrupt the main thread with ``on_strike`` whenever this process has used so much more CPU time."""
    before = signal.signal(signal.SIGVTALRM, lambda _number, frame: on_strike(frame))
    signal.setitimer(signal.ITIMER_VIRTUAL, interval_s, interval_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, before)


def max_open_files() -> int:
    """How many files and sockets this process may have open."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft


def allow_files() -> None:
    """Let this process open as many files as the system permits, as Go's programs do."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    except ValueError, OSError:  # macOS reports no limit, and may refuse more than its OPEN_MAX
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(max_open_files(), _MACOS_OPEN_MAX), hard))


def max_memory_bytes() -> int:
    """The memory of this computer, or the limit of this process's container or service if that is lower."""
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    for file in _memory_limit_files():
        # A group without a limit has no such file, or the word "max" in it.
        with suppress(OSError, ValueError):
            limits.append(int(file.read_bytes()))
    return min(limits)


def _memory_limit_files() -> Iterator[Path]:
    """The files that can limit the memory of this process, in versions 1 and 2 of Linux's control groups."""
    try:
        lines = os.fsdecode(_OWN_CGROUPS.read_bytes()).splitlines()
    except OSError:  # macOS has no control groups
        return
    for line in lines:
        _, _, membership = line.partition(":")
        controllers, _, path = membership.partition(":/")
        if not controllers:
            mount, name = _CGROUP_MOUNTS, "memory.max"
        elif "memory" in controllers.split(","):
            mount, name = _CGROUP_MOUNTS / "memory", "memory.limit_in_bytes"
        else:
            continue
        # The limits of the groups above apply too.  And a container may see its own group as the topmost one.
        group = Path(path)
        yield from (mount / each / name for each in (group, *group.parents))


def keep_freed_memory() -> None:
    """Let the C library keep up to 64 MiB of freed memory, in each of its arenas, for the next responses and snapshots.

    Otherwise it returns large pieces to the system at once.  The page faults of new ones take several times as long as
    the copying for which they are needed.
    """
    library = ctypes.CDLL(None)
    if hasattr(library, "mallopt"):  # only glibc has it
        library.mallopt(_M_TRIM_THRESHOLD, _KEPT_BYTES)
        library.mallopt(_M_MMAP_THRESHOLD, _LARGEST_KEPT_BYTES)


def return_freed_memory() -> None:
    """Return the memory that the C library has kept to the system."""
    library = ctypes.CDLL(None)
    if hasattr(library, "malloc_trim"):  # only glibc has it
        library.malloc_trim(0)


# --- child processes -----------------------------------------------------------------------

#: The exit code of a program that does not handle Ctrl-C.
INTERRUPTED_EXIT_CODE: Final[int] = -signal.SIGINT


def try_link(link: Path, target: Path) -> None:
    """Make a symbolic link, if this user and this file system can."""
    with suppress(OSError):
        link.symlink_to(target)


def start_process(
    command: Sequence[str],
    environment: Mapping[str, str],
    *,
    stdin: int,
    output: int,
    directory: Path | None = None,
    locks: Sequence[int] = (),
) -> subprocess.Popen[bytes]:
    """Start a process in a group of its own, which Ctrl-C in our terminal does not reach.

    Its stdout and stderr go to the descriptor ``output``.  Nobody else gets the ``locks`` while the process runs, even
    if this process is killed.
    """
    return subprocess.Popen(  # noqa: S603 - without a shell
        command,
        cwd=directory,
        env=environment,
        stdin=stdin,
        stdout=output,
        stderr=output,
        start_new_session=True,
        pass_fds=locks,
    )


def terminate(process: subprocess.Popen[bytes]) -> None:
    """Ask a process that runs with ``--until-eof`` to stop."""
    process.terminate()


def interrupt_group(process: subprocess.Popen[bytes]) -> None:
    """Press Ctrl-C for a process of :func:`start_process` and its descendants."""
    _signal_group(process, signal.SIGINT)


def kill_group(process: subprocess.Popen[bytes]) -> None:
    """Kill a process of :func:`start_process` and its descendants."""
    _signal_group(process, signal.SIGKILL)


def _signal_group(process: subprocess.Popen[bytes], number: signal.Signals) -> None:
    # macOS answers EPERM for a group whose processes have all ended, and have not been waited for.
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, number)


def pause(process: subprocess.Popen[bytes]) -> None:
    """Stop a process from running until :func:`resume`."""
    process.send_signal(signal.SIGSTOP)


def resume(process: subprocess.Popen[bytes]) -> None:
    """Let a paused process run again."""
    process.send_signal(signal.SIGCONT)


def may_be_killed(exit_code: int) -> bool:
    """Whether a process that was killed from outside can have this exit code."""
    return exit_code < 0


# --- sockets -------------------------------------------------------------------------------

#: A Python that was built for old systems, such as conda-forge's, lacks this name of Linux.
_LINUX_TCP_OPTIONS: Final = {"TCP_NOTSENT_LOWAT": 25}
_TCP_INFO_OPTION: Final = 11
#: Linux's ``struct tcp_info`` up to ``tcpi_bytes_received``.
_TCP_INFO: Final = struct.Struct("=128xQ")


def allow_rebind(unbound: socket.socket) -> None:
    """Let a socket bind a port on which the connections of an earlier server are still closing."""
    unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def set_tcp_options(connection: socket.socket, options: Mapping[str, int]) -> None:
    """Set the options that this system has, by their names in Linux."""
    for name, value in options.items():
        number = getattr(socket, name, _LINUX_TCP_OPTIONS.get(name) if IS_LINUX else None)
        if number is not None:
            connection.setsockopt(socket.IPPROTO_TCP, number, value)


def take_socket(transport: asyncio.Transport) -> socket.socket:
    """Take the connection of a transport that has read nothing yet, to give it to another transport."""
    try:
        taken: socket.socket = transport.get_extra_info("socket").dup()
    finally:
        transport.abort()
    return taken


def unix_socket(kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
    """A new Unix socket; OSError without :data:`HAS_UNIX_SOCKETS`."""
    return socket.socket(socket.AF_UNIX, kind)


def open_descriptors() -> Collection[int]:
    """The file descriptors of this process, for :func:`received_bytes`; none on systems other than Linux."""
    if not IS_LINUX:
        return ()
    try:
        return [int(name) for name in os.listdir("/proc/self/fd")]
    except OSError as error:
        if error.errno != errno.EMFILE:
            return ()
    # All are taken, so there is none for reading the directory.
    return range(max_open_files())


def received_bytes(connection: socket.socket) -> int:
    """How many bytes a connection among the :func:`open_descriptors` has received."""
    info = connection.getsockopt(socket.IPPROTO_TCP, _TCP_INFO_OPTION, _TCP_INFO.size)
    received: int = _TCP_INFO.unpack(info)[0]
    return received


# --- the user's shell ----------------------------------------------------------------------


def command_line(words: Sequence[str]) -> str:
    """A command as the user can paste it into a shell."""
    return shlex.join(words)


def kill_line(pid: int) -> str:
    """The command that kills a process without warning."""
    return f"kill -9 {pid}"


def export_line(name: str, value: str) -> str:
    """The command that sets an environment variable in the user's shell."""
    return f"export {name}={shlex.quote(value)}"
