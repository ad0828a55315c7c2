"""Starts the bot of a drill or a backtest where it can touch nothing real, and tells what it has tried."""

import os
import subprocess
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

import psutil

from matchengine.bot_testing.bot_start.directory_copy import DirectoryCopy
from matchengine.bot_testing.bot_start.fence import fenced_thread
from matchengine.bot_testing.bot_start.fence_rules import FenceRules
from matchengine.bot_testing.bot_start.inside.commands import FOR_LIBRARY, PROGRAM, SHELL_COMMAND
from matchengine.bot_testing.bot_start.inside.settings import UNCONFINED_REMEDY, WRITE
from matchengine.bot_testing.bot_start.preparation import prepare_bot, require_guard
from matchengine.bot_testing.bot_start.refusals import blocked_text
from matchengine.errors import ClusterError, InputError
from matchengine.util import system
from matchengine.util.printable import printable
from matchengine.util.system.landlock import write_only_in
from matchengine.util.system.seccomp import SocketCall

_STDERR: Final = 2
#: Programs need devices, shared memory and their own entries in /proc.  /dev/stderr may lead to the owner's log.
_SYSTEM_PLACES: Final = (Path("/dev"), Path("/proc"), Path("/dev/stderr"))


class BotPlan(NamedTuple):
    """The options that drills and backtests share."""

    command: Sequence[str]
    output: Path
    allowed: Sequence[str] = ()
    writable: Sequence[Path] = ()
    #: A backtest can set only Python's clock.
    must_be_python: bool = False
    may_be_unconfined: bool = False


class Connections(NamedTuple):
    """Where the bot has connected, apart from the venue.  Only the fence sees compiled code, and what has passed."""

    is_fenced: bool = False
    blocked: Sequence[str] = ()
    passed: Sequence[str] = ()
    allowed_hosts: Sequence[str] = ()
    #: The TCP ports at which the bot still waits for connections.
    listening: Sequence[int] = ()
    refused_programs: Sequence[str] = ()
    blocked_writes: Sequence[str] = ()

    @property
    def missed_programs(self) -> list[str]:
        """Those that the bot's own code has asked for.  Libraries ask about the system, and do without an answer."""
        return [each for each in self.refused_programs if not each.endswith(FOR_LIBRARY)]


