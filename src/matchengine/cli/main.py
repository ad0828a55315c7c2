"""The command line.  Each command's module is imported when the command is used."""

import sys
from collections.abc import Sequence
from enum import Enum
from importlib import import_module
from typing import Final, Literal

from cyclopts import App, CycloptsError, CycloptsPanel, Group, MissingArgumentError, Parameter, default_name_transform

from matchengine.cli.exits import Exit, explained
from matchengine.util.grpc_settings import tune_grpc


def _version() -> str:
    from matchengine import __version__  # noqa: PLC0415 - it reads the metadata of the package
    from matchengine.cli.kernel_build import describe  # noqa: PLC0415 - it loads the engine

    return f"{__version__} (kernel: {describe()})"


def _usage_error(error: CycloptsError) -> object:
    """Say that a required option is missing; the parser would speak of its argument, as if it had been given."""
    argument = error.argument
    is_absent = type(error) is MissingArgumentError and error.keyword is None and not error.unused_tokens
    if is_absent and argument is not None and not argument.tokens:
        command = " ".join(("matchengine", *(error.command_chain or ())))
        return CycloptsPanel(f"{argument.name} is missing; `{command} --help` has an example.")
    return CycloptsPanel(error)


def _shown_default(value: object) -> str | None:
    """How ``--help`` shows a default; None for one that only means that the option is not given."""
    if value in (None, "", ()):
        return None
    if isinstance(value, Enum):
        return default_name_transform(value.name)
    return str(value)


#: The commands by what a person wants to do, in the order of ``--help``, each with its place and its summary.
COMMANDS: Final = {
    "Start here": {
        "up": ("up:up", "Run the venue that a file describes."),
        "demo": ("demo:demo", "Run three nodes under load, and kill the leader."),
        "init": ("venue_file:init", "Write an example venue file."),
    },
    "Trade": {
        "submit": ("orders:submit", "Send an order."),
        "cancel": ("orders:cancel", "Cancel an order."),
        "cancel-all": ("orders:cancel_all", "Cancel all orders of an account."),
        "reduce": ("orders:reduce", "Reduce an order, which keeps its place in the queue."),
        "replace": ("orders:replace", "Change the quantity or price of an order."),
        "order": ("orders:order", "Show an order."),
        "orders": ("feeds:orders", "Follow an account's open orders, or print its past ones."),
        "balances": ("money:balances", "Show an account's balances."),
        "futures": ("futures:app", "Trade perpetual futures, and manage their contracts."),
    },
    "Watch the market": {
        "book": ("book:book", "Show an order book."),
        "quote": ("book:quote", "Show what buying or selling a quantity would come to."),
        "watch": ("feeds:watch", "Follow an order book."),
        "trades": ("feeds:trades", "Follow trades, or print past trades, candles or statistics."),
    },
    "Test a bot": {
        "test": ("controls:app", "Control the market, clock and faults of a test venue."),
        "backtest": ("backtest:backtest", "Run an unchanged Binance bot through files of candles."),
        "drill": ("drill:drill", "Run an unchanged Binance bot through faults of real venues."),
        "market": ("market:market", "Run simulated traders."),
        "replay": ("replay:replay", "Replay a recording of order flow, and check the fills."),
    },
    "Manage a venue": {
        "apply": ("venue_file:apply", "Update a running cluster to match a venue file."),
        "instrument": ("instrument:app", "Create, change and list instruments."),
        "calendar": ("calendars:app", "Manage the calendars that set trading hours."),
        "account": ("account:app", "Limit and freeze accounts, and show their positions."),
        "fees": ("fees:app", "Give accounts their own fee rates."),
        "access": ("access:app", "Manage traders' accounts and API keys."),
        "time": ("exchange_time:app", "Show or repair the exchange's time."),
        "bust": ("money:bust", "Reverse a trade."),
    },
    "Move money": {
        "asset": ("money:assets", "Create, list and redeem assets."),
        "deposit": ("money:deposit", "Deposit funds."),
        "transfer": ("money:transfer", "Move funds to another account."),
        "withdraw": ("money:withdrawals", "Start, post or void a withdrawal."),
    },
    "Read and export the history": {
        "executions": ("past:executions", "Print an account's executions."),
        "movements": ("movements:movements", "Print every change to an account's balances."),
        "statement": ("movements:statement", "Print an account's statement for a period."),
        "ranking": ("desk:ranking", "Rank accounts by their profit."),
        "parties": ("past:parties", "Show the buyer and the seller of a trade."),
        "actions": ("desk:actions", "Print what administrators have done."),
        "archive": ("archive:archive", "Write the history to daily Parquet files."),
        "export": ("export:app", "Copy the history into PostgreSQL or Kafka."),
    },
    "Run a cluster and its gateways": {
        "node": ("node:app", "Run one node of a cluster."),
        "cluster": ("cluster:app", "Initialize, show or upgrade a cluster."),
        "member": ("member:app", "Add, remove and list the nodes of a cluster."),
        "web": ("web:web", "Run a gateway with Binance's APIs and a trading page."),
        "fix": ("fix:fix", "Run a gateway for FIX clients."),
        "cert": ("cert:app", "Create and check certificates."),
        "backup": ("backup:backup", "Save the state of a running cluster to a file."),
        "restore": ("backup:restore", "Begin a new cluster from a backup."),
        "session": ("session:app", "List and close the sessions of clients."),
        "fix-session": ("fix_session:app", "List and forget the sessions of FIX clients."),
        "raftadmin": ("raftadmin:raftadmin", "Call a method of the RaftAdmin service."),
    },
    "Check and debug": {
        "audit": ("audit:audit", "Execute a journal again, and verify its results."),
        "trace": ("trace:trace", "Measure the steps of a log entry."),
        "log": ("raft_log:app", "Read the Raft log of a stopped node."),
        "simulate": ("simulate:simulate", "Simulate clusters under faults, from a seed."),
        "chaos": ("chaos:chaos", "Run real processes under faults, and check the history."),
    },
    "Use this program": {
        "completion": ("main:completion", "Print a shell completion script."),
    },
}


