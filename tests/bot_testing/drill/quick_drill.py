"""A drill with the real proxy, injector and judge before a venue in this process, in which no time is spent waiting.

Rules of this file.  The bot and the drill share an event loop with a clock of its own.  That clock stands while the
venue works, and otherwise jumps to the next timer, so a verdict does not depend on the load of the machine.
"""

import asyncio
import contextlib
import selectors
import socket
import time
from bisect import bisect_left
from types import SimpleNamespace

from grpc_loop import GrpcLoop
from matchengine import sync
from matchengine.bot_testing.drill import injector
from matchengine.bot_testing.drill.judge import judge_bot
from matchengine.bot_testing.drill.market import read_journal
from matchengine.bot_testing.drill.record import BotEnding, DrillJournal, DrillRecord
from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.drill.schedule import plan_faults
from matchengine.bot_testing.embedded.faults import interference, proxy
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.bot_testing.embedded.faults.traffic import UNDER_WAY_S
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

TIMEOUT_S, RECOVERY_S, GRACE_S = 12, 8, 10
SEED = 7


class _JumpingSelector(selectors.DefaultSelector):
    now_s = 1000.0
    #: How many requests are at the venue.
    at_venue = 0

    def select(self, timeout=None):
        if timeout == 0:
            return super().select(0)
        events = super().select(60 if self.at_venue else 0.001)
        if not events:
            assert not self.at_venue, "the venue does not answer"
            self.now_s += timeout
        return events


class JumpingLoop(GrpcLoop):
    def __init__(self):
        self.jumping = _JumpingSelector()
        super().__init__(self.jumping)

    def time(self):
        self.jumping.now_s += 1e-6  # no two things happen at the same time
        return self.jumping.now_s


@contextlib.contextmanager
def at_the_venue():
    """The clock stands during the block."""
    selector = asyncio.get_running_loop().jumping
    selector.at_venue += 1
    try:
        yield
    finally:
        selector.at_venue -= 1


async def pass_time(duration_s):
    """Wait until the loop's clock has jumped so far."""
    loop = asyncio.get_running_loop()
    end_s = loop.time() + duration_s
    while (left_s := end_s - loop.time()) > 0:  # noqa: ASYNC110 - the sleep is what moves the clock
        await asyncio.sleep(left_s)


class _Interference(interference.Interference):
    def __init__(self, venue, account, reader):
        super().__init__(UNDER_WAY_S)
        self._venue = venue
        self._account = account
        self._reader = reader
        #: After each order and cancel, the account's last report and the loop's time.
        self._marks = []

    async def serve(self, request, call, connection):
        forward = call.forward

        async def forward_in_no_time():
            with at_the_venue():
                response = await forward()
            if request.is_order or request.is_cancel:
                self._marks.append((self._reader.last_report(), asyncio.get_running_loop().time()))
                if self.traffic.streams:
                    self._venue.recover()  # it returns when the venue has sent its events
            return response

        call.forward = forward_in_no_time
        await super().serve(request, call, connection)

    async def journal(self):
        """With the times of the loop's clock."""

        async def read():
            async with ExchangeReader(self._venue.address, account=self._venue.keys[self._account].account) as reader:
                return await read_journal(reader, as_binance=False)

        real = self._venue._call(read())  # on the venue's loop, so that this one's clock stands
        now_s = asyncio.get_running_loop().time()
        marks = [*self._marks, (2**64, now_s)]
        for report in real.reports:
            report.exchange_time = int(marks[bisect_left(marks, (report.sequence, 0))][1] * 1e9)
        return DrillJournal(real.reports, real.instruments, real.balances, now_s)


def drill(venue, account, bot_class, kinds, monkeypatch):
    """The report about a bot of small_bots.py.  The faults of the market other than a halt only take their time."""
    faults = [FaultOutcome(each) for each in plan_faults(SEED, kinds)]
    intent = bot_class.INTENT

    async def strike_market(fault, symbols, undo):
        for symbol in symbols if fault.kind is DrillFaultKind.HALT else ():
            operator = venue.client(account)
            operator.set_rules(symbol, phase=pb.PHASE_HALTED)
            undo.callback(operator.set_rules, symbol, phase=pb.PHASE_CONTINUOUS)
        return ""

    async def run(between):
        inject = injector.DrillInjector(
            strike_market, between.journal, between, intent, TIMEOUT_S, RECOVERY_S, lambda _: None
        ).inject
        with socket.create_server(("127.0.0.1", 0)) as listening:
            bot = bot_class(f"http://127.0.0.1:{listening.getsockname()[1]}", venue.keys[account])
            async with proxy.proxying(listening, venue.url.removeprefix("http://"), between):
                ending = await _supervise(bot, asyncio.create_task(inject(faults)))
        return DrillRecord(between.traffic, faults, await between.journal(), ending, RECOVERY_S)

    reading = sync.ExchangeReader(venue.address, account=venue.keys[account].account)
    with reading as reader, asyncio.Runner(loop_factory=JumpingLoop) as runner:
        for module in injector, interference, proxy:
            monkeypatch.setattr(module, "time", SimpleNamespace(time=runner.get_loop().time, time_ns=time.time_ns))
        return judge_bot(SEED, runner.run(run(_Interference(venue, account, reader))), intent)


async def _supervise(bot, injecting):
    """What the drill does with a process: ask it to stop, kill it if it does not, and take its exit code."""
    running = asyncio.create_task(bot.main())
    await asyncio.wait([running, injecting], return_when=asyncio.FIRST_COMPLETED)
    stopped_s, was_asked = asyncio.get_running_loop().time(), not running.done()
    injecting.cancel()
    bot.stop.set()
    await asyncio.wait([running], timeout=GRACE_S)
    running.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await injecting
    try:
        return BotEnding(stopped_s, was_asked, await running)
    except asyncio.CancelledError:
        return BotEnding(stopped_s, was_asked, None)
