"""``matchengine up``."""

import contextlib
import os
import shutil
import sysconfig
from collections.abc import Callable
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.cli.exits import Exit, announce, complain
from matchengine.cli.kernel_build import check_kernel
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Json
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import PROGRAM
from matchengine.replication.config import is_loopback
from matchengine.up.declared import DeclaredVenue
from matchengine.up.default_file import BinanceMarket, write_binance_file, write_default_file
from matchengine.up.flows.events import VenueEvent
from matchengine.up.key_tables import OPERATORS_TABLE, TRADERS_TABLE
from matchengine.up.network import web_urls
from matchengine.up.running import open_venue
from matchengine.up.venue_file.model import UpSettings, VenueFile
from matchengine.up.venue_file.reading import ONE_NATIVE_NODE, read_venue
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line, printable
from matchengine.util.system import command_line, kill_line

#: With more keys, as those of a class, only the operators' are printed.
_MAX_SHOWN: Final = 5
_FOR_BOTS: Final = "to test a bot, use `up --binance spot` or `up --binance futures`"


def up(
    file: Path | None = None,
    /,
    *,
    binance: BinanceMarket | None = None,
    engine: ClusterEngine | None = None,
    json: Json = False,
) -> int:
    """Run the venue described in a file, with its nodes, gateways and order flow, until Ctrl-C or SIGTERM.

    Example: `matchengine up venue.toml`

    The command prints the addresses and API keys, and restarts any process that is killed. The next run continues with
    the same books, balances and keys. `matchengine init` writes an example file to start from; see
    docs/guides/venue.md.

    Parameters
    ----------
    file
        The venue file. Without a file, the command opens a crypto market with simulated traders and stores its data in
        `crypto-data`. The first run writes that market's venue file to `crypto-data/venue.toml`.
    binance
        Instead of a file, open a market for bots, with simulated traders and the rules of the pytest fixture `binance`
        or `binance_futures`. Its data and its venue file are in `binance-spot-data` or `binance-futures-data`.
    engine
        Override the Raft backend set in the file: matchengine, hashicorp, or mixed for both.
    json
        Print a line of JSON when the venue is open, and one for each later event.

    """
    if binance:
        if file:
            raise ValueError(
                f"--binance {binance} cannot be combined with the file {file}, which sets its own rules; "
                'for those of Binance, begin it with extends = "drill" or "drill_futures"'
            )
        file = write_binance_file(binance)
    venue = read_venue(file or write_default_file())
    if engine is not None:
        if venue.up.test and engine is not ClusterEngine.MATCHENGINE:
            raise ValueError(
                f"--engine {engine.value} cannot be combined with test = true in {venue.path}: {ONE_NATIVE_NODE}"
            )
        venue = replace(venue, up=replace(venue.up, engine=engine))
    run_venue(venue, _ready if json else _welcome, as_json=json)
    return Exit.OK


def run_venue(file: VenueFile, welcome: Callable[[DeclaredVenue], str], *, as_json: bool = False) -> None:
    """Print ``welcome`` when the venue is open, and then its events, until Ctrl-C or SIGTERM."""
    check_kernel()
    with needs_extra("web"):
        # For every venue, so that a missing package is named now, and not when the nodes run.
        from matchengine.bot_testing.embedded.venue import open_test_venue  # noqa: PLC0415 - its packages are optional

    is_open = False

    def tell(event: VenueEvent) -> None:
        if not is_open:  # programs take the first line of stdout for the welcome
            complain(event.text)
        else:
            announce(json_line(event) if as_json else printable(event.text))

    async def serve() -> None:
        nonlocal is_open
        async with open_test_venue(file, tell) if file.up.test else open_venue(file, tell) as venue:
            is_open = True
            announce(welcome(venue))
            await venue.wait()

    with contextlib.suppress(KeyboardInterrupt):
        run(serve())


def _ready(venue: DeclaredVenue) -> str:
    ready = {
        "event": "ready",
        "nodes": venue.nodes,
        "web": venue.web,
        "fix": venue.fix,
        "directory": str(venue.directory),
        "rules": _rules_of(venue.file.up),
        "pids": {child.id: child.pid for child in venue.children},
        "keys": [
            {"name": name, "account": None if key.operator else key.account, "key": key.key, "secret": key.secret}
            for name, key in venue.keys.items()
        ],
    }
    return json_line(ready)


