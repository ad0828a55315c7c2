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


app = App(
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
#: The commands by what a person wants to do, in the order of ``--help``, each with its module and its name there.
COMMANDS: Final = {
    "Start here": {
        "up": "up:up",
        "demo": "demo:demo",
        "init": "venue_file:init",
    },
    "Trade": {
        "submit": "orders:submit",
        "cancel": "orders:cancel",
        "cancel-all": "orders:cancel_all",
        "reduce": "orders:reduce",
        "replace": "orders:replace",
        "order": "orders:order",
        "orders": "feeds:orders",
        "balances": "money:balances",
        "futures": "futures:app",
    },
    "Watch the market": {
        "book": "book:book",
        "quote": "book:quote",
        "watch": "feeds:watch",
        "trades": "feeds:trades",
    },
    "Test a bot": {
        "test": "controls:app",
        "backtest": "backtest:backtest",
        "drill": "drill:drill",
        "market": "market:market",
        "replay": "replay:replay",
    },
    "Manage a venue": {
        "apply": "venue_file:apply",
        "instrument": "instrument:app",
        "calendar": "calendars:app",
        "account": "account:app",
        "fees": "fees:app",
        "access": "access:app",
        "time": "exchange_time:app",
        "bust": "money:bust",
    },
    "Move money": {
        "asset": "money:assets",
        "deposit": "money:deposit",
        "transfer": "money:transfer",
        "withdraw": "money:withdrawals",
    },
    "Read and export the history": {
        "executions": "past:executions",
        "movements": "movements:movements",
        "statement": "movements:statement",
        "ranking": "desk:ranking",
        "parties": "past:parties",
        "actions": "desk:actions",
        "archive": "archive:archive",
        "export": "export:app",
    },
    "Run a cluster and its gateways": {
        "node": "node:app",
        "cluster": "cluster:app",
        "member": "member:app",
        "web": "web:web",
        "fix": "fix:fix",
        "cert": "cert:app",
        "backup": "backup:backup",
        "restore": "backup:restore",
        "session": "session:app",
        "fix-session": "fix_session:app",
        "raftadmin": "raftadmin:raftadmin",
    },
    "Check and debug": {
        "audit": "audit:audit",
        "trace": "trace:trace",
        "log": "raft_log:app",
        "simulate": "simulate:simulate",
        "chaos": "chaos:chaos",
    },
    "Use this program": {
        "completion": "main:completion",
    },
}
for _title, _commands in COMMANDS.items():
    _group = Group.create_ordered(_title)
    for _rank, (_name, _place) in enumerate(_commands.items()):
        app.command(f"matchengine.cli.{_place}", name=_name, group=_group, sort_key=_rank)
# Without a group, these two would come first.  They join the last one.
for _flag in ("--help", "--version"):
    app[_flag].group = _group


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; returns the exit code (see :class:`matchengine.cli.exits.Exit`)."""
    tune_grpc()
    words = sys.argv[1:] if arguments is None else list(arguments)
    if not words or words[0] in app.help_flags:
        import_commands()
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
