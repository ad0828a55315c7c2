"""``matchengine backtest``."""

import re
import shutil
from collections.abc import Iterable, Sequence
from datetime import datetime
from itertools import takewhile
from pathlib import Path
from typing import Annotated, Final, Literal

from cyclopts import Parameter

from matchengine.bot_testing.backtest.market import MarketPlan, market_of_candles, market_of_venue_file
from matchengine.bot_testing.bot_start.confinement import BotPlan
from matchengine.bot_testing.bot_start.fence_rules import parse_allowed
from matchengine.bot_testing.bot_start.preparation import require_guard
from matchengine.cli.drill import account_in, parse_writable
from matchengine.cli.exits import Exit, complain
from matchengine.cli.kernel_build import check_kernel
from matchengine.cli.options import Json, whole
from matchengine.cli.times import OptionalTime
from matchengine.up.flows.file_dates import date_text
from matchengine.up.venue_file.model import NO_SETTINGS, FillRule, FuturesSettings
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line
from matchengine.venue.client.arguments import duration_ns

_FILE_SUFFIXES: Final = (".toml", ".zip", ".csv", ".tsv", ".txt", ".gz", ".json", ".feather", ".parquet", "*")
_FUNDS: Final = re.compile(r"([A-Z0-9]+)=([0-9]+(?:\.[0-9]+)?)")
_INTERRUPTED: Final = 130


def backtest(
    *words: Annotated[str, Parameter(name="FILE... -- COMMAND...")],
    until: OptionalTime = None,
    past: str = "",
    funds: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    futures: Annotated[bool, Parameter(negative="")] = False,
    marks: Annotated[tuple[Path, ...], Parameter(negative="")] = (),
    funding: Annotated[tuple[Path, ...], Parameter(negative="")] = (),
    hedge_mode: Annotated[bool, Parameter(negative="")] = False,
    leverage: Annotated[int | None, whole(1, 1000)] = None,
    margin_type: Literal["cross", "isolated"] | None = None,
    seed: Annotated[int | None, whole(0, 2**31 - 1)] = None,
    fills: FillRule | None = None,
    account: str = "",
    timeout: Annotated[int, whole(1, 86_400)] = 60,
    every: str = "",
    quick: Annotated[bool, Parameter(negative="")] = False,
    allow: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    allow_write: Annotated[tuple[Path, ...], Parameter(negative="")] = (),
    output: Path = Path("backtest"),
    json: Json = False,
) -> int:
    """Run an unchanged Python bot for Binance through files of candles, and report its result.

    Example: `matchengine backtest BTCUSDT-1m-2024-03.zip -- python bot.py`

    The bot's Python needs the package time-machine. Binance's hosts lead to a local venue, any API key works, and the
    market's time moves while all of the bot's threads wait. The bot runs in a copy of the current directory, and
    reaches no other server. Progress and the bot's output go to stderr.

    The exit code is 1 if the bot crashed, and 2 if it cannot run. Ctrl-C ends the run with a report so far and the
    code 130. See docs/guides/real-history.md.

    Parameters
    ----------
    words
        Files of candles, whose names give the symbols, or one venue file (a name ending in `.toml`), followed by the
        command that starts the bot.
    until
        The time at which the run ends, such as `2024-03-15`. By default, it ends when the first market runs out of
        candles.
    past
        How much of the files is history when the bot starts, such as `3d`. The default is 5 days or 500 candles,
        whichever is longer, but at most a quarter of the files.
    funds
        What the account starts with, such as `USDT=500`. Repeat the option for each asset. The default is 10,000 of
        each quote asset.
    futures
        Play the candles as perpetual contracts instead of spot markets. `--marks` and `--funding` imply it.
    marks
        A file of a contract's mark prices, or a pattern. Repeat the option for more files.
    funding
        A file of a contract's funding rates, or a pattern. Repeat the option for more files.
    hedge_mode
        Begin in hedge mode, as you would set it on Binance's site. This option and the next two imply `--futures`.
    leverage
        The leverage that each contract has at the start.
    margin_type
        The margin type that each contract has at the start.
    seed
        Random seed for the path inside the candles, and for the bot's `random` and NumPy. The default is 1, and a venue
        file keeps its own paths.
    fills
        When a resting order fills: only when the price trades `through` it, which is the default, or at a `touch`.
    account
        The name of the bot's account in a venue file. The default is the first account that has a key.
    timeout
        Real seconds for which the bot may work without waiting.
    every
        For a script that cron starts: start the command again after each such period, such as `1d` or `15m`.
    quick
        Thin all market streams as those of candles are: they skip small moves of the price. A bot that follows tickers,
        books or trades finishes sooner, but may decide differently.
    allow
        What else the bot may reach: a host such as `api.openai.com`, one port such as `localhost:6379`, or the path of
        a Unix socket, but nothing of Binance. Of a database, allow only a copy. Repeat the option for each. The report
        then has a doubt, because that server may know later prices.
    allow_write
        A directory or file that the bot may really change, outside its copy. Repeat the option for each.
    output
        Directory for `report.html`, `fills.csv`, `closed_trades.csv`, and the copies in which the bot runs. The reports
        of the run before get the ending `.old`.

    """
    with needs_extra("web"):
        from matchengine.bot_testing.backtest import report, report_data, report_files, run  # noqa: PLC0415 - optional packages
    report_files.set_aside(output)
    files, command = _split(words)
    every_ms = _parse_every(every) if every else 0
    bot = BotPlan(command, output, parse_allowed(allow), parse_writable(allow_write), must_be_python=True)
    require_guard(command)
    chosen_seed = 1 if seed is None else seed
    futures_settings = FuturesSettings(hedge_mode or None, leverage, margin_type)
    is_futures = futures or bool(marks or funding) or futures_settings != NO_SETTINGS
    if any(each.suffix == ".toml" for each in files):
        if len(files) > 1 or past or funds or is_futures:
            raise ValueError("a venue file excludes other files, --past, --funds, and the options for futures")
        market = market_of_venue_file(files[0], seed, fills)
    else:
        market = market_of_candles(
            files,
            marks=marks,
            funding=funding,
            is_futures=is_futures,
            funds=_parse_funds(funds),
            past_s=duration_ns("--past", past) // 10**9 if past else None,
            seed=chosen_seed,
            settings=futures_settings,
            fills=fills,
            on_warning=complain,
        )
    market = market._replace(is_quick=quick)
    if until:
        market = _ending_at(market, until)
    account = account_in(market.file, account)
    settings = run.BacktestSettings(bot, account, chosen_seed, timeout, every_ms)
    check_kernel()
    complain(_plan(market))
    told, ending = run.run_backtest(market, settings, complain)
    complain(f"wrote {', '.join(map(str, report_files.write(output, told)))}")
    if json:
        for warning in [*(f"{each.text} {each.remedy}" for each in told.doubts), *report.warnings(told.results)]:
            complain(warning)
    print(json_line(report_data.as_json(told)) if json else report.as_text(told))
    if ending.is_interrupted:
        return _INTERRUPTED
    return Exit.FAILED if ending.has_crashed else Exit.OK


