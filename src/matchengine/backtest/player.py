"""The backtest's side of :mod:`inside.link`: moves the market as far as the bot's clock has come."""

from __future__ import annotations

import select
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from typing import Final

from matchengine.backtest.children import Children
from matchengine.backtest.inside.link import CHILDREN, REQUEST, RESPONSE
from matchengine.backtest.market import Market
from matchengine.backtest.stepped_venue import SteppedVenue
from matchengine.backtest.times import as_datetime
from matchengine.embedded.advances import PROGRESS_S
from matchengine.errors import InputError
from matchengine.flows.file_dates import date_text

_SECOND_MS: Final = 1000
_MINUTE_MS: Final = 60_000
#: A long sleep passes in parts, between which progress is shown and Ctrl-C is noticed.
_MAX_ADVANCE_MS: Final = 240 * _MINUTE_MS
_MOVES_IN_CANDLE: Final = 60
_SEVERAL_PROCESSES: Final = (
    "it trades or waits in several processes, and the market's clock can follow only one. "
    "Start the program that trades directly, and let it work in one process."
)


class Player:
    """Serves the links of the bot's processes, of which one may move the market."""

    def __init__(
        self, venue: SteppedVenue, market: Market, listener: socket.socket, on_progress: Callable[[str], None]
    ) -> None:
        self._venue = venue
        self._market = market
        self._listener = listener
        self._on_progress = on_progress
        self._links: list[socket.socket] = []
        self._children = Children()
        #: The process that moves the market; 0 before its first advance.
        self._trading_process = 0
        self.now_ms = market.start_ms
        self._began_s = time.monotonic()
        self._shown_s = self._began_s

    def close(self) -> None:
        """Tell the bot that the backtest has ended."""
        self._listener.close()
        self.forget_bot()

    def forget_bot(self) -> None:
        """The bot's processes have ended, and others may take their place."""
        self._trading_process = 0
        while self._links:
            self._links.pop().close()

    def serve(self, timeout_s: float) -> None:
        """Answer one request, if one comes in time.  InputError if a second process moves the market."""
        readable, _, _ = select.select([self._listener, *self._links], [], [], timeout_s)
        if self._listener in readable:
            self._links.append(self._listener.accept()[0])
            return
        for link in readable:
            self._answer(link)

    def _answer(self, link: socket.socket) -> None:
        request = b""
        with suppress(ConnectionError):
            request = link.recv(REQUEST.size, socket.MSG_WAITALL)
        if len(request) < REQUEST.size:
            self._links.remove(link)
            link.close()
            return
        kind, process, goal_ms = REQUEST.unpack(request)
        response = self._children.look_at(process) if kind == CHILDREN else self._advance_for(process, goal_ms)
        # At the end the bot gets no response, so it stands still until the results are collected.
        if self.now_ms < self._market.end_ms:
            with suppress(ConnectionError):
                link.sendall(RESPONSE.pack(*response))

    def _advance_for(self, process: int, goal_ms: int) -> tuple[int, int]:
        if self._trading_process not in (0, process):
            raise InputError(_SEVERAL_PROCESSES)
        self._trading_process = process
        streams = self.advance_towards(goal_ms)
        return self.now_ms, min(map(self._next_event_ms, streams), default=0)

    def advance_towards(self, goal_ms: int) -> set[str]:
        """Move the market to this time, or a part of the way; returns the streams that the bot follows."""
        self.now_ms = min(goal_ms, self.now_ms + _MAX_ADVANCE_MS)
        streams = self._venue.step(as_datetime(self.now_ms))
        # The bot still waits for the response, so this line cannot land in the middle of one of the bot's.
        self._show_progress()
        return streams

    def _next_event_ms(self, stream: str) -> int:
        """Candles and an account's events come once a minute, and other streams tell each move of the price."""
        candle_ms = self._market.candle_ms
        if stream.endswith("_1s"):
            pace_ms = _SECOND_MS
        elif "kline_" in stream.lower() or stream.endswith("@userData"):
            pace_ms = min(candle_ms, _MINUTE_MS)
        else:
            pace_ms = max(candle_ms // _MOVES_IN_CANDLE, _SECOND_MS)
        return (self.now_ms // pace_ms + 1) * pace_ms

    def _show_progress(self) -> None:
        now_s = time.monotonic()
        share = (self.now_ms - self._market.start_ms) / (self._market.end_ms - self._market.start_ms)
        if share and now_s >= self._shown_s + PROGRESS_S:
            self._shown_s = now_s
            left = timedelta(seconds=round((now_s - self._began_s) * (1 - share) / share))
            estimate = f", about {left} left" if self.now_ms > self._market.start_ms + _MINUTE_MS else ""
            self._on_progress(f"at {date_text(self.now_ms)}: {share:.0%}{estimate}")
