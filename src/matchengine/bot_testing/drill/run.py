"""A whole drill: a market in a temporary directory, the proxy, the bot, the faults, and the report."""

import asyncio
import signal
import time
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, ExitStack
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from matchengine.bot_testing.bot_start.confinement import BotPlan, Confinement
from matchengine.bot_testing.bot_start.message_server import MessageServer
from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.bot_testing.drill.injector import DrillInjector
from matchengine.bot_testing.drill.judge import judge_bot
from matchengine.bot_testing.drill.market import fill_at_cluster, read_journal, strike_market
from matchengine.bot_testing.drill.record import BotEnding, DrillJournal, DrillRecord
from matchengine.bot_testing.drill.report import DrillReport, FaultOutcome
from matchengine.bot_testing.drill.schedule import plan_faults
from matchengine.bot_testing.embedded.faults.foreign_keys import ForeignKeys
from matchengine.bot_testing.embedded.faults.interference import Interference
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.bot_testing.embedded.faults.proxy import proxying
from matchengine.bot_testing.embedded.faults.traffic import UNDER_WAY_S
from matchengine.cluster.directories import work_directory
from matchengine.errors import InputError
from matchengine.gateways.web.serving import listen
from matchengine.up.running import open_venue
from matchengine.up.venue_file.model import VenueFile
from matchengine.util import interruptible, system
from matchengine.util.scratch import scratch_path
from matchengine.util.work_in_flight import wait_until_done
from matchengine.venue.client.exchange import ExchangeReader

_POLL_S: Final = 0.1


class DrillSettings(msgspec.Struct, frozen=True):
    """The options of ``matchengine drill``.  Without a ``bot``, the user starts the bot."""

    seed: int
    kinds: set[DrillFaultKind]
    bot: BotPlan | None
    account: str
    listen: str
    intent: BotIntent
    timeout_s: float
    recovery_s: float
    grace_s: float
    work_dir: Path | None


async def run_drill(file: VenueFile, settings: DrillSettings, on_progress: Callable[[str], None]) -> DrillReport:
    """The first Ctrl-C or SIGTERM after the market has opened ends the drill early, and the second abandons it."""
    with ExitStack() as stack:
        confinement = Confinement(settings.bot, stack, on_progress) if settings.bot else None
        report = await _drill(file, settings, confinement, on_progress)
    return replace(report, bot_directory=str(confinement.directory)) if confinement else report


async def _drill(
    file: VenueFile, settings: DrillSettings, confinement: Confinement | None, on_progress: Callable[[str], None]
) -> DrillReport:
    faults = [FaultOutcome(fault) for fault in plan_faults(settings.seed, settings.kinds)]
    with listen(settings.listen) as listening, work_directory(settings.work_dir) as directory:
        market = scratch_path(directory / "market")
        up = replace(file.up, directory=market, port=0, web="127.0.0.1:0", fix="", https=None, insecure=False)
        file = replace(file, up=up, unchosen_ports=frozenset())
        async with open_venue(file, lambda event: on_progress(event.text)) as venue:
            key, interrupted = venue.keys[settings.account], _interruption()
            variables = {
                "MATCHENGINE_URL": f"http://{settings.listen}",
                "MATCHENGINE_WS_URL": f"ws://{settings.listen}",
                "MATCHENGINE_API_KEY": key.key,
                "MATCHENGINE_SECRET": key.secret,
            }

            async def journal() -> DrillJournal:
                async with ExchangeReader(venue.cluster.addresses, account=key.account) as reader:
                    return await read_journal(reader, as_binance=file.up.as_binance)

            # Lost answers are held back, so that a retry can be told from an equal order that was under way.
            interference = Interference(UNDER_WAY_S, fill_target=partial(fill_at_cluster, venue))
            strike = partial(strike_market, venue)
            injecting = DrillInjector(
                strike, journal, interference, settings.intent, settings.timeout_s, settings.recovery_s, on_progress
            ).inject
            foreign_keys = ForeignKeys()
            foreign_keys.accept_for(key, file.up.keys)
            async with (
                proxying(listening, venue.web, interference, foreign_keys=foreign_keys),
                AsyncExitStack() as stack,
            ):

                async def drill(*endings: Coroutine[Any, Any, object]) -> None:
                    await _first(injecting(faults), venue.wait(), interrupted.wait(), *endings)

                if confinement:
                    message_port = await _message_server(on_progress).start(stack)
                    # A bot may use a second account, or sign with a private key that the venue does not have.
                    kept_keys = [each.key for each in venue.keys.values() if each != key or not each.secret]
                    confinement.lead_to(variables["MATCHENGINE_URL"], message_port, kept_keys=kept_keys)
                    ending = await _with_bot(confinement, variables, settings.grace_s, drill, on_progress)
                else:
                    exports = [system.export_line(name, value) for name, value in variables.items()]
                    on_progress(
                        "\n  ".join(
                            [
                                "a bot that you start is neither redirected nor confined; give it only this key:",
                                *exports,
                            ]
                        )
                    )
                    await drill()
                    ending = BotEnding(time.time())
                    interrupted.clear()
                    await _first(_absence(interference, settings.grace_s, on_progress), interrupted.wait())
            record = DrillRecord(interference.traffic, faults, await journal(), ending, settings.recovery_s)
    return judge_bot(settings.seed, record, settings.intent)


