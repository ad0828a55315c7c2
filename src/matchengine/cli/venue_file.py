"""``matchengine init`` and ``matchengine apply``."""

import sys
from itertools import groupby
from pathlib import Path
from typing import Annotated, Final, Literal

from cyclopts import Parameter

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_WEB_KEYS, Addresses, Flag, Json, Tls
from matchengine.errors import RefusedError
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.up.default_file import DEFAULT_VENUE
from matchengine.up.directory import running_addresses
from matchengine.up.key_tables import write_key_tables
from matchengine.up.secret_files import protect_secrets
from matchengine.up.venue_file import changes
from matchengine.up.venue_file import plan as planning
from matchengine.up.venue_file.key_changes import keys_of
from matchengine.up.venue_file.model import VenueFile
from matchengine.up.venue_file.reading import EXAMPLES, read_venue
from matchengine.util.printable import json_line, printable
from matchengine.util.system import command_line
from matchengine.util.user_files import expand_home

_DEFAULT_FILE: Final = Path("venue.toml")
_IN_A_LINE: Final = 3


def init(
    example: Literal["crypto", "stocks", "class", "futures"] = "crypto",
    file: Path = _DEFAULT_FILE,
    /,
    *,
    json: Json = False,
) -> int:
    """Write an example venue file, with comments, for `matchengine up` and `matchengine apply`.

    Example: `matchengine init class`

    Parameters
    ----------
    example
        The example to write: a crypto spot market, a stock market with auctions, a class of 30 students with a
        ranking, or perpetual futures.
    file
        The file to create. An existing file is never overwritten.

    """
    try:
        with open(expand_home(file), "xb") as new:
            new.write(EXAMPLES[example].read_bytes())
    except FileExistsError:
        raise RefusedError(f"{file} exists already; name another file: `matchengine init {example} FILE`") from None
    except OSError as error:
        raise ValueError(f"{file}: cannot be written: {error.strerror}") from None
    start = command_line(["matchengine", "up", str(file)])
    print(json_line({"file": str(file)}) if json else printable(f"wrote {file}; `{start}` starts it"))
    return Exit.OK


def apply(
    file: Path = _DEFAULT_FILE,
    /,
    *,
    yes: Flag = False,
    dry_run: Flag = False,
    addresses: Addresses = "",
    keys: Annotated[Path | None, Parameter(env_var="MATCHENGINE_WEB_KEYS")] = None,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Update a running cluster to match a venue file, after showing the changes and asking for confirmation.

    Example: `matchengine apply venue.toml --dry-run`

    The command is safe to repeat or interrupt. It never deposits funds twice, and it removes nothing. Without
    `--addresses`, it updates the cluster that `matchengine up` is running for this file. See docs/guides/venue.md.

    The exit code is 1 if a change is not possible or you decline. It is 2 if the file contains an error, the venue is
    not running, or the command cannot ask for confirmation.

    Parameters
    ----------
    file
        The venue file; `matchengine init` writes an example. If `venue.toml` does not exist, the default is
        `crypto-data/venue.toml`, the file that `matchengine up` uses when run without arguments.
    yes
        Do not ask for confirmation. Required with `--json` or without a terminal.
    dry_run
        Show the changes without making them.
    keys
        File with the API keys of web clients. The default is the key file of `matchengine up` if the venue's data
        directory exists, and `web-keys.json` otherwise.

    """
    # By identity: a file that the user has named never stands for another venue.
    if file is _DEFAULT_FILE and not file.exists() and DEFAULT_VENUE.exists():
        file = DEFAULT_VENUE
    venue = read_venue(file)
    keys = keys or (venue.up.keys if venue.up.directory.is_dir() else DEFAULT_WEB_KEYS)
    if keys == venue.up.keys:
        protect_secrets(venue.up)  # without a warning, which `up` has given
    plan = run(planning.plan(venue, addresses or _addresses_of(venue), keys, tls))
    if not json:
        _show(plan)
    code, made = Exit.FAILED if plan.obstacles else Exit.OK, []
    may_apply = bool(plan.changes) and not (dry_run or plan.obstacles)
    if may_apply and not yes:
        code = _ask(plan, json=json)
    if is_applied := may_apply and code == Exit.OK:
        before = set(keys_of(venue, keys))
        run(changes.apply(plan))
        made = [key for key in keys_of(venue, keys) if key not in before and key not in venue.keys]
    # Even without changes, because an operator may have replaced a key on the page.
    if code == Exit.OK and not dry_run and keys == venue.up.keys:
        write_key_tables(venue, complain)
    if json:
        rows = [{"subject": each.subject, "change": each.text} for each in plan.changes]
        result = {"changes": rows, "notes": plan.notes, "obstacles": plan.obstacles, "applied": is_applied}
        print(json_line(result | {"keys": [*map(_key_row, made)]}))
    elif is_applied:
        _show_done(made, keys)
    for obstacle in plan.obstacles:
        complain(obstacle)
    if plan.obstacles:
        complain("nothing was changed")
    return code


def _show_done(new_keys: list[ApiKey], path: Path) -> None:
    print(printable(f"done; new keys, in {path.absolute()}:") if new_keys else "done")
    for key in new_keys:
        print(key.trader or key.operator)
        print(f"  API key  {key.key}")
        if key.secret:
            print(f"  secret   {key.secret}")


def _addresses_of(venue: VenueFile) -> str:
    """Not the file's ports: the venue of another file may have them, and a deposit is never taken back."""
    if not (running := running_addresses(venue.up.directory)):
        start = command_line(["matchengine", "up", str(venue.path)])
        remedy = f"`{start}` starts it, and --addresses names another cluster"
        if running_addresses(DEFAULT_VENUE.parent):
            remedy += f"; the venue that is running uses {DEFAULT_VENUE}"
        raise ValueError(f"{venue.path}: no venue runs in {venue.up.directory}; {remedy}")
    return ",".join(running.nodes)


def _show(plan: changes.VenuePlan) -> None:
    by_subject: dict[str, list[str]] = {}
    for change in plan.changes:
        by_subject.setdefault(change.subject, []).append(change.text)
    # The accounts of a class stand together.
    for texts, subjects in groupby(by_subject, by_subject.__getitem__):
        names = [*subjects]
        print(",\n".join(", ".join(names[at : at + _IN_A_LINE]) for at in range(0, len(names), _IN_A_LINE)))
        print(*(f"  {text}" for text in texts), sep="\n")
    for note in plan.notes:
        print(printable(f"note: {note}"))
    if not (plan.changes or plan.obstacles):
        print("nothing to do")
    sys.stdout.flush()


def _ask(plan: changes.VenuePlan, *, json: bool) -> Exit:
    # With JSON, nobody has seen the difference yet.
    if json or not sys.stdin.isatty():
        complain("nothing was changed; --yes makes the changes, and --dry-run only shows them")
        return Exit.USAGE
    print(f"Make these changes at {plan.addresses}? [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() in ("y", "yes"):
        return Exit.OK
    complain("nothing was changed")
    return Exit.FAILED


def _key_row(key: ApiKey) -> dict[str, object]:
    owner = {"operator": key.operator} if key.operator else {"account": key.account, "trader": key.trader}
    return {**owner, "apiKey": key.key, "secret": key.secret}
