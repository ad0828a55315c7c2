"""Passes the guard on to the bot's child processes.

Rules of this file.  A Python child gets the variables that load the guard, whatever the bot has done to its own
environment or has chosen for the child's.  A Python child that would ignore them does not start.  A refused
program fails like a missing one, because bots and libraries are prepared for that.
"""

from __future__ import annotations

import errno
import os
import re
import sys
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import import_module
from typing import Any, Final, NoReturn

from .commands import (
    FOR_LIBRARY,
    PROGRAM,
    SHELL_COMMAND,
    guarded_python,
    is_python_command,
    program_name,
    split_command,
)
from .hooks import Original, after_import, on_audit_events, wrap
from .settings import CHILD_VARIABLE, SETTINGS_VARIABLE, BotSettings, with_startup_directory

#: The standard library asks these programs about the system, and bots set up their terminal with them.
_OFFLINE_PROGRAMS: Final = frozenset({"uname", "ldconfig", "file", "ver", "clear", "cls", "color", ""})
#: Libraries ask git for their own version when they are imported.
_OFFLINE_GIT_COMMANDS: Final = frozenset({"branch", "describe", "log", "rev-list", "rev-parse", "show"})
#: Takes the place of a refused shell command.  A shell ends with this status if it does not find a program.
_NOT_FOUND: Final = "exit 127"
#: The files that only pass on the wish to start a program.
_STARTERS: Final = re.compile(
    r"<frozen os>|[/\\](os\.py$|subprocess\.py$|asyncio[/\\]|(bot_start|backtest)[/\\]inside)"
)
#: The position of the environment among the arguments of each function.
_ENVIRONMENT_IN_OS: Final = {"execve": 2, "posix_spawn": 2, "posix_spawnp": 2, "spawnve": 3}
_ENVIRONMENT_IN_POPEN: Final = 11
_ENVIRONMENT_IN_FORK_EXEC: Final = 5
_ENVIRONMENT_IN_CREATE_PROCESS: Final = 6


