"""The bots of a run, each with a gateway in a network namespace of its own."""

import asyncio
import contextlib
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from random import Random
from typing import Final

from matchengine.cluster.processes import ChildProcess
from matchengine.errors import MatchEngineError
from matchengine.gateways.web.server.keys import issue_key
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.tools.chaos.belief_judge import false_beliefs
from matchengine.tools.chaos.beliefs import Beliefs
from matchengine.tools.chaos.bot import RETRY_S, Bot
from matchengine.tools.chaos.bot_market import (
    BOT_ACCOUNTS,
    DIRECT_ACCOUNT,
    RESENDER_ACCOUNTS,
    SUPPLIER_ACCOUNT,
    ladder,
    list_market,
    news_for,
    supply,
)
from matchengine.tools.chaos.certificates import Certificates, trader_name
from matchengine.tools.chaos.clocks import HostClocks
from matchengine.tools.chaos.executions import read_record
from matchengine.tools.chaos.fix_bot import WINDOW_MS, FixBot
from matchengine.tools.chaos.gateway_clients import WEB_PORT, sender_comp_id
from matchengine.tools.chaos.gateway_commands import KEY_FILE, fix_command, web_command
from matchengine.tools.chaos.monitor import MONITORING_PORT
from matchengine.tools.chaos.network import NetworkHost, inside
from matchengine.tools.chaos.report import BeliefCounts
from matchengine.tools.chaos.resenders import Resenders
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

#: The names of the gateways' hosts.
GATEWAYS: Final = ("fix", "web", "strict")

_FUNDED_ACCOUNTS: Final = (*BOT_ACCOUNTS, *RESENDER_ACCOUNTS, SUPPLIER_ACCOUNT)
_START_S: Final = 60.0
_OPEN_S: Final = 5.0
#: For how long a ladder is in the book, and how long the book is without one.
_LADDER_S: Final = (0.3, 1.5)
_NO_LADDER_S: Final = (1.0, 3.0)
#: The lowest price of a ladder, which stays below the prices of the bots.
_LADDER_CENTS: Final = (9_000, 9_800)


class BotGateway:
    """A gateway with its bot.  If ``is_expected_up`` and the process has ended, the gateway ended by itself."""

    def __init__(self, host: NetworkHost, clocks: HostClocks, process: ChildProcess, bot: Bot) -> None:
        self.host = host
        self.clocks = clocks
        self.process = process
        self.bot = bot
        self.is_expected_up = False

    def start(self) -> None:
        """Start the process."""
        self.process.start()
        self.is_expected_up = True

    async def is_serving(self) -> bool:
        """Whether its bot has all its streams."""
        return self.bot.is_connected


