"""A sandbox with private process, mount, network and IPC namespaces.

The kernel removes all of them with the first process inside, also after a SIGKILL.
"""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from typing import Final

_UNSHARE: Final = (
    *("unshare", "--mount", "--propagation", "private", "--net", "--ipc"),
    *("--pid", "--fork", "--kill-child=SIGKILL", "--mount-proc", "--"),
)
_TOOLS: Final = ("unshare", "ip", "bridge", "ss", "mount", "setpriv")
_PROBE: Final = (
    "ip link add mech-a type veth peer name mech-b && ip link add mech-c type bridge"
    " && ip tuntap add mode tap name mech-d && mount -t tmpfs none /run"
    " && ip rule add ipproto tcp sport 1 lookup 1"
)
_PROBE_S: Final = 20.0
#: Time between SIGTERM and SIGKILL, in which the program inside can print its report.
_GRACE_S: Final = 30.0


def what_is_missing() -> str:
    """Why no sandbox can be created, or ``""``."""
    if os.geteuid() != 0:  # type: ignore[attr-defined, unused-ignore]
        return "network namespaces require root"
    absent = [tool for tool in _TOOLS if shutil.which(tool) is None]
    if absent:
        return f"not installed: {', '.join(absent)} (Debian: iproute2, util-linux)"
    probe = subprocess.run(
        [*_UNSHARE, "sh", "-c", _PROBE],
        capture_output=True,
        text=True,
        timeout=_PROBE_S,
        check=False,
        encoding="utf-8",
        errors="replace",
    )
    if probe.returncode:
        needed = "namespaces, veth pairs, bridges, TAP devices or routing rules"
        return f"{needed} are not available: {probe.stderr.strip()[:200]}"
    return ""


def run_inside(command: Sequence[str]) -> int:
    """Run ``command`` in a new sandbox and return its exit code.  SIGINT and SIGTERM are forwarded to it.

    Its standard input is a pipe that closes when this process ends.
    """
    process = subprocess.Popen([*_UNSHARE, *command], stdin=subprocess.PIPE, start_new_session=True)
    with process, _passing_on(process):
        return process.wait()


@contextlib.contextmanager
def _passing_on(process: subprocess.Popen[bytes]) -> Iterator[None]:
    stops = 0

    def pass_on(number: int, _frame: object) -> None:
        # unshare ignores SIGTERM while it waits, so only the program inside reacts to the signal.
        nonlocal stops
        stops += 1
        with contextlib.suppress(ProcessLookupError):
            passed = signal.SIGTERM if stops == 1 else signal.SIGKILL  # type: ignore[attr-defined, unused-ignore]
            os.killpg(process.pid, passed)  # type: ignore[attr-defined, unused-ignore]
        if stops == 1:
            signal.alarm(int(_GRACE_S))  # type: ignore[attr-defined, unused-ignore]
        del number

    handled = (signal.SIGINT, signal.SIGTERM, signal.SIGALRM)  # type: ignore[attr-defined, unused-ignore]
    before = {number: signal.signal(number, pass_on) for number in handled}
    try:
        yield
    finally:
        signal.alarm(0)  # type: ignore[attr-defined, unused-ignore]
        for number, handler in before.items():
            signal.signal(number, handler)
        if process.poll() is None:
            process.kill()
            process.wait()