class ChildGuard:
    """A program that is not Python is refused too, unless the settings let the bot run other code."""

    def __init__(self, settings: BotSettings, on_refused: Callable[[str], None]) -> None:
        self._may_run_other_code = settings.may_run_other_code
        self._on_refused = on_refused
        self._kept: dict[str, str] = {}

    def install(self) -> None:
        """Guard all later children.  They get the variables whose names begin with SETTINGS_VARIABLE, as set now."""
        os.environ[CHILD_VARIABLE] = "1"
        self._kept = {name: value for name, value in os.environ.items() if name.startswith(SETTINGS_VARIABLE)}
        # `os.environ` keeps showing what the bot has set.  Children inherit what these functions have set.
        wrap(os, "putenv", self._put_variable)
        wrap(os, "unsetenv", self._unset_variable)
        wrap(os, "_clearenv", self._clear_variables)  # `os.environ.clear()` calls it from Python 3.15 on
        for name, position in _ENVIRONMENT_IN_OS.items():
            self._complete_environment(os, name, position)
        wrap(os, "system", lambda system, command: system(self._line_to_run(command)))
        after_import("subprocess", self._guard_popen)
        # multiprocessing and joblib start their workers with these two modules, and not with `subprocess`.
        with suppress(ImportError):
            wrap(import_module("_posixsubprocess"), "fork_exec", self._fork_exec)
        with suppress(ImportError):
            self._guard_create_process(import_module("_winapi"))
        on_audit_events(
            {
                "subprocess.Popen": self._check_child,
                "os.exec": self._check_child,
                "os.posix_spawn": self._check_child,
                "os.spawn": lambda _, *child: self._check_child(*child),
                "os.system": self._check_shell,
                "os.startfile": lambda path, _: self._check_shell(path),
            }
        )

    # --- the environment -------------------------------------------------------------------

    def _completed(self, environment: Mapping[Any, Any]) -> dict[str, str]:
        variables = {os.fsdecode(name): os.fsdecode(value) for name, value in environment.items()}
        return {**variables, **self._kept, "PYTHONPATH": with_startup_directory(variables.get("PYTHONPATH", ""))}

    def _put_variable(self, put: Original, name: Any, value: Any) -> None:
        put(name, self._completed({name: value})[os.fsdecode(name)])

    def _unset_variable(self, unset: Original, name: Any) -> None:
        if os.fsdecode(name) in self._completed({}):
            os.putenv(name, "")
        else:
            unset(name)

    def _clear_variables(self, clear: Original) -> None:
        clear()
        for name, value in self._completed({}).items():
            os.putenv(name, value)

    def _complete_environment(self, owner: Any, name: str, position: int) -> None:
        def start(original: Original, /, *given: Any, **options: Any) -> Any:
            arguments = list(given)
            if len(arguments) > position and arguments[position] is not None:
                arguments[position] = self._completed(arguments[position])
            if options.get("env") is not None:
                options["env"] = self._completed(options["env"])
            return original(*arguments, **options)

        wrap(owner, name, start)

    def _guard_popen(self, subprocess: Any) -> None:
        def start(original: Original, /, process: Any, args: Any, *given: Any, **options: Any) -> None:
            if options.get("shell"):
                line = args if isinstance(args, (str, bytes, os.PathLike)) else " ".join(map(os.fsdecode, args))
                if self._line_to_run(line) is _NOT_FOUND:
                    args = _NOT_FOUND
                    options.pop("executable", None)
            original(process, args, *given, **options)

        wrap(subprocess.Popen, "__init__", start)
        self._complete_environment(subprocess.Popen, "__init__", _ENVIRONMENT_IN_POPEN)

    def _fork_exec(self, fork_exec: Original, *given: Any) -> Any:
        words, candidates, *_ = arguments = list(given)
        self._check_child(next(filter(os.path.exists, candidates), None), words)
        lines = arguments[_ENVIRONMENT_IN_FORK_EXEC]
        if lines is not None:
            variables = self._completed(dict(line.split(b"=", 1) for line in lines))
            arguments[_ENVIRONMENT_IN_FORK_EXEC] = [os.fsencode(f"{name}={value}") for name, value in variables.items()]
        return fork_exec(*arguments)

    def _guard_create_process(self, winapi: Any) -> None:
        def create(original: Original, program: Any, line: Any, *arguments: Any) -> Any:
            self._check_child(program, line or "")
            return original(program, line, *arguments)

        wrap(winapi, "CreateProcess", create)
        self._complete_environment(winapi, "CreateProcess", _ENVIRONMENT_IN_CREATE_PROCESS)

    # --- the command -----------------------------------------------------------------------

    def _check_child(self, program: Any, arguments: Any, *_: object) -> None:
        # Windows has a command line instead of a list.
        words = split_command(arguments) if isinstance(arguments, str) else [os.fsdecode(each) for each in arguments]
        command = [os.fsdecode(program or words[0]), *words[1:]]
        name = program_name(command[0])
        first = command[1] if command[1:] else ""
        is_offline = name in _OFFLINE_PROGRAMS or (name in ("git", "git.cmd") and first in _OFFLINE_GIT_COMMANDS)
        if is_offline:
            return
        if (name, first) in (("sh", "-c"), ("cmd", "/c")):
            self._check_shell(" ".join(command[2:]))
        elif not is_python_command(command):
            self._judge_other_program(f"{PROGRAM} {name}")
        elif not _loads_guard(command):
            self._refuse(f"{PROGRAM} {name}")

    def _line_to_run(self, line: Any) -> Any:
        """A shell raises no exception for a missing program, so a refused command becomes one that only fails."""
        try:
            self._check_shell(line)
        except FileNotFoundError as error:
            sys.stderr.write(f"{error.strerror}\n")
            return _NOT_FOUND
        return line

    def _check_shell(self, line: str | bytes) -> None:
        command = os.fsdecode(line).strip()
        if command not in _OFFLINE_PROGRAMS and command != _NOT_FOUND:
            # The rest of the line may hold a secret.
            self._judge_other_program(f"{SHELL_COMMAND} {command.split()[0].partition('=')[0]}")

    def _judge_other_program(self, description: str) -> None:
        if not self._may_run_other_code:
            self._refuse(description)

    def _refuse(self, description: str) -> NoReturn:
        files = (each.filename for each in reversed(traceback.extract_stack()))
        caller = next((file for file in files if not _STARTERS.search(file)), "")
        is_library = "-packages" in caller or caller.startswith(os.path.dirname(os.__file__))
        self._on_refused(description + FOR_LIBRARY if is_library else description)
        raise FileNotFoundError(errno.ENOENT, f"matchengine blocked {description}, which could reach the real Binance")


def _loads_guard(command: list[str]) -> bool:
    try:
        guarded_python(command)
    except ValueError:
        return False
    return True