def _split(words: Sequence[str]) -> tuple[list[Path], Sequence[str]]:
    """The files and the command.  The parser does not tell where "--" was."""
    files = [Path(word) for word in takewhile(lambda word: word.lower().endswith(_FILE_SUFFIXES), words)]
    command = words[len(files) :]
    if command and not shutil.which(command[0]):
        suffixes = ", ".join(_FILE_SUFFIXES)
        raise ValueError(
            f"{command[0]!r} is not an executable such as python, nor a FILE that ends in one of {suffixes}"
        )
    if not files or not command:
        raise ValueError(f"{'COMMAND' if files else 'FILE'} is missing; `matchengine backtest --help` has an example")
    return files, command


def _parse_every(text: str) -> int:
    every_ms = duration_ns("--every", text) // 10**6
    if not every_ms:
        raise ValueError(f"--every {text!r} is not above 0")
    return every_ms


def _parse_funds(texts: Iterable[str]) -> dict[str, str]:
    funds = {}
    for text in texts:
        if not (parts := _FUNDS.fullmatch(text)):
            raise ValueError(f"--funds {text!r} is not ASSET=AMOUNT, such as USDT=500")
        funds[parts[1]] = parts[2]
    return funds


def _ending_at(market: MarketPlan, until: datetime) -> MarketPlan:
    end_ms = round(until.timestamp() * 1000)
    if not market.start_ms < end_ms <= market.end_ms:
        raise ValueError(
            f"--until {date_text(end_ms)} is not between the end of the past, {date_text(market.start_ms)}, "
            f"and the end of the candles, {date_text(market.end_ms)}"
        )
    return market._replace(end_ms=end_ms)


def _plan(market: MarketPlan) -> str:
    played = [each for each in market.file.instruments if each.flow]
    names = ", ".join(each.symbol if each.contract else f"{each.symbol} (spot)" for each in played)
    return f"playing {names} from {date_text(market.start_ms)} to {date_text(market.end_ms)} UTC"