def _rules_of(settings: UpSettings) -> str:
    if settings.as_binance:
        return "as_binance"
    return "strict" if settings.strict else "plain"


def _describe_rules(settings: UpSettings) -> str:
    rules = settings.strict
    if rules is None:
        return f"plain: without Binance's limits; {_FOR_BOTS}"
    if not rules.as_binance:
        return f"strict: only some of Binance's; {_FOR_BOTS}"
    text = "as_binance: Binance's, as on the pytest fixtures"
    if not rules.weight_per_minute:
        text += ", without the limit of weight"
    if rules.is_idempotent:
        text += ", but a repeated request takes effect only once"
    return text


def _login_note(settings: UpSettings) -> str:
    if settings.https == UpSettings.own_certificate(settings.directory):
        return 'browsers warn about the certificate, which is this venue\'s own: choose "Advanced", and proceed'
    if settings.https or is_loopback(settings.web):
        return ""
    return "the page cannot log in from other machines until the venue file has https = true"


def _program() -> list[str]:
    """The words that start this program in another shell."""
    scripts = sysconfig.get_path("scripts")
    # If that directory is in PATH, it is often for this shell only: by an activated environment, or by uvx.
    lasting = [directory for directory in os.get_exec_path() if directory != scripts]
    if shutil.which("matchengine", path=os.pathsep.join(lasting)):
        return ["matchengine"]
    script = shutil.which("matchengine", path=scripts)
    if script is None:  # as after pip install --user
        return list(PROGRAM)
    is_below = Path.cwd() in Path(scripts).parents
    return [os.path.relpath(script) if is_below else script]


def _command(*words: str) -> str:
    return command_line([*_program(), *words])


def _welcome(venue: DeclaredVenue) -> str:
    file, nodes = venue.file, venue.nodes
    url, *other_urls = web_urls(file.up, venue.web)
    streams = "ws" + url.removeprefix("http")
    clients = [*file.sessions]
    others = " and others" if len(clients) > 1 else ""
    rows = {
        "page, Binance API": url,
        "futures API": file.contract_asset and f"{url}fapi/v1",
        "futures streams": file.contract_asset and f"{streams}public/ws, /market/ws and /private/ws",
        "API rules": _describe_rules(file.up),
        "in other networks": ", ".join(other_urls),
        "logging in": _login_note(file.up),
        "ranking": file.up.ranking and f"{url}ranking.csv, and on the page",
        "FIX": venue.fix and f"{venue.fix}, to MATCHENGINE from {clients[0]}{others}",
        "nodes": ",".join(nodes),
        "file": f"{file.path}; after a change, run `{_command('apply', str(file.path))}`",
        "data and logs": str(venue.directory),
        "traders' keys": any(key.trader for key in file.keys) and str(venue.directory / TRADERS_TABLE),
        "operators' keys": any(key.operator for key in file.keys) and str(venue.directory / OPERATORS_TABLE),
    }
    lines = ["The venue is open until Ctrl-C.", *(f"  {name:18} {text}" for name, text in rows.items() if text)]
    for name, key in venue.keys.items():
        if key.operator or len(venue.keys) <= _MAX_SHOWN:
            lines += [f"{name}, {'operator' if key.operator else key.owner}:", f"  API key {key.key}"]
            lines += [f"  secret  {key.secret}"] if key.secret else []
    lines.append("In another shell, try:")
    target = [] if nodes[0] == DEFAULT_ADDRESSES else ["--addresses", nodes[0]]
    first_step = ("book", venue.first_symbol) if venue.first_symbol else ("instrument", "list")
    lines.append(f"  {_command(*first_step, *target)}")
    if file.up.test:
        lines.append(f"  {_command('test', 'advance', '--hours', '1', '--file', str(file.path))}")
    if venue.children:
        lines.append("To see it survive, kill node1. It is started again, and no order is lost:")
        lines.append(f"  {kill_line(venue.children[0].pid)}")
    return "\n".join(map(printable, lines))
