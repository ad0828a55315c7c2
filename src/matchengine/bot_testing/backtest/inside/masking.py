"""Keeps the bot's keys and tokens out of what the backtest shows of its texts."""

from __future__ import annotations

import re
from typing import Final

#: Keys, signatures and tokens are long runs of letters and digits.  Words are shorter, and numbers have no letter.
_SECRET: Final = re.compile(r"(?<![\w-])(?=[\w-]*[0-9])(?=[\w-]*[A-Za-z])[\w-]{24,}|[A-Za-z]{32,}", re.ASCII)


def masked(text: str) -> str:
    """The text without what may be a secret."""
    return _SECRET.sub("***", text)
