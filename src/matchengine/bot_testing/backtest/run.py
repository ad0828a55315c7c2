"""A whole backtest: the venue, the bot's process, and how the run ends.

Rules of this file.  The results are collected before the bot learns of the end, so its cleanup is no part of them.  A
bot that cannot be followed, or that could not reach Binance, has no results.
"""

import json
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from matchengine.bot_testing.backtest import advice, inside
from matchengine.bot_testing.backtest.demands import Demands
from matchengine.bot_testing.backtest.doubts import Circumstances, Doubt, doubts_about_files, find_doubts
from matchengine.bot_testing.backtest.inputs import inputs_of
from matchengine.bot_testing.backtest.inside.file_uses import BotFiles, read_uses
from matchengine.bot_testing.backtest.inside.link import LINK_VARIABLE, ClockSettings, Death
from matchengine.bot_testing.backtest.market import MarketPlan
from matchengine.bot_testing.backtest.messages import Messages
from matchengine.bot_testing.backtest.player import Player
from matchengine.bot_testing.backtest.report import Report
from matchengine.bot_testing.backtest.results import Conduct, collect
from matchengine.bot_testing.backtest.stepped_venue import SteppedVenue
from matchengine.bot_testing.bot_start.confinement import BotPlan, Confinement
from matchengine.bot_testing.bot_start.preparation import REFUSAL_FILE
from matchengine.bot_testing.bot_start.refusals import names_binance
from matchengine.errors import InputError
from matchengine.up.flows.walks import LEGS
from matchengine.util import interruptible, system
from matchengine.util.times import from_ms

_POLL_S: Final = 0.1
#: The real time that the bot has to end after its Ctrl-C.
_GRACE_S: Final = 3.0
#: The real time between two looks at why the bot has not traded yet.
_ADVICE_S: Final = 5.0
_MIN_START_DELAY_MS: Final = 5000
_MAIN_THREAD: Final = "MainThread"
_WHAT_IS_REDIRECTED: Final = (
    "Compiled code, gevent and eventlet are not redirected, nor is a proxy in an unusual library; "
    "see docs/guides/real-history.md."
)
_FOR_CRON: Final = "it has ended before the market; if cron or a scheduler starts it, give its period, as in --every 1d"


class BacktestSettings(NamedTuple):
    """The options of ``matchengine backtest`` that concern the bot.  ``every_ms`` is 0 if it starts only once."""

    bot: BotPlan
    account: str
    seed: int
    timeout_s: int
    every_ms: int = 0


class Ending(NamedTuple):
    """Why a backtest has ended."""

    text: str
    has_crashed: bool = False
    is_interrupted: bool = False


_REACHED_END: Final = Ending("the backtest has reached its end")
_BOT_HAS_ENDED: Final = Ending("the bot has ended by itself")
_INTERRUPTED: Final = Ending("the backtest was interrupted", is_interrupted=True)


def run_backtest(
    market: MarketPlan, settings: BacktestSettings, on_progress: Callable[[str], None]
) -> tuple[Report, Ending]:
    """Run a command that has passed ``require_guard``; InputError says why its bot cannot be followed."""
    began = from_ms(market.start_ms)
    with ExitStack() as stack:
        confinement = Confinement(settings.bot, stack, on_progress)
        venue = SteppedVenue.of(market.file, market.start_ms)
        venue.on_progress = on_progress
        stack.enter_context(venue)
        venue.accept_any_key(settings.account)
        run = _Run(venue, market, settings, confinement, stack, on_progress)
        stack.enter_context(_on_first_signal(run.interrupt))
        ending = run.play()
        on_progress(f"{ending.text}; the market's time is {venue.now():%Y-%m-%d %H:%M:%S} UTC")
        conduct = run.conduct()
        results = collect(
            venue,
            settings.account,
            began=began,
            ending=ending.text,
            conduct=conduct,
            played=venue.played_candles(),
        )
        doubts = find_doubts(results, run.circumstances(ending))
        remarks = advice.silent_streams(results.refusals) if results.fills else run.advise(conduct, doubts, ending)
        if ending is _BOT_HAS_ENDED and not conduct.deaths:
            remarks.append(_FOR_CRON)
        inputs = inputs_of(results, market, settings.bot.command, settings.seed, settings.every_ms)
        files = run.stop()
        doubts += doubts_about_files(files)
        return Report(replace(results, advice=remarks, files=files), doubts, inputs), ending


