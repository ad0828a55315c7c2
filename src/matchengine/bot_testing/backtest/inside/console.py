"""The bot's standard input, at which nobody types."""

from __future__ import annotations

import io
import os
import threading
from typing import NoReturn

from .link import Link
from .places import places_of
from .turns import ThreadTurns, never


class SilentConsole(io.FileIO):
    """A side thread waits for commands that are optional.  The main thread asks a question that needs an answer."""

    def __init__(self, link: Link, turns: ThreadTurns) -> None:
        super().__init__(os.devnull)
        self._link = link
        self._turns = turns

    def read(self, _size: int | None = -1, /) -> NoReturn:
        """Wait for ever in a side thread, and end the bot in its main thread."""
        if threading.current_thread() is not threading.main_thread():
            self._turns.wait(never)
        self._link.refuse(
            f"it reads its standard input, where nobody answers:\n{places_of([threading.get_ident()])}\n"
            "Give it the answer in an argument, a file or an environment variable."
        )