def _make_app(*, is_overview: bool) -> App:
    """The program.  An overview shows the summaries without any import, but they replace the commands' own help."""
    made = App(
        name="matchengine",
        help=(
            "An exchange that survives crashes, a place to test a trading bot, "
            "and Raft over gRPC for your own application.\n\n"
            "Every command has `--help`. "
            "Names such as docs/guides/venue.md are pages of the manual in the project's repository."
        ),
        version=_version,
        help_format="markdown",
        default_parameter=Parameter(show_default=_shown_default),
        exit_on_error=False,
        error_formatter=_usage_error,
        result_action="return_value",
    )
    for title, commands in COMMANDS.items():
        group = Group.create_ordered(title)
        for rank, (name, (place, summary)) in enumerate(commands.items()):
            text = summary if is_overview else None
            made.command(f"matchengine.cli.{place}", name=name, group=group, sort_key=rank, help=text)
    # Without a group, these two would come first.  They join the last one.
    for flag in ("--help", "--version"):
        made[flag].group = group
    return made


app = _make_app(is_overview=False)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; returns the exit code (see :class:`matchengine.cli.exits.Exit`)."""
    tune_grpc()
    words = sys.argv[1:] if arguments is None else list(arguments)
    if not words or words[0] in app.help_flags:
        _make_app(is_overview=True).help_print([])
        return Exit.OK
    try:
        return explained(app)(words)
    except CycloptsError:
        return Exit.USAGE  # cyclopts has printed the error


def raftadmin() -> int:
    """Entry point of the separate command ``raftadmin``."""
    return main(["raftadmin", *sys.argv[1:]])


def import_commands() -> None:
    """Import all commands, for texts that are about each of them."""
    for name in app:
        _ = app[name]


def completion(shell: Literal["bash", "zsh", "fish"]) -> int:
    """Print a shell completion script for the commands and options.

    Example: `matchengine completion bash`

    Save the output where your shell looks for completions. For bash, that is
    `~/.local/share/bash-completion/completions/matchengine`. For zsh, it is a file named `_cyclopts_matchengine` in a
    directory on `$fpath`.

    Parameters
    ----------
    shell
        The shell to generate the script for.

    """
    import_commands()
    print(app.generate_completion(shell=shell))
    return Exit.OK


if __name__ == "__main__":
    # Commands import this module by its name, and each command can belong to only one app.
    sys.exit(import_module("matchengine.cli.main").main())