class _Run:
    """Starts the bot at an open venue.  ``stack`` tells the bot of the end, and then stops it."""

    def __init__(
        self,
        venue: SteppedVenue,
        market: MarketPlan,
        settings: BacktestSettings,
        confinement: Confinement,
        stack: ExitStack,
        on_progress: Callable[[str], None],
    ) -> None:
        self._venue = venue
        self._market = market
        self._settings = settings
        self._on_progress = on_progress
        self._confinement = confinement
        directory = confinement.notes
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self._player = Player(venue, market, listener, on_progress)
        self._messages = Messages(lambda: from_ms(self._player.now_ms))
        self._demands = Demands(market, lambda: self._player.now_ms)
        venue.tell_requests(self._demands.note_request)
        self._unused = venue.rest_unused_markets()
        message_port = stack.enter_context(venue.serving(self._messages))
        self._deaths_file = directory / "deaths.txt"
        self._deaths_file.touch()
        self._uses_file = directory / "uses.txt"
        self._uses_file.touch()
        self._clock_settings = ClockSettings(
            link_port=listener.getsockname()[1],
            venue_port=urlsplit(venue.url).port or 0,
            message_port=message_port,
            start_ms=market.start_ms,
            end_ms=market.end_ms,
            seed=settings.seed,
            timeout_s=settings.timeout_s,
            refusal_file=str(directory / REFUSAL_FILE),
            deaths_file=str(self._deaths_file),
            starts_file=str(directory / "starts"),
            time_file=str(directory / "time"),
            uses_file=str(self._uses_file),
        )
        link_port = self._clock_settings.link_port
        confinement.lead_to(venue.url, message_port, other_ports=[link_port], module=Path(inside.__file__))
        self._running = stack.enter_context(ExitStack())
        stack.callback(self._player.close)
        self._is_interrupted = False
        self._has_advised = False
        self._advice_due_s = time.monotonic() + _ADVICE_S

    def interrupt(self) -> None:
        self._is_interrupted = True

    def stop(self) -> BotFiles:
        """End the bot, and return its files.  Many bots save their state only as they end."""
        self._player.close()
        self._running.close()
        return read_uses(self._uses_file, self._confinement.directory, self._confinement.temporary)

    # --- playing ---------------------------------------------------------------------------

    def play(self) -> Ending:
        ending = self._run_bot()
        while ending is _BOT_HAS_ENDED and self._settings.every_ms:
            self._running.close()
            self._player.forget_bot()
            ending = self._wait_for_next_start() or self._run_bot()
        self._venue.run(self._unused.wake_all())
        has_reached_binance = bool(self._venue.requests() or self._venue.asked_streams())
        if self._obstacles() and not has_reached_binance and not ending.has_crashed:
            cause = f"it has never reached Binance. {_WHAT_IS_REDIRECTED}"
            raise InputError(f"the bot cannot run: {cause}{self._other_causes()}")
        if any(each.thread == _MAIN_THREAD for each in self._deaths()) and not ending.has_crashed:
            return ending._replace(text=f"{ending.text}, but the bot's main thread has crashed", has_crashed=True)
        return ending

    def _wait_for_next_start(self) -> Ending | None:
        """A start that falls into an earlier run is left out."""
        player = self._player
        every_ms = self._settings.every_ms
        next_ms = player.now_ms + every_ms - (player.now_ms - self._market.start_ms) % every_ms
        goal_ms = min(next_ms, self._market.end_ms)
        while player.now_ms < goal_ms:
            if self._is_interrupted:
                return _INTERRUPTED
            player.advance_towards(goal_ms)
        return _REACHED_END if goal_ms == self._market.end_ms else None

    def _run_bot(self) -> Ending:
        start_ms = self._player.now_ms
        # Otherwise each start would draw the same numbers, and so the same client ids.
        seed = self._settings.seed + (start_ms - self._market.start_ms) * 2**31
        clock = self._clock_settings._replace(start_ms=start_ms + self._start_delay_ms(), seed=seed)
        clock.note_start()
        # The order of a set of symbols is the order of the bot's requests.
        variables = {"PYTHONHASHSEED": "0", "PYTHONUNBUFFERED": "1", LINK_VARIABLE: json.dumps(clock)}
        bot = self._running.enter_context(_stopped_at_exit(self._confinement.start(variables)))
        try:
            ending = self._follow(bot)
            self._player.pause()
            self._require_binance()
        except InputError as error:
            system.kill_group(bot)
            raise InputError(f"the bot cannot run: {error}{self._other_causes()}") from None
        return ending

    def _start_delay_ms(self) -> int:
        """Only cron starts a bot on the dot.  From there, a bot that sleeps whole candles would find each one empty."""
        if self._settings.every_ms:
            return 0
        market = self._market
        first_move_ms = market.candle_ms // LEGS
        return min(max(first_move_ms, _MIN_START_DELAY_MS), (market.end_ms - market.start_ms) // 2)

    def _follow(self, bot: subprocess.Popen[bytes]) -> Ending:
        while self._player.now_ms < self._market.end_ms:
            exit_code = bot.poll()
            self._confinement.watch()
            if exit_code is not None:
                self._player.catch_up_with_ended_bot(self._clock_settings.bots_ms())
            if exit_code:
                return Ending(f"the bot has crashed with exit code {exit_code}", has_crashed=True)
            if exit_code == 0:
                return _BOT_HAS_ENDED
            if self._is_interrupted:
                return _INTERRUPTED
            if time.monotonic() >= self._advice_due_s:
                self._require_binance()
                self._advise_early()
            self._player.wait(_POLL_S)
        self._player.let_launchers_finish(bot.pid, self._settings.timeout_s)
        self._confinement.watch()
        return _REACHED_END

    # --- what has gone wrong ---------------------------------------------------------------

    def _require_binance(self) -> None:
        for target in self._confinement.connections().blocked:
            if names_binance(target):
                raise InputError(f"it has tried to reach {target}, and was stopped. {_WHAT_IS_REDIRECTED}")

    def _obstacles(self) -> list[str]:
        connections = self._confinement.connections()
        lines = [f"A connection to {each} was blocked." for each in connections.blocked]
        lines += [f"A write to {each} was blocked." for each in connections.blocked_writes]
        return lines + [f"It could not start {each}." for each in connections.missed_programs]

    def _other_causes(self) -> str:
        """Further lines for a bot that cannot run."""
        lines = self._obstacles()
        lines += [f"The thread {each.thread} has died of {each.error} at {each.place}." for each in self._deaths()]
        lines += [f"Also, {each}." for each in self._causes()]
        return "".join(f"\n{line}" for line in lines)

    def _deaths(self) -> list[Death]:
        return [Death(*json.loads(line)) for line in self._deaths_file.read_text(encoding="utf-8").splitlines()]

    def _causes(self) -> list[str]:
        venue = self._venue
        return advice.causes(self._market, venue.requests(), venue.asked_streams(), venue.refusals(), self._demands)

    def _advise_early(self) -> None:
        """A month may take an hour, and its user should not learn only then that the bot could not trade."""
        self._advice_due_s = time.monotonic() + _ADVICE_S
        if self._has_advised or self._venue.has_taken_order():
            return
        for cause in self._causes():
            self._has_advised = True
            self._on_progress(f"the bot has not traded so far: {cause}")

    def circumstances(self, ending: Ending) -> Circumstances:
        """What the doubts need beyond the results."""
        self._demands.note_streams(self._venue.asked_streams())
        has_ended_early = self._player.now_ms < self._market.end_ms and not ending.is_interrupted
        has_unwatched = self._player.children.has_unwatched
        return Circumstances(
            self._market, self._demands, has_ended_early, self._venue.troubles, has_unwatched, ending.has_crashed
        )

    def conduct(self) -> Conduct:
        """What the journal does not tell about the bot."""
        return Conduct(
            connections=self._confinement.connections(self._messages.refused),
            deaths=self._deaths(),
            messages=[*self._messages.kept],
            message_count=self._messages.count,
        )

    def advise(self, conduct: Conduct, doubts: Sequence[Doubt], ending: Ending) -> list[str]:
        """The advice for a bot without fills."""
        evidence = advice.Evidence(
            conduct=conduct,
            requests=self._venue.requests(),
            streams=self._venue.asked_streams(),
            causes=self._causes(),
            doubt_kinds={each.kind for each in doubts},
            has_orders=self._venue.has_taken_order(),
            has_crashed=ending.has_crashed,
        )
        return advice.without_fills(self._market, evidence)


@contextmanager
def _on_first_signal(on_signal: Callable[[], None]) -> Iterator[None]:
    """The first Ctrl-C or SIGTERM calls a function, and the next one raises KeyboardInterrupt."""

    def handle(number: int, _frame: object) -> None:
        signal.signal(number, signal.default_int_handler)
        on_signal()

    with ExitStack() as stack:
        for each in (signal.SIGINT, *system.TERMINATE_SIGNALS):
            stack.callback(signal.signal, each, signal.signal(each, handle))
        yield


@contextmanager
def _stopped_at_exit(bot: subprocess.Popen[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    try:
        yield bot
        deadline_s = time.monotonic() + _GRACE_S
        while bot.poll() is None and time.monotonic() < deadline_s:
            time.sleep(_POLL_S)
    finally:
        system.kill_group(bot)
        interruptible.reap(bot)
