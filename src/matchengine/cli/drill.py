"""``matchengine drill``."""

import re
import secrets
import shutil
from collections.abc import Iterable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Final

from cyclopts import Parameter

from matchengine.bot_testing.bot_start.confinement import BotPlan
from matchengine.bot_testing.bot_start.fence_rules import parse_allowed
from matchengine.bot_testing.drill.schedule import parse_kinds
from matchengine.bot_testing.drill.verdicts import SUSPECTED_KINDS, DrillVerdict, MistakeKind
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.cli.exits import Exit, complain
from matchengine.cli.kernel_build import check_kernel
from matchengine.cli.loop import run
from matchengine.cli.options import Json, whole
from matchengine.cluster.processes import free_addresses
from matchengine.replication.config import check_address, is_loopback
from matchengine.up.venue_file.inheritance import BUILT_IN
from matchengine.up.venue_file.model import VenueFile
from matchengine.up.venue_file.reading import read_venue
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line

_ALL_FAULTS: Final = ",".join(DrillFaultKind)
_DAY_S: Final = 86_400
_DECIMAL: Final = re.compile(r"[0-9]+(\.[0-9]+)?")
_EXITS: Final = {DrillVerdict.PASSED: Exit.OK, DrillVerdict.FAILED: Exit.FAILED}


def drill(
    *words: Annotated[str, Parameter(name="[FILE] [-- COMMAND...]")],
    seed: Annotated[int, whole(0, 2**63 - 1)] = 0,
    faults: Annotated[str, Parameter(show_default=False)] = _ALL_FAULTS,
    max_position: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    max_open_orders: Annotated[int | None, whole(0, 10**9)] = None,
    stop_within: str | None = None,
    hold: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    leave_orders: Annotated[int, whole(0, 10**9)] = 0,
    accept: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    account: str = "",
    listen: str = "",
    timeout: Annotated[int, whole(1, _DAY_S)] = 300,
    recovery: Annotated[int, whole(1, _DAY_S)] = 60,
    grace: Annotated[int, whole(1, _DAY_S)] = 30,
    work_dir: Path | None = None,
    allow: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    allow_write: Annotated[tuple[Path, ...], Parameter(negative="")] = (),
    unconfined: Annotated[bool, Parameter(negative="")] = False,
    output: Path = Path("drill"),
    json: Json = False,
) -> int:
    """Run a market for an unchanged Binance bot, inject the faults of real venues, and report the bot's mistakes.

    Example: `matchengine drill --seed 7 --max-position BTC=0.003 -- python bot.py`

    For a Python bot, Binance's hosts lead to this market. Any other bot must read the environment variables
    MATCHENGINE_URL and MATCHENGINE_WS_URL. Any API key works. The bot runs in a copy of the current directory, and
    reaches no other server. Progress and the bot's output go to stderr.

    The exit code is 0 if the bot passed, and 1 if it made a mistake. It is 4 if the drill found something suspicious,
    the bot never traded, or a fault could not be injected. See docs/guides/drill.md.

    Parameters
    ----------
    words
        A venue file (a name ending in `.toml`), followed by the command that starts the bot. Without a file, the drill
        uses the default market of `matchengine up`. Without a command, it prints the address and API key and waits for
        a bot to connect.
    seed
        Random seed for the order and severity of the faults; 0 chooses a seed and prints it.
    faults
        Kinds of faults, separated by commas; by default all: lost-answer, slow-answers, dropped-streams, rate-limit,
        halt, price-gap, killed-leader, lost-cancel, silent-streams, clock-offset, lost-request, unknown-order,
        request-weight, fill-before-cancel, partial-fill-before-cancel.
    max_position
        The largest net amount that the bot may have bought or sold at any moment, such as `BTC=0.003`, or
        `BTCUSDT-PERP=0.003` for a contract. Repeat the option for each asset.
    max_open_orders
        The largest number of orders that may be open at any moment. Each leg of a list counts, and so does
        each conditional order.
    stop_within
        Seconds for which something that the bot has bought, or a position in a contract, may be without a stop order.
    hold
        A position that the bot intends to keep, long or short, such as `BTC=0.5`. Repeat the option for each asset.
    leave_orders
        Number of orders that the bot intends to leave open.
    accept
        A kind of suspicion that is unfounded for this bot, such as `stalled`. Repeat the option for each kind.
    account
        The name of the bot's account. The default is the first account that has a key.
    listen
        Loopback host:port that the bot connects to. The default is a free port.
    timeout
        Seconds to wait for the order or request that a fault needs.
    recovery
        Seconds that the bot has after a fault to find out what happened, resume trading, reopen its streams or
        correct its clock.
    grace
        Seconds that the bot has to clean up after SIGINT.
    work_dir
        Directory for the nodes' temporary data. It must be on a disk, not in memory (tmpfs). The default is the
        system's temporary directory if that is on a disk, and the current directory otherwise.
    allow
        What else the bot may reach: a host such as `api.openai.com`, one port such as `localhost:6379`, or the path of
        a Unix socket, but nothing of Binance. Of a database, allow only a copy. Repeat the option for each.
    allow_write
        A directory or file that the bot may really change, outside its copy. Repeat the option for each.
    unconfined
        On a system that cannot confine it, such as macOS or Windows, start a bot that is not Python or uses a compiled
        client all the same. Take its real keys away first.
    output
        Directory for the copies in which the bot runs, with its logs.

    """
    with needs_extra("web"):
        from matchengine.bot_testing.drill.expectations import BotIntent  # noqa: PLC0415 - its packages are optional
        from matchengine.bot_testing.drill.run import DrillSettings, run_drill  # noqa: PLC0415 - as above
    # The parser does not tell where "--" was.
    has_file = bool(words) and words[0].endswith(".toml")
    file, command = read_venue(Path(words[0]) if has_file else BUILT_IN["drill"]), words[has_file:]
    if command and not shutil.which(command[0]):
        raise ValueError(f"COMMAND {command[0]!r} is not an executable, nor a venue file, whose name ends in .toml")
    listen = listen or free_addresses(1)[0]
    check_address("listen", listen)
    if not is_loopback(listen):
        raise ValueError(f"--listen {listen} is not on the loopback interface, such as 127.0.0.1:8080")
    intent = BotIntent(
        hold=_parse_positions(file, "--hold", hold),
        orders=leave_orders,
        max_position=_parse_positions(file, "--max-position", max_position),
        max_open_orders=max_open_orders,
        stop_within_s=None if stop_within is None else _parse_stop_within(stop_within),
        accepted=_parse_accepted(accept),
    )
    bot = BotPlan(command, output, parse_allowed(allow), parse_writable(allow_write), may_be_unconfined=unconfined)
    settings = DrillSettings(
        seed=seed or secrets.randbelow(2**31) + 1,
        kinds=parse_kinds(faults.split(",")),
        bot=bot if command else None,
        account=account_in(file, account),
        listen=listen,
        intent=intent,
        timeout_s=timeout,
        recovery_s=recovery,
        grace_s=grace,
        work_dir=work_dir,
    )
    check_kernel()
    complain(f"drill with seed {settings.seed}")
    report = run(run_drill(file, settings, complain))
    print(json_line(report) if json else report.text())
    return _EXITS.get(report.verdict, Exit.DEGRADED)


