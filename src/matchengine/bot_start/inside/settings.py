"""What a bot's process is told, as JSON in an environment variable."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

SETTINGS_VARIABLE: Final = "MATCHENGINE_BOT"
STARTUP_DIRECTORY: Final = str(Path(__file__).with_name("startup"))


class BotSettings(NamedTuple):
    """The arguments of ``prepare_bot``, and the file in which the guard lists what it has blocked."""

    venue_host: str
    venue_port: int
    message_port: int
    kept_keys: list[str]
    only_binance: bool
    module: str
    blocked_file: str