class BotFleet:
    """Bots and their gateways, with files in ``directory``; without gateways it is idle.

    :meth:`judge` sets ``record``, ``counts`` and ``problems``.
    """

    def __init__(self, addresses: Sequence[str], directory: Path, seed: int, certificates: Certificates) -> None:
        self.gateways: list[BotGateway] = []
        self.record: list[pb.Report] = []
        self.counts = BeliefCounts()
        self.problems: list[str] = []
        self._addresses = addresses
        self._directory = directory
        self._chance = Random(f"{seed}/bots")
        self._certificates = certificates
        self._direct_tls = certificates.trader("direct", (DIRECT_ACCOUNT, *BOT_ACCOUNTS))
        self._resenders: Resenders | None = None
        self._beliefs = Beliefs()

    @property
    def has_resent_in_first_batches(self) -> bool:
        """Whether confirmed orders were answered again after a gateway's start, and after a new instrument."""
        return self._beliefs.resent_after_start > 0 and self._beliefs.resent_after_listing > 0

    @property
    def needs_gateway_restart(self) -> bool:
        """See :attr:`Resenders.needs_restart`."""
        return self._resenders is not None and self._resenders.needs_restart

    @property
    def _accounts(self) -> list[int]:
        return [gateway.bot.account for gateway in self.gateways]

    # --- gateways --------------------------------------------------------------------------

    def add_gateways(self, hosts: Sequence[NetworkHost]) -> None:
        """Prepare a gateway on each of the hosts in GATEWAYS; web gateways need the extra ``web``."""
        fix, web, strict = hosts
        self._add_fix(fix)
        if find_spec("aiohttp"):
            venue_file = self._directory / "strict.toml"
            venue_file.write_text("venue.strict = true\n", encoding="utf-8")
            addresses = [f"{host.ip}:{WEB_PORT}" for host in (web, strict)]
            self._add_web(web, addresses, None)
            self._add_web(strict, addresses, venue_file)

    def add_resenders(self, gateway: ChildProcess, listed: Sequence[str]) -> None:
        """See :class:`Resenders`."""
        keys = [*map(self._issue_key, RESENDER_ACCOUNTS)]
        self._resenders = Resenders(keys, gateway, listed, self._beliefs, self._chance)

    def _next_account(self) -> int:
        return BOT_ACCOUNTS[len(self.gateways)]

    def _issue_key(self, account: int) -> ApiKey:
        """The guides have keys with and without a trader, so every other key names one."""
        trader = trader_name(account) if account % 2 else ""
        if trader:
            self._certificates.add_grant(trader, [account])
        return issue_key(self._directory / KEY_FILE, account, trader)

    def _add_fix(self, host: NetworkHost) -> None:
        account = self._next_account()
        tls = self._certificates.trader(sender_comp_id(account), [account])
        bot = FixBot(account, host.ip, self._beliefs, self._chance, tls)
        sessions = self._directory / "bot-sessions.toml"
        settings = f"[sessions.{bot.connection.name}]\naccount = {bot.account}\nrecv_window = {WINDOW_MS / 1000}\n"
        sessions.write_text(settings, encoding="utf-8")
        self._add(host, bot, *fix_command(host.name, host.ip, self._certificates), "--config", str(sessions))

    def _add_web(self, host: NetworkHost, all_addresses: Sequence[str], strict_file: Path | None) -> None:
        from matchengine.tools.chaos.web_bot import WebBot  # noqa: PLC0415 - optional

        address = f"{host.ip}:{WEB_PORT}"
        key = self._issue_key(self._next_account())
        bot = WebBot(key, address, all_addresses, self._beliefs, self._chance, is_strict=strict_file is not None)
        options = () if strict_file is None else ("--strict", str(strict_file))
        command = web_command(host.name, host.ip, self._certificates, BOT_ACCOUNTS, self._directory)
        self._add(host, bot, *command, *options)

    def _add(self, host: NetworkHost, bot: Bot, *words: str) -> None:
        clocks = HostClocks(self._directory / f"{host.name}.clocks", may_be_suspended=True)
        command = [*clocks.program, *words, "--addresses", ",".join(self._addresses)]
        command += ["--probes", f"{host.ip}:{MONITORING_PORT}"]
        process = ChildProcess(host.name, inside(host, command), self._directory / f"{host.name}.log")
        self.gateways.append(BotGateway(host, clocks, process, bot))

    async def start(self) -> None:
        """List the bots' market, and start the gateways; raises NoLeaderError."""
        if self.gateways:
            async with self._client(_START_S, self._certificates.operator) as client:
                await list_market(client, _FUNDED_ACCOUNTS)
                await client.send([supply()])
        for gateway in self.gateways:
            gateway.start()

    def stop(self) -> None:
        """Kill the gateways."""
        for gateway in self.gateways:
            gateway.process.kill()

    # --- trading ---------------------------------------------------------------------------

    async def run(self) -> None:
        """Trade through the gateways and past them, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for gateway in self.gateways:
                tasks.create_task(gateway.bot.listen())
                tasks.create_task(gateway.bot.trade())
            if self._resenders is not None:
                tasks.create_task(self._resenders.run())
            while self.gateways:
                with contextlib.suppress(MatchEngineError):
                    await self._trade_directly()
                await asyncio.sleep(RETRY_S)
            await asyncio.Event().wait()

    async def _trade_directly(self) -> None:
        """Keep every stream busy, also while no gateway can trade."""
        async with self._client(_OPEN_S, self._direct_tls) as client:
            while True:
                await client.cancel_all()
                await asyncio.sleep(self._chance.uniform(*_NO_LADDER_S))
                await client.send([*ladder(self._chance.randint(*_LADDER_CENTS)), *news_for(self._accounts)])
                await asyncio.sleep(self._chance.uniform(*_LADDER_S))

    def _client(self, timeout_s: float, tls: str) -> ExchangeClient:
        return ExchangeClient(
            self._addresses, account=DIRECT_ACCOUNT, name="bots", timeout_s=timeout_s, tls=tls, recv_window_s=None
        )

    # --- judging ---------------------------------------------------------------------------

    async def judge(self, timeout_s: float) -> None:
        """Read the record after the bots have ended, and compare their beliefs with it; raises MatchEngineError."""
        if not self.gateways:
            return
        async with ExchangeReader(self._addresses, timeout_s=timeout_s, tls=self._certificates.operator) as reader:
            self.record = await read_record(reader, (DIRECT_ACCOUNT, *_FUNDED_ACCOUNTS))
        beliefs = self._beliefs
        self.problems = await asyncio.to_thread(false_beliefs, beliefs, self.record)
        self.counts = BeliefCounts(
            beliefs.rebuilt_books,
            len(beliefs.books),
            sum(len(stream.updates) for stream in beliefs.streams),
            len(beliefs.streams),
            len(beliefs.requests),
            len(beliefs.denied),
            len(beliefs.rejections),
            beliefs.resent,
            beliefs.resent_after_start,
            beliefs.resent_after_listing,
        )