def parse_writable(places: Sequence[Path]) -> list[Path]:
    """The real paths of ``--allow-write``."""
    for place in places:
        if not place.exists():
            raise ValueError(f"--allow-write {place} does not exist; create it first, or name its directory")
    return [place.resolve() for place in places]


def account_in(file: VenueFile, name: str) -> str:
    """The account of a bot: the one with this name, or else the first one that has a key."""
    names = [key.trader for key in file.keys if not key.operator]
    if not names:
        raise ValueError(f"{file.path}: no account has a key; give the bot's account `key = true`")
    if name and name not in names:
        raise ValueError(f"--account {name!r} is not an account with a key in {file.path}, such as {names[0]}")
    return name or names[0]


def _parse_positions(file: VenueFile, option: str, texts: Iterable[str]) -> dict[str, Decimal]:
    assets = sorted({each.assets.get("base") or each.symbol for each in file.instruments})
    positions = {}
    for text in texts:
        asset, _, quantity = text.rpartition("=")
        if asset not in assets or not _DECIMAL.fullmatch(quantity):
            raise ValueError(f"{option} {text!r} is not ASSET=QUANTITY, with one of {', '.join(assets)}")
        positions[asset] = Decimal(quantity)
    return positions


def _parse_stop_within(text: str) -> float:
    if not _DECIMAL.fullmatch(text) or not 0 < float(text) <= _DAY_S:
        raise ValueError(f"--stop-within {text!r} is not a number of seconds above 0 and at most {_DAY_S}")
    return float(text)


def _parse_accepted(names: Sequence[str]) -> frozenset[MistakeKind]:
    for name in names:
        if name not in SUSPECTED_KINDS:
            kinds = ", ".join(SUSPECTED_KINDS)
            raise ValueError(f"--accept {name!r} is not one of {kinds}; only a suspicion can be accepted")
    return frozenset(map(MistakeKind, names))
