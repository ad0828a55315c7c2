"""Tells whether a command starts a Python that loads the guard."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Sequence
from pathlib import Path, PureWindowsPath
from typing import Final

#: How the list of what is blocked names a program, and what follows the name unless the bot's own code has asked.
PROGRAM: Final = "the unguarded program"
SHELL_COMMAND: Final = "the shell command"
FOR_LIBRARY: Final = " (for a library)"
_PYTHON: Final = re.compile(r"(python|pypy|py)[0-9.]*[dtw]?")
#: How installers name a script's interpreter: through sh if its path is long, in the first line, and inside an .exe.
_INTERPRETER_LINES: Final = (
    re.compile(rb"\A#!/bin/sh\n'''exec' (.+) \"\$0\""),
    re.compile(rb"\A#! *(?:\S*/env +(?:-S +)?)?(.+)"),
    re.compile(rb"\AMZ(?s:.*)#!(.+\.exe.*)[\r\n]+PK"),
)
_MAX_LAUNCHER_BYTES: Final = 256 * 1024
_SHORT_OPTIONS: Final = re.compile(r"-(?P<flags>[^cmWX]*)(?P<option>[cmWX]?)(?P<value>.*)", re.DOTALL)


def program_name(path: str) -> str:
    """A program's name without its directory and ``.exe``, on any system."""
    return PureWindowsPath(path).name.lower().removesuffix(".exe")


def split_command(line: str) -> list[str]:
    """The words of a command line, whose backslashes may be part of a path."""
    return [word.strip("\"'") for word in shlex.split(line, posix=False)]


def guarded_python(command: Sequence[str]) -> str:
    """The Python that runs a command.  Raises ValueError if there is none, or if an option keeps the guard out."""
    words = _python_words(command)
    if not words:
        raise ValueError(
            f"{command[0]} is not Python or a Python script, so it cannot be guarded; "
            "for a Python bot, name its Python, as in `.venv/bin/python bot.py`"
        )
    for flag in _flags(words[1:]):
        if flag in "IES":
            raise ValueError(f"Python's option -{flag} keeps the guard from loading; start the bot's Python without it")
    return words[0]


def is_python_command(command: Sequence[str]) -> bool:
    """Whether a command starts Python, or a script that names Python as its interpreter."""
    return bool(_python_words(command))


def _python_words(command: Sequence[str]) -> Sequence[str]:
    words = command if _is_python(command[0]) else _interpreter_of(command[0])
    return words if words and _is_python(words[0]) else []


def _is_python(program: str) -> bool:
    return _PYTHON.fullmatch(program_name(program)) is not None


def _interpreter_of(script: str) -> list[str]:
    try:
        with Path(shutil.which(script) or script).open("rb") as file:
            head = file.read(_MAX_LAUNCHER_BYTES)
    except OSError:
        return []
    for pattern in _INTERPRETER_LINES:
        if line := pattern.match(head):
            return split_command(line[1].decode(errors="replace"))
    return []


def _flags(arguments: Sequence[str]) -> str:
    """The letters of the flags that are for Python itself, and not for its program."""
    flags = ""
    words = iter(arguments)
    for word in words:
        if word == "--check-hash-based-pycs":
            next(words, None)
            continue
        options = _SHORT_OPTIONS.fullmatch(word)
        if options is None:
            break
        flags += options["flags"]
        if options["option"] in ("c", "m"):
            break
        if options["option"] and not options["value"]:
            next(words, None)
    return flags
