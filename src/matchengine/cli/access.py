"""``matchengine access``: which accounts traders may act for, and keys of web clients."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Annotated

from cyclopts import App
from rich.table import Table

from matchengine.cli.exits import Exit
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, DEFAULT_WEB_KEYS, Addresses, Json, Tls, WebKeys, whole
from matchengine.cli.show import console, to_json
from matchengine.client.exchange import ExchangeClient, ExchangeReader
from matchengine.exchange.grants import LAST_ACCOUNT, AccountRange
from matchengine.printable import json_line
from matchengine.v1 import exchange_pb2 as pb
from matchengine.web.keys import issue_key, remove_key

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
    return _change(addresses, tls, lambda client: client.grant(trader, ranges))


@app.command
def revoke(trader: str, /, *accounts: str, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "") -> int:
    """Take accounts from a trader.

    Example: `matchengine access revoke alice 100-149`, or `matchengine access revoke alice all`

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
    return _change(addresses, tls, lambda client: client.revoke(trader, ranges))


@app.command
def key(
    account: Annotated[int, whole(0, 2**32 - 1, "ACCOUNT")], /, *, keys: WebKeys = DEFAULT_WEB_KEYS, json: Json = False
) -> int:
    """Make a key with which a web client trades for an account, and print it with its secret.

    Example: `matchengine access key 7`

    A running `matchengine web` with the same file accepts it at once.

    Parameters
    ----------
    account
        Its number.

    """
    issued = issue_key(keys, account)
    if json:
        print(json_line({"account": account, "apiKey": issued.key, "secret": issued.secret}))
    else:
        print(f"account  {account}\nAPI key  {issued.key}\nsecret   {issued.secret}\nfile     {keys.absolute()}")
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
    print(f"revoked a key of account {remove_key(keys, api_key).account}")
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

    async def read() -> pb.GrantsResponse:
        async with ExchangeReader(addresses, tls=tls) as reader:
            return await reader.grants(trader)

    found = run(read())
    if json:
        print(to_json(found))
        return Exit.OK
    table = Table("trader", "accounts")
    for each in found.traders:
        table.add_row(each.trader, " ".join(map(_text, each.accounts)))
    console().print(table)
    return Exit.OK


def _change(addresses: str, tls: str, change: Callable[[ExchangeClient], Awaitable[None]]) -> int:
    async def send() -> None:
        async with ExchangeClient(addresses, tls=tls, name="access") as client:
            await change(client)

    run(send())
    return Exit.OK


def _text(accounts: pb.AccountRange) -> str:
    if accounts == pb.AccountRange(last=LAST_ACCOUNT):
        return "all"
    return str(accounts.first) if accounts.first == accounts.last else f"{accounts.first}-{accounts.last}"


def _ranges(texts: Sequence[str]) -> list[AccountRange]:
    if not texts:
        raise ValueError("ACCOUNTS: give numbers such as 7, ranges such as 100-199, or `all`")
    return [_range(text) for text in texts]


def _range(text: str) -> AccountRange:
    if text == "all":
        return 0, LAST_ACCOUNT
    parts = text.split("-")
    if len(parts) > 2 or not all(_is_account(part) for part in parts):
        raise ValueError(f"ACCOUNTS: {text[:40]!r} is not an account, a range such as 100-199, or `all`")
    return int(parts[0]), int(parts[-1])


def _is_account(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 10 and int(text) <= LAST_ACCOUNT
