"""Starts a backtest's bot behind the fence, where there is one, and tells what the bot has tried to reach."""

import subprocess
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NamedTuple

import psutil

from matchengine.bot_testing.bot_start.fence import fenced_thread
from matchengine.bot_testing.bot_start.fence_rules import FenceRules
from matchengine.bot_testing.bot_start.inside.commands import FOR_LIBRARY, PROGRAM, SHELL_COMMAND, guarded_python
from matchengine.bot_testing.bot_start.preparation import PreparedBot
from matchengine.errors import ClusterError
from matchengine.util import system

_STDERR: Final = 2


class Connections(NamedTuple):
    """Where the bot has connected, apart from the venue.  Only the fence sees compiled code, and what has passed."""

    is_fenced: bool = False
    blocked: Sequence[str] = ()
    passed: Sequence[str] = ()
    allowed_hosts: Sequence[str] = ()
    #: The TCP ports at which the bot still waits for connections.
    listening: Sequence[int] = ()
    refused_programs: Sequence[str] = ()

    @property
    def missed_programs(self) -> list[str]:
        """Those that the bot's own code has asked for.  Libraries ask about the system, and do without an answer."""
        return [each for each in self.refused_programs if not each.endswith(FOR_LIBRARY)]


class Confinement:
    """The fence lets calls pass until ``stack`` is closed.  ``own_ports`` are those of the backtest's servers."""

    def __init__(
        self,
        command: Sequence[str],
        bot: PreparedBot,
        own_ports: Collection[int],
        stack: ExitStack,
        on_warning: Callable[[str], None],
    ) -> None:
        self._command = command
        self._bot = bot
        self._rules = FenceRules(bot, own_ports)
        self._fenced: Executor | None = None
        self._process: subprocess.Popen[bytes] | None = None
        try:
            self._fenced = stack.enter_context(fenced_thread(self._rules.may_pass, guarded_python(command)))
        except OSError as error:
            self._rules.blocked.clear()  # the failed trial is not the bot's doing
            on_warning(
                f"warning: there is no fence here ({error.strerror}), "
                "so compiled code in the bot can reach the real Binance; take its real keys away"
            )

    def start(self, variables: Mapping[str, str]) -> subprocess.Popen[bytes]:
        """Start the bot with these further variables."""
        environment = {**self._bot.environment, **variables}
        start = partial(system.start_process, self._command, environment, stdin=subprocess.DEVNULL, output=_STDERR)
        try:
            self._process = self._fenced.submit(start).result() if self._fenced else start()
        except OSError as error:
            raise ClusterError(f"{self._command[0]} cannot be started: {error.strerror}") from error
        return self._process

    def connections(self, also_blocked: Iterable[str] = ()) -> Connections:
        """What the guard and the fence have seen so far."""
        refused = dict.fromkeys([*self._bot.blocked(), *self._rules.blocked, *also_blocked])
        programs = [each for each in refused if each.startswith((PROGRAM, SHELL_COMMAND))]
        return Connections(
            is_fenced=self._fenced is not None,
            blocked=[each for each in refused if each not in programs],
            passed=[*self._rules.passed],
            allowed_hosts=self._bot.settings.allowed_hosts,
            listening=self._listening_ports(),
            refused_programs=programs,
        )

    def _listening_ports(self) -> list[int]:
        if self._process is None or self._process.returncode is not None:
            return []
        ports: set[int] = set()
        with suppress(psutil.Error, OSError):
            bot = psutil.Process(self._process.pid)
            for process in (bot, *bot.children(recursive=True)):
                with suppress(psutil.Error, OSError):
                    sockets = process.net_connections("tcp")
                    ports.update(each.laddr.port for each in sockets if each.status == psutil.CONN_LISTEN)
        return sorted(ports)
