"""What a bot's process is told, as JSON in an environment variable."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

SETTINGS_VARIABLE: Final = "MATCHENGINE_BOT"
#: Is set in the descendants of a process that has the guard.
CHILD_VARIABLE: Final = "MATCHENGINE_BOT_CHILD"
_STARTUP_DIRECTORY: Final = str(Path(__file__).with_name("startup"))


class BotSettings(NamedTuple):
    """The arguments of ``prepare_bot``, and the files in which the bot's processes list what they have met."""

    venue_host: str
    venue_port: int
    message_port: int = 0
    kept_keys: Sequence[str] = ()
    allowed_hosts: Sequence[str] = ()
    only_binance: bool = False
    module: str = ""
    blocked_file: str = os.devnull
    #: Each line has an address and its allowed host.
    addresses_file: str = os.devnull


def with_startup_directory(python_path: str) -> str:
    """This value of PYTHONPATH, changed so that Python loads the guard."""
    entries = python_path.split(os.pathsep) if python_path else []
    return os.pathsep.join([_STARTUP_DIRECTORY, *(each for each in entries if each != _STARTUP_DIRECTORY)])