def _message_server(on_progress: Callable[[str], None]) -> MessageServer:
    services: set[str] = set()

    def tell_once(service: str, _text: str) -> None:
        if service not in services:
            services.add(service)
            on_progress(f"the bot's messages for {service} are not sent")

    return MessageServer(partial(datetime.now, UTC), tell_once)


def _interruption() -> asyncio.Event:
    """Is set by the first Ctrl-C or SIGTERM.  Another one cancels the present task."""
    interrupted, task = asyncio.Event(), asyncio.current_task()
    assert task is not None
    stop_signals = (signal.SIGINT, *system.TERMINATE_SIGNALS)
    system.on_signals(stop_signals, lambda: task.cancel() if interrupted.is_set() else interrupted.set())
    return interrupted


async def _first(*jobs: Coroutine[Any, Any, object]) -> None:
    """Run jobs until one of them ends, and raise its error."""
    tasks = [asyncio.create_task(job) for job in jobs]
    try:
        done, _ = await wait_until_done(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()


async def _with_bot(
    confinement: Confinement,
    variables: Mapping[str, str],
    grace_s: float,
    drill: Callable[..., Coroutine[Any, Any, None]],
    on_progress: Callable[[str], None],
) -> BotEnding:
    """Run the bot during the drill."""
    bot = confinement.start(variables)

    async def ended() -> None:
        while bot.poll() is None:
            confinement.watch()
            await asyncio.sleep(_POLL_S)
        confinement.watch()

    try:
        await drill(ended())
        stopped_s = time.time()
        if bot.poll() is not None:
            on_progress(f"the bot has ended by itself, with exit code {bot.returncode}")
            return BotEnding(stopped_s, was_asked=False, exit_code=bot.returncode)
        on_progress(f"stopping the bot with SIGINT; it has {grace_s:g} s to clean up")
        system.interrupt_group(bot)
        try:
            await asyncio.wait_for(ended(), grace_s)
        except TimeoutError:
            on_progress("the bot has not ended in that time (--grace), and is killed")
        return BotEnding(stopped_s, exit_code=bot.returncode)
    except InputError as error:
        raise InputError(f"the bot cannot run: {error}") from None
    finally:
        system.kill_group(bot)
        interruptible.reap(bot)


async def _absence(interference: Interference, duration_s: float, on_progress: Callable[[str], None]) -> None:
    """Wait until a bot that has come has had no connection, and has made no request, for that time."""
    requests = interference.traffic.requests
    if requests:
        on_progress(f"stop the bot; the report comes {duration_s:g} s after it disconnects, or at Ctrl-C")
    seen_s = time.time()
    while requests and time.time() < max(seen_s, requests[-1].arrived_s) + duration_s:
        await asyncio.sleep(_POLL_S)
        if interference.connections:
            seen_s = time.time()
