"""The fence: Linux keeps a bot on this computer, together with its compiled code and its children.

The guard sees only what goes through Python's sockets.  The fence sees the system calls, whoever makes them.  It checks
each ``connect``, ``sendto``, ``sendmsg`` and ``sendmmsg`` of the bot and its descendants, and all four fail once the
command has ended.  It does not name a blocked ``connect`` of a UDP socket, because name lookups make those.
"""

import errno
import socket
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

from matchengine.util.system.seccomp import SocketCall, SocketFilter

_TRIAL: Final = "import _socket; pair = _socket.socketpair(); pair[0].send(b'trial')"
_TRIAL_TIMEOUT_S: Final = 60


@contextmanager
def fenced_thread(may_pass: Callable[[SocketCall | None], bool], python: str) -> Iterator[Executor]:
    """A thread whose child processes are fenced.  Raises OSError with the reason if ``python`` cannot be fenced.

    A process that outlives the block, or this process, can neither connect nor send.
    """
    stop, stopping = socket.socketpair()
    with (
        stop,
        ThreadPoolExecutor(1, "matchengine-fenced") as inside,
        ThreadPoolExecutor(1, "matchengine-fence") as outside,
        stopping,
    ):
        socket_filter = inside.submit(SocketFilter).result()
        serving = outside.submit(socket_filter.serve, may_pass, stop)
        # A kernel may accept the filter, and yet let no call continue, or let nobody read the caller's arguments.
        if not inside.submit(_can_send, python).result():
            raise OSError(errno.EPERM, "it needs Linux 5.5, a 64-bit Python, and the right to read a child's memory")
        yield inside
    serving.result()


def _can_send(python: str) -> bool:
    command = [python, "-I", "-S", "-c", _TRIAL]
    trial = subprocess.run(  # noqa: S603 - without a shell
        command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TRIAL_TIMEOUT_S, check=False
    )
    return trial.returncode == 0
