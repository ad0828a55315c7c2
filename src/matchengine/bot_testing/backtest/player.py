"""The backtest's side of :mod:`inside.link`: moves the market as far as the bot's clock has come."""

import asyncio
import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from queue import Empty, SimpleQueue
from typing import Final

from matchengine.bot_testing.backtest.children import Children, is_descendant
from matchengine.bot_testing.backtest.inside.link import CHILDREN, FOLLOW, REQUEST, RESPONSE, WORKING, Advanced
from matchengine.bot_testing.backtest.market import MarketPlan
from matchengine.bot_testing.backtest.stepped_venue import SteppedVenue
from matchengine.bot_testing.backtest.stream_schedule import StreamSchedule
from matchengine.bot_testing.embedded.advances import PROGRESS_S
from matchengine.errors import InputError
from matchengine.up.flows.file_dates import date_text
from matchengine.util.times import MINUTE_MS

#: A long sleep passes in parts, between which progress is shown and Ctrl-C is noticed.
_MAX_ADVANCE_MS: Final = 240 * MINUTE_MS
#: Longer than the watchdog takes to free the threads of a launcher, one of which is blocked in a wait for the trader.
_LAUNCHER_S: Final = 3
_SEVERAL_PROCESSES: Final = (
    "it trades or waits in several processes, and the market's clock can follow only one. "
    "Start the program that trades directly, and let it work in one process."
)


