"""What a bot's process is told, as JSON in an environment variable."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

SETTINGS_VARIABLE: Final = "MATCHENGINE_BOT"
#: Is set in the descendants of a process that has the guard.
CHILD_VARIABLE: Final = "MATCHENGINE_BOT_CHILD"
#: How the list of what is blocked begins the path of a write.
WRITE: Final = "a write to"
UNCONFINED_REMEDY: Final = (
    "So it could trade at the real Binance, and change real files. "
    "Take its real keys away, and then give a drill --unconfined."
)
_STARTUP_DIRECTORY: Final = str(Path(__file__).with_name("startup"))


class BotSettings(NamedTuple):
    """The arguments of ``prepare_bot``, and the files in which the bot's processes list what they have met."""

    venue_host: str
    venue_port: int
    message_port: int = 0
    own_ports: Sequence[int] = ()
    kept_keys: Sequence[str] = ()
    allowed: Sequence[str] = ()
    own_directories: Sequence[str] = ()
    temporary: str | None = None
    #: The bot's own directories too.
    writable: Sequence[str] = ()
    may_run_other_code: bool = False
    module: str = ""
    blocked_file: str = os.devnull
    #: Each line has an address and its allowed host.
    addresses_file: str = os.devnull
    #: Each line has a port or a Unix socket that the bot has bound.
    bound_file: str = os.devnull
    #: Why the bot must not run.
    refusal_file: str = os.devnull


def with_startup_directory(python_path: str) -> str:
    """This value of PYTHONPATH, changed so that Python loads the guard."""
    entries = python_path.split(os.pathsep) if python_path else []
    return os.pathsep.join([_STARTUP_DIRECTORY, *(each for each in entries if each != _STARTUP_DIRECTORY)])
