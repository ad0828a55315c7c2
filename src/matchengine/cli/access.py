"""``matchengine access``: which accounts traders may act for, and keys of web clients."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Annotated

from cyclopts import App
from rich.table import Table

from matchengine.cli.exits import Exit, complain, missing_package
from matchengine.cli.loop import run
from matchengine.cli.options import (
    DEFAULT_ADDRESSES,
    DEFAULT_WEB_KEYS,
    Addresses,
    Json,
    Tls,
    WebKeys,
    whole,
)
from matchengine.cli.show import console, to_json
from matchengine.errors import RefusedError
from matchengine.exchange.grants import LAST_ACCOUNT, AccountRange, account_range
from matchengine.exchange.levels import EVERY_ROUTE_LEVEL
from matchengine.gateways.web.keys import issue_key, read_keys, remove_key
from matchengine.gateways.web.signatures import ApiKey, parse_public_key
from matchengine.replication.client.admin import at_leader
from matchengine.util.printable import json_line, printable
from matchengine.util.user_files import read_text
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

app = App(
    name="access",
    help="Grant accounts to traders, make keys for web clients, and revoke them.",
    result_action="return_value",
)


@app.command
def grant(trader: str, /, *accounts: str, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "") -> int:
    """Let a trader act for more accounts.

    Example: `matchengine access grant alice 7 100-199`

    Parameters
    ----------
    trader
        The name in its certificate.
    accounts
        Numbers, ranges, or `all`.

    """
    ranges = _ranges(accounts)
    _change(addresses, tls, lambda client: client.grant(trader, ranges))
    return Exit.OK


@app.command
def revoke(
    trader: str,
    /,
    *accounts: str,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    keys: WebKeys = DEFAULT_WEB_KEYS,
) -> int:
    """Take accounts from a trader, also in the gateways.

    Example: `matchengine access revoke alice 100-149`, or `matchengine access revoke alice all`

    Web keys that were made for the trader stop working for these accounts. Keys without a trader go on, and are named.

    Its open orders stay; `matchengine cancel-all --account ACCOUNT` cancels them. With `--after 0` this revokes a
    cancellation that the trader has asked for, which would otherwise cancel the orders of the next trader.

    Parameters
    ----------
    trader
        The name in its certificate.
    accounts
        Numbers, ranges, or `all`.

    """
    ranges = _ranges(accounts)
    had = [each for found in run(_grants(addresses, tls, trader)).traders for each in found.accounts]
    _change(addresses, tls, lambda client: client.revoke(trader, ranges))
    shared = ((max(each.first, first), min(each.last, last)) for each in had for first, last in ranges)
    if revoked := [(first, last) for first, last in shared if first <= last]:
        _name_keys_without_trader(keys, revoked)
    else:
        complain(f"trader {trader} had none of these accounts; `matchengine access list` shows who has them")
    return Exit.OK


@app.command
def key(
    account: Annotated[int | None, whole(0, 2**32 - 1, "ACCOUNT")] = None,
    /,
    *,
    trader: str = "",
    operator: str = "",
    public_key: Path | None = None,
    keys: WebKeys = DEFAULT_WEB_KEYS,
    json: Json = False,
) -> int:
    """Make a key with which a web client trades for an account or operates the market, and print it with its secret.

    Example: `matchengine access key 7 --trader alice`, or `matchengine access key --operator teacher`

    A running `matchengine web` with the same file accepts it at once.

    Parameters
    ----------
    account
        Its number.
    trader
        The key works only while the account is granted to this trader. Without one, it works until `revoke-key`.
    operator
        The key is for the operator of this name. It has no account, and cannot trade.
    public_key
        A file with an Ed25519 public key in PEM. The client signs with its private key, and gets no secret.

    """
    if (account is None) != bool(operator):
        raise ValueError("give either ACCOUNT or --operator NAME")
    pem = _public_key_in(public_key) if public_key else ""
    issued = issue_key(keys, account or 0, trader, public_key=pem, operator=operator)
    if json:
        print(json_line({**_row(issued), "secret": issued.secret}))
        return Exit.OK
    owner = {"operator": operator} if operator else {"account": str(account)}
    lines = {**owner, "API key": issued.key, "secret": issued.secret, "file": keys.absolute(), "trader": trader}
    print("\n".join(f"{name:8} {value}" for name, value in lines.items() if value))
    return Exit.OK


@app.command(name="keys")
def list_keys(*, keys: WebKeys = DEFAULT_WEB_KEYS, json: Json = False) -> int:
    """Show the keys of web clients with their accounts and traders, or their operators, without their secrets.

    Example: `matchengine access keys`
    """
    found = read_keys(keys)
    if json:
        print(json_line({"keys": [_row(each) for each in found]}))
        return Exit.OK
    # Not a table, which would cut the keys to fit the terminal.
    for each in found:
        trader = "" if each.operator else f", trader {each.trader}" if each.trader else ", no trader"
        print(printable(f"{each.key}  {each.owner}{trader}{', Ed25519' if each.public_key else ''}"))
    return Exit.OK


@app.command
def revoke_key(api_key: str, /, *, keys: WebKeys = DEFAULT_WEB_KEYS) -> int:
    """Take a key from a web client.

    Example: `matchengine access revoke-key API_KEY`

    Gateways with the same file refuse it at once, and its user data streams get no more events. Open orders stay.

    Parameters
    ----------
    api_key
        The key, not its secret.

    """
    print(f"revoked a key of {remove_key(keys, api_key).owner}")
    return Exit.OK


@app.command(name="list")
def list_(trader: str = "", /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show which accounts traders may act for.

    Example: `matchengine access list`

    Parameters
    ----------
    trader
        Only this one.

    """
    found = run(_grants(addresses, tls, trader))
    if json:
        print(to_json(found))
        return Exit.OK
    table = Table("trader", "accounts")
    for each in found.traders:
        table.add_row(each.trader, " ".join(map(_text, each.accounts)))
    console().print(table)
    return Exit.OK