class Player:
    """Serves the links of the bot's processes, of which one may move the market.

    The links are served in the venue's thread, so that a step passes no other thread.  The methods that are no
    coroutines are for the main thread.
    """

    def __init__(
        self, venue: SteppedVenue, market: MarketPlan, listener: socket.socket, on_progress: Callable[[str], None]
    ) -> None:
        self._venue = venue
        self._market = market
        self._schedule = StreamSchedule(venue.candle_flows(), market.candle_ms, is_quick=market.is_quick)
        self._on_progress = on_progress
        self._links: set[asyncio.Task[object]] = set()
        self.children = Children()
        #: The processes that wait to hear about their own children.
        self._asking: set[int] = set()
        #: The process that moves the market; 0 before its first advance.
        self._trading_process = 0
        #: Held during each step.
        self._stepping = asyncio.Lock()
        self._is_paused = False
        #: Gets an item when a link has ended, or has reached the end.  Ctrl-C could leave the lock of an Event held.
        self._news: SimpleQueue[None] = SimpleQueue()
        self._failure: Exception | None = None
        self.now_ms = market.start_ms
        self._began_s = time.monotonic()
        self._shown_s = self._began_s
        self._server = venue.run(asyncio.start_server(self._serve, sock=listener))

    def wait(self, timeout_s: float) -> None:
        """Let the bot play until there is news, or for this long.  InputError if a second process moves the market."""
        with suppress(Empty):
            self._news.get(timeout=timeout_s)
        if self._failure is not None:
            raise self._failure

    def let_launchers_finish(self, bot: int, timeout_s: float) -> None:
        """The market has ended, but a launcher trails it, and may yet start a second trader.

        Raises InputError if it does, or if its processes are still at work after ``timeout_s``.
        """
        processes = Children()
        is_at_work = self._trading_process != bot
        if is_at_work:
            time.sleep(_LAUNCHER_S)
        deadline_s = time.monotonic() + timeout_s
        while is_at_work and time.monotonic() < deadline_s:
            is_at_work = processes.look_at(os.getpid(), self._asking.copy()) == WORKING
            self.wait(0)
        if is_at_work:
            raise InputError(
                f"one of its processes is still at work {timeout_s} s after the market's end, and may yet trade. "
                "Start the program that trades directly, or raise --timeout."
            )

    def pause(self) -> None:
        """Return when the market stands.  The bot gets no more responses, so it stands too."""
        self._venue.run(self._pause())

    def catch_up_with_ended_bot(self, bots_ms: int) -> None:
        """The market trails the process that moves it, but lasts as long, even if that process was killed."""
        self.pause()
        if self._trading_process and bots_ms > self.now_ms:
            self.advance_towards(bots_ms)

    def forget_bot(self) -> None:
        """The bot's processes have ended, and others may take their place."""
        self._venue.run(self._end_links())
        self._trading_process = 0
        self._is_paused = False

    def close(self) -> None:
        """Tell the bot that the backtest has ended."""
        self._venue.run(self._close())

    def advance_towards(self, goal_ms: int) -> None:
        """Move the market to this time, or a part of the way, while no bot runs."""
        self._venue.run(self._step(goal_ms))

    # --- in the venue's thread -------------------------------------------------------------

    async def _pause(self) -> None:
        self._is_paused = True
        async with self._stepping:
            pass

    async def _end_links(self) -> None:
        await self._pause()
        for link in self._links:
            link.cancel()
        await asyncio.gather(*self._links)

    async def _close(self) -> None:
        self._server.close()
        await self._end_links()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        link = asyncio.current_task()
        assert link is not None
        self._links.add(link)
        try:
            with suppress(ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError):
                while True:
                    await self._answer(await reader.readexactly(REQUEST.size), writer)
        except Exception as error:  # noqa: BLE001 - it is raised in the main thread
            self._failure = error
        finally:
            self._links.remove(link)
            writer.close()
            self._news.put(None)

    async def _answer(self, request: bytes, writer: asyncio.StreamWriter) -> None:
        kind, process, time_ms = REQUEST.unpack(request)
        if kind == CHILDREN:
            # Even at the end: a launcher that stood still could not start the second trader for which it is refused.
            writer.write(RESPONSE.pack(*await self._children_of(process)))
            return
        if kind == FOLLOW and not self._is_worker_of_trader(process):
            writer.write(RESPONSE.pack(0, 0))
            return
        async with self._stepping:
            if self._is_paused:
                return
            if kind != FOLLOW:
                self._require_only_trader(process)
            streams = await self._step(max(time_ms, self.now_ms))
            response = Advanced(self.now_ms, self._schedule.next_event_ms(streams, self.now_ms))
        # At the end the bot gets no response, so it stands still until the results are collected.
        if self.now_ms < self._market.end_ms:
            writer.write(RESPONSE.pack(*response))
        else:
            self._news.put(None)

    async def _children_of(self, process: int) -> tuple[int, int]:
        """What its descendants do, and how far another process has moved the market."""
        # A child may begin to trade during the look, and even reach the end.  Both results must name the same trader,
        # or a launcher would learn of the end while it still waits for that child, and its timers would never ring.
        trader = self._trading_process
        self._asking.add(process)
        try:
            status = await asyncio.to_thread(self.children.look_at, process, {*self._asking}, trader)
        finally:
            self._asking.discard(process)
        return status, 0 if trader in (0, process) else self.now_ms

    def _is_worker_of_trader(self, process: int) -> bool:
        """The trader's time stands while its descendants work, so only their requests have an exact time."""
        return bool(self._trading_process) and is_descendant(process, self._trading_process)

    def _require_only_trader(self, process: int) -> None:
        if self._trading_process not in (0, process):
            raise InputError(_SEVERAL_PROCESSES)
        self._trading_process = process

    async def _step(self, goal_ms: int) -> set[str]:
        """Returns the streams that the bot follows."""
        self.now_ms = min(goal_ms, self.now_ms + _MAX_ADVANCE_MS)
        streams = await self._venue.step(self.now_ms)
        # The bot still waits for the response, so this line cannot land in the middle of one of the bot's.
        self._show_progress()
        return streams

    def _show_progress(self) -> None:
        now_s = time.monotonic()
        share = (self.now_ms - self._market.start_ms) / (self._market.end_ms - self._market.start_ms)
        if share and now_s >= self._shown_s + PROGRESS_S:
            self._shown_s = now_s
            left = timedelta(seconds=round((now_s - self._began_s) * (1 - share) / share))
            estimate = f", about {left} left" if self.now_ms > self._market.start_ms + MINUTE_MS else ""
            self._on_progress(f"at {date_text(self.now_ms)}: {share:.0%}{estimate}")
