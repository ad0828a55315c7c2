"""Watches a bot whose time stands: frees it if it can, says where it is, and at last ends it."""

from __future__ import annotations

import os
import sys
import threading
from pathlib import Path
from time import process_time
from time import sleep as real_sleep
from typing import Final

from .clock import MarketClock
from .link import Link
from .places import places_of, stack_of
from .traffic import Traffic
from .turns import ThreadTurns

_POLL_S: Final = 0.25
#: After so long, the user learns where the bot is.
_NOTICE_S: Final = 6
#: A thread is blocked if the process has used next to no CPU time for so long.
_BLOCKED_S: Final = 2
_IDLE_CPU_S: Final = 0.005
_STDERR: Final = 2


class Watchdog:
    """Imports and the venue's advances do not count as a standstill."""

    def __init__(self, clock: MarketClock, link: Link, traffic: Traffic, turns: ThreadTurns, timeout_s: int) -> None:
        self._clock = clock
        self._link = link
        self._traffic = traffic
        self._turns = turns
        self._timeout_s = timeout_s
        self._progress = (0, 0, 0, 0)
        self._stood_s = 0.0
        self._has_noticed = False
        self._turn = 0
        self._cpu_s = 0.0
        self._blocked_s = 0.0

    def run(self) -> None:
        """Watch until the backtest has ended, in a thread that takes no turns."""
        while not self._clock.has_ended:
            self._free_blocked_turn()
            self._judge_standstill()
            real_sleep(_POLL_S)

    def _free_blocked_turn(self) -> None:
        cpu_s = process_time()
        waits_for_us = self._link.is_advancing or self._traffic.is_waiting_for_venue
        is_blocked = self._turn == self._turns.count and cpu_s - self._cpu_s < _IDLE_CPU_S and not waits_for_us
        self._turn = self._turns.count
        self._cpu_s = cpu_s
        self._blocked_s = self._blocked_s + _POLL_S if is_blocked else 0
        if self._blocked_s >= _BLOCKED_S:
            self._blocked_s = 0
            # Otherwise the speed of a child would decide the order of the threads.
            if not self._link.can_child_run():
                self._turns.take_turn_away()

    def _judge_standstill(self) -> None:
        # The clock of a worker that waits for work stands, while that of the bot moves.
        progress = (self._clock.now_ms, self._clock.bots_ms(), self._link.others_ms, len(sys.modules))
        waits_for_backtest = self._link.is_advancing or self._link.has_other_reached_end()
        stands = progress == self._progress and not waits_for_backtest
        self._progress = progress
        self._stood_s = self._stood_s + _POLL_S if stands else 0
        if self._stood_s < min(_NOTICE_S, self._timeout_s) or self._only_serves_another_process():
            return
        if self._stood_s >= self._timeout_s:
            self._link.refuse(f"{self._standstill(self._timeout_s)}\n{self._remedy()}")
        if not self._has_noticed:
            self._has_noticed = True
            notice = f"matchengine: {self._standstill(_NOTICE_S)}\nIt may take {self._timeout_s} s (--timeout).\n"
            os.write(_STDERR, notice.encode(errors="replace"))

    def _only_serves_another_process(self) -> bool:
        """Whether this is a launcher or the worker of a pool.  The process that trades has a watchdog of its own."""
        files = [Path(each.filename) for each in stack_of(threading.main_thread().ident)]
        waits_for_process = any(each.name == "subprocess.py" or each.parent.name == "multiprocessing" for each in files)
        return waits_for_process and not self._link.has_advanced

    def _standstill(self, seconds: int) -> str:
        running = self._turns.running_threads()
        if running:
            return f"the market's clock has stood for {seconds} s, while the bot is here:\n{places_of(running)}"
        places = places_of([each.ident for each in threading.enumerate()])
        return f"the market's clock has stood for {seconds} s, while all of the bot's threads wait:\n{places}"

    def _remedy(self) -> str:
        if self._link.others_ms:
            return "Another process has moved the market, whose clock cannot follow several processes. Use only one."
        if self._turns.running_threads():
            return (
                "Time moves when all threads wait. Add a time.sleep to a loop that never waits, or use one in place of "
                "a wait in compiled code. If the bot computes for so long, raise --timeout."
            )
        return (
            "None of them waits for a time or for a stream with events, or else a child process is still at work. "
            "Look for an error in the bot's output above, or raise --timeout for the child. "
            "If the bot waits for webhooks, test it in real time, as a backtest sends none."
        )