class Confinement:
    """Copies the current directory.  The fence lets calls pass until ``stack`` is closed.

    InputError says why the bot must not start.  Call :meth:`lead_to` before :meth:`start`.
    """

    def __init__(self, plan: BotPlan, stack: ExitStack, on_progress: Callable[[str], None]) -> None:
        self._plan = plan
        self._on_progress = on_progress
        self._process: subprocess.Popen[bytes] | None = None
        self._rules: FenceRules | None = None
        self._told: set[str] = set()
        self._copy = DirectoryCopy(Path.cwd(), plan.output, plan.writable)
        self.directory = self._copy.path
        #: For the files through which the bot's processes and the run talk.
        self.notes = _temporary_directory(stack)
        self.temporary = _temporary_directory(stack)
        gaps = self._confine_thread(stack)
        self._may_run_other_code = not plan.must_be_python and (not gaps or plan.may_be_unconfined)
        if gaps and not plan.must_be_python and not plan.may_be_unconfined:
            try:
                require_guard(plan.command)
            except ValueError as error:
                raise InputError(f"{error}. Here {' and '.join(gaps)}. {UNCONFINED_REMEDY}") from None
        for gap in gaps:
            on_progress(f"warning: here {gap}; only Python code is guarded, so take the bot's real keys away")
        if not self._copy.is_in_place:
            on_progress(f"the bot runs in {self.directory}, a copy of this directory")

    def _confine_thread(self, stack: ExitStack) -> list[str]:
        """Make the thread that starts the bot.  Returns what this system lacks."""
        gaps = []
        try:
            self._thread: Executor = stack.enter_context(fenced_thread(self._may_pass, sys.executable))
        except OSError as error:
            self._thread = stack.enter_context(ThreadPoolExecutor(1, "matchengine-bot"))
            gaps.append(f"there is no fence ({error.strerror})")
        self._is_fenced = not gaps
        of_system = [each for each in _SYSTEM_PLACES if each.is_dir() or each.is_file()]
        places = [self.directory, self.notes, self.temporary, *self._plan.writable, *of_system]
        try:
            self._thread.submit(write_only_in, places).result()
        except OSError as error:
            gaps.append(f"the kernel does not confine writes ({error.strerror})")
        return gaps

    def _may_pass(self, call: SocketCall | None) -> bool:
        """Before there are rules, only the fence's own trial runs."""
        return self._rules.may_pass(call) if self._rules else call is not None

    def lead_to(
        self,
        url: str,
        message_port: int,
        *,
        other_ports: Collection[int] = (),
        kept_keys: Iterable[str] = (),
        module: Path | None = None,
    ) -> None:
        """Name the run's servers; see :func:`prepare_bot`."""
        self._bot = prepare_bot(
            self.notes,
            url=url,
            message_port=message_port,
            other_ports=other_ports,
            kept_keys=kept_keys,
            allowed=self._plan.allowed,
            directory=self.directory,
            temporary=self.temporary,
            writable=self._plan.writable,
            may_run_other_code=self._may_run_other_code,
            module=module,
        )
        self._rules = FenceRules(self._bot, lambda: {place for place, _ in self._own_sockets()})

    def start(self, variables: Mapping[str, str]) -> subprocess.Popen[bytes]:
        """Start the bot with these further variables, in a group of its own, which gets no Ctrl-C from the terminal."""
        command = [self._copy.translate(word) for word in self._plan.command]
        environment = {**self._bot.environment, **variables}
        environment["PWD"] = str(self.directory)
        search_path = environment["PYTHONPATH"].split(os.pathsep)
        environment["PYTHONPATH"] = os.pathsep.join([search_path[0], *map(self._copy.translate, search_path[1:])])

        def start() -> None:
            self._process = system.start_process(
                command, environment, stdin=subprocess.DEVNULL, output=_STDERR, directory=self.directory
            )

        try:
            self._thread.submit(start).result()
        except OSError as error:
            raise ClusterError(f"{self._plan.command[0]} cannot be started: {error.strerror}") from error
        assert self._process is not None
        return self._process

    def watch(self) -> None:
        """Name what has been blocked since the last call.  InputError if the bot has ended because it must not run."""
        for target in self._refused():
            if target not in self._told and not target.startswith((PROGRAM, SHELL_COMMAND)):
                self._told.add(target)
                self._on_progress(printable(blocked_text(target)))
        if cause := self._bot.refusal():
            raise InputError(cause)

    def connections(self, also_blocked: Iterable[str] = ()) -> Connections:
        """What the guard and the fence have seen so far."""
        assert self._rules is not None
        refused = dict.fromkeys([*self._refused(), *also_blocked])
        return Connections(
            is_fenced=self._is_fenced,
            blocked=[each for each in refused if not each.startswith((PROGRAM, SHELL_COMMAND, WRITE))],
            passed=[*self._rules.passed],
            allowed_hosts=self._plan.allowed,
            listening=sorted({place for place, is_tcp in self._own_sockets() if is_tcp and isinstance(place, int)}),
            refused_programs=[each for each in refused if each.startswith((PROGRAM, SHELL_COMMAND))],
            blocked_writes=[each.removeprefix(f"{WRITE} ") for each in refused if each.startswith(WRITE)],
        )

    def _refused(self) -> list[str]:
        assert self._rules is not None
        return [*self._bot.blocked(), *self._rules.blocked]

    def _own_sockets(self) -> Iterator[tuple[int | str, bool]]:
        """The ports and paths at which the bot's processes can be reached, and whether with TCP."""
        if self._process is None or self._process.returncode is not None:
            return
        with suppress(psutil.Error, OSError):
            bot = psutil.Process(self._process.pid)
            for process in (bot, *bot.children(recursive=True)):
                with suppress(psutil.Error, OSError):
                    for each in process.net_connections("all"):
                        is_tcp_server = each.status == psutil.CONN_LISTEN
                        if is_tcp_server or each.status == psutil.CONN_NONE:
                            # A Unix socket has a path in place of a host and a port.
                            yield getattr(each.laddr, "port", str(each.laddr)), is_tcp_server


def _temporary_directory(stack: ExitStack) -> Path:
    """Its name is short, because the path of a Unix socket has at most 104 bytes."""
    return Path(stack.enter_context(TemporaryDirectory(prefix="bot-", ignore_cleanup_errors=True))).resolve()