def _public_key_in(path: Path) -> str:
    text = read_text(path)
    try:
        return parse_public_key(text)
    except ModuleNotFoundError as error:
        raise missing_package(error, "web") from error
    except ValueError as error:
        raise ValueError(f"--public-key {path}: {error}") from None


def _row(key: ApiKey) -> dict[str, object]:
    more = {"operator": key.operator, "publicKey": key.public_key}
    row: dict[str, object] = {"account": None if key.operator else key.account, "apiKey": key.key, "trader": key.trader}
    return row | {name: value for name, value in more.items() if value}


async def _grants(addresses: str, tls: str, trader: str) -> pb.GrantsResponse:
    async with ExchangeReader(addresses, tls=tls) as reader:
        return await reader.grants(trader)


def _change(addresses: str, tls: str, change: Callable[[ExchangeClient], Awaitable[None]]) -> None:
    """Change grants, and warn if they do not hold on every route of this cluster."""

    async def send() -> int:
        async with ExchangeClient(addresses, tls=tls, name="access") as client:
            await change(client)
        status = await at_leader(addresses, tls, lambda admin, leader: admin.status(leader))
        return status.active_levels.machine

    if run(send()) < EVERY_ROUTE_LEVEL:
        complain(
            f"below machine level {EVERY_ROUTE_LEVEL}, clients of gateways are not held to grants, and answers have "
            "the reports of other accounts; `matchengine cluster upgrade` raises the level"
        )
    elif not tls:
        complain("this cluster has no certificates, so grants hold only for web keys that were made for a trader")


def _name_keys_without_trader(path: Path, revoked: Sequence[AccountRange]) -> None:
    """Warn of the keys that go on trading for revoked accounts: the trader may be the one who has them."""
    try:
        found = read_keys(path)
    except (OSError, RefusedError) as error:
        complain(f"the accounts are revoked, but keys without a trader could not be looked for: {error}")
        return
    for each in found:
        if not (each.trader or each.operator) and any(first <= each.account <= last for first, last in revoked):
            complain(
                f"a key of account {each.account} has no trader, and still works; "
                f"`matchengine access revoke-key {each.key}` ends it"
            )


def _text(accounts: pb.AccountRange) -> str:
    if accounts == pb.AccountRange(last=LAST_ACCOUNT):
        return "all"
    return str(accounts.first) if accounts.first == accounts.last else f"{accounts.first}-{accounts.last}"


def _ranges(texts: Sequence[str]) -> list[AccountRange]:
    if not texts:
        raise ValueError("ACCOUNTS: give numbers such as 7, ranges such as 100-199, or `all`")
    return [_range(text) for text in texts]


def _range(text: str) -> AccountRange:
    found = (0, LAST_ACCOUNT) if text == "all" else account_range(text)
    if found is None:
        raise ValueError(f"ACCOUNTS: {text[:40]!r} is not an account, a range such as 100-199, or `all`")
    return found
