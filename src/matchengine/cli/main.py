"""The command line.  Each command's module is imported when the command is used."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Literal

from cyclopts import App, CycloptsError, CycloptsPanel, MissingArgumentError

from matchengine.cli.exits import Exit, explained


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


app = App(
    name="matchengine",
    help="A fault-tolerant order-matching engine: order books replicated through a Raft log over gRPC.",
    version=_version,
    help_format="markdown",
    exit_on_error=False,
    error_formatter=_usage_error,
    result_action="return_value",
)
for _name, _place in {
    "init": "venue_file:init",
    "apply": "venue_file:apply",
    "up": "up:up",
    "test": "controls:app",
    "drill": "drill:drill",
    "node": "node:app",
    "member": "member:app",
    "raftadmin": "raftadmin:raftadmin",
    "cluster": "cluster:app",
    "backup": "backup:backup",
    "restore": "backup:restore",
    "audit": "audit:audit",
    "trace": "trace:trace",
    "log": "raft_log:app",
    "session": "session:app",
    "completion": "main:completion",
    "cert": "cert:app",
    "access": "access:app",
    "instrument": "instrument:app",
    "calendar": "calendars:app",
    "time": "exchange_time:app",
    "account": "account:app",
    "asset": "money:assets",
    "deposit": "money:deposit",
    "transfer": "money:transfer",
    "withdraw": "money:withdrawals",
    "balances": "money:balances",
    "bust": "money:bust",
    "submit": "orders:submit",
    "cancel": "orders:cancel",
    "cancel-all": "orders:cancel_all",
    "reduce": "orders:reduce",
    "replace": "orders:replace",
    "order": "orders:order",
    "orders": "feeds:orders",
    "executions": "past:executions",
    "movements": "movements:movements",
    "statement": "movements:statement",
    "parties": "past:parties",
    "actions": "desk:actions",
    "ranking": "desk:ranking",
    "quote": "book:quote",
    "book": "book:book",
    "watch": "feeds:watch",
    "trades": "feeds:trades",
    "web": "web:web",
    "demo": "demo:demo",
    "market": "market:market",
    "archive": "archive:archive",
    "export": "export:app",
    "fix": "fix:fix",
    "fix-session": "fix_session:app",
    "replay": "replay:replay",
    "simulate": "simulate:simulate",
    "chaos": "chaos:chaos",
}.items():
    app.command(f"matchengine.cli.{_place}", name=_name)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; returns the exit code (see :class:`matchengine.cli.exits.Exit`)."""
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
    sys.exit(main())
