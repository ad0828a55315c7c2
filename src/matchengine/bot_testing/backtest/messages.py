"""Keeps the bot's mail and chat messages for the report."""

from collections.abc import Callable
from datetime import datetime
from typing import Final, NamedTuple

from aiohttp import web

from matchengine.bot_testing.backtest.inside.conversations import DELAY_HEADER
from matchengine.bot_testing.backtest.inside.masking import masked
from matchengine.bot_testing.bot_start.message_server import MessageServer

#: Later messages are only counted.
_MAX_KEPT: Final = 10_000
_MAX_TEXT: Final = 1000


class Message(NamedTuple):
    """What the bot has told its owner."""

    time: datetime
    service: str
    text: str


class Messages(MessageServer):
    """``now`` gives the market's time."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        super().__init__(now, self._keep)
        self.kept: list[Message] = []
        self.count = 0

    async def hold_back(self, response: web.Response, delay_s: int, /) -> None:
        """The bot's clock does that, in the market's time."""
        response.headers[DELAY_HEADER] = str(1000 * delay_s)

    def _keep(self, service: str, text: str) -> None:
        self.count += 1
        if len(self.kept) < _MAX_KEPT:
            self.kept.append(Message(self.now(), service, masked(text[: 2 * _MAX_TEXT])[:_MAX_TEXT]))
