"""``matchengine account``: limits, freezes and positions."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, cast

from cyclopts import App, Parameter
from rich.table import Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.limits_file import check_limits, read_limits
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, parse_accounts, whole
from matchengine.cli.show import console, to_json
from matchengine.util.printable import json_line
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import LimitArguments, LimitsChange
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.feed_batches import instrument_of

app = App(
    name="account", help="Limit and freeze accounts, and show what they have traded.", result_action="return_value"
)

_Number = Annotated[int, whole(0, 2**32 - 1, "ACCOUNT")]
_Most = Annotated[int | None, whole(0, 2**63 - 1)]


@app.command(name="set")
def set_(
    account: str,
    symbol: str = "",
    /,
    *,
    blocked: bool | None = None,
    group: Annotated[int | None, whole(0, 2**32 - 1)] = None,
    max_orders: _Most = None,
    max_rate: _Most = None,
    max_order_quantity: str | None = None,
    max_order_amount: str | None = None,
    max_position: str | None = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
) -> int:
    """Set limits of an account or of a range of accounts, in all instruments or in one.

    Example: `matchengine account set 7 --blocked`

    0 removes a count or a group, and `""` one of the last three limits.

    Parameters
    ----------
    account
        Its number, or a range such as 1-1000.
    symbol
        The instrument, for the last three limits.
    blocked
        Cancel all orders of the account, and accept no new ones. `matchengine account freeze` stops its withdrawals.
    group
        Accounts of one group are one owner for self-trade prevention.
    max_orders
        Open orders.
    max_rate
        New orders and changes in one second.
    max_order_quantity
        Quantity of one order.
    max_order_amount
        Price times quantity of one order.
    max_position
        The largest position, long or short. Trades only count if the instrument books
        positions (`matchengine instrument set ACME --positions`).

    """
    accounts = parse_accounts(account)
    given = {
        "blocked": blocked,
        "group": group,
        "max_orders": max_orders,
        "max_rate": max_rate,
        "max_order_quantity": max_order_quantity,
        "max_order_amount": max_order_amount,
        "max_position": max_position,
    }
    limits = {name: value for name, value in given.items() if value is not None}
    if not limits:
        complain("give at least one limit, for example --blocked")
        return Exit.USAGE

    async def send() -> None:
        async with ExchangeClient(addresses, tls=tls, name="account") as client:
            # Older nodes have only this call.
            if len(accounts) == 1:
                await client.set_limits(accounts[0], symbol, **cast("LimitArguments", limits))
            else:
                changes = ({"account": each, "symbol": symbol, **limits} for each in accounts)
                await client.set_many_limits(cast("Iterable[LimitsChange]", changes))
        if max_position:
            async with ExchangeReader(addresses, tls=tls) as reader:
                await _warn_unless_booked(reader, symbol)

    run(send())
    return Exit.OK


async def _warn_unless_booked(reader: ExchangeReader, symbol: str) -> None:
    """Say if a limit of positions misses the trades in an instrument."""
    if not (await reader.instrument_status(symbol)).rules.positions:
        complain(
            f"the limit is set, but {symbol} does not book positions, so only open orders count for it; "
            f"matchengine instrument set {symbol} --positions lets trades count from then on"
        )


@app.command(name="import")
def import_(
    file: Path,
    /,
    *,
    ignore_column: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Set the limits in a CSV file.

    Example: `matchengine account import limits.csv`

    The columns are `account`, `symbol`, and any options of `account set`, such as `max_position`. An empty cell leaves
    a limit as it is, and `none` removes it. A file with a mistake sets nothing.

    Parameters
    ----------
    file
        With a header, and a row for each account, or for each account and instrument.
    ignore_column
        A column that is no limit, such as the name of a client. Can be repeated.

    """
    changes = read_limits(file, ignore_column)

    async def send() -> None:
        async with ExchangeReader(addresses, tls=tls) as reader:
            listed = (each for each in (await reader.instruments()).instruments if not each.delisted)
            check_limits(file, changes, {each.symbol: instrument_of(each) for each in listed})
            async with ExchangeClient(addresses, tls=tls, name="account") as client:
                await client.set_many_limits(changes.values())
            for symbol in sorted({each["symbol"] for each in changes.values() if each.get("max_position")}):
                await _warn_unless_booked(reader, symbol)

    run(send())
    rows, accounts = len(changes), len({each["account"] for each in changes.values()})
    print(
        json_line({"rows": rows, "accounts": accounts}) if json else f"limits set; rows: {rows}, accounts: {accounts}"
    )
    return Exit.OK


@app.command
def freeze(account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Refuse the withdrawals and outgoing transfers of an account, until it is unfrozen.

    Example: `matchengine account freeze 7`

    The account can still trade, unless it is blocked as well. Its open withdrawals are listed, because they can still
    be posted: stop them at the bank, and void them.

    Parameters
    ----------
    account
        Its number.

    """

    async def send() -> pb.FundingStatusResponse:
        async with ExchangeClient(addresses, tls=tls, name="account") as client:
            await client.freeze(account)
        async with ExchangeReader(addresses, tls=tls) as reader:
            return await reader.funding_status()

    withdrawals = [each for each in run(send()).withdrawals if each.account == account]
    if json:
        open_ones = [{"source": each.source, "number": str(each.number)} for each in withdrawals]
        print(json_line({"account": account, "frozen": True, "open_withdrawals": open_ones}))
        return Exit.OK
    print(
        f"account {account} is frozen; to stop its trading as well, run `matchengine account set {account} --blocked`"
    )
    for each in withdrawals:
        name = f"{each.source} {each.number}"
        print(f"{each.amount} {each.asset} can still leave it, until `matchengine withdraw void {name}`")
    return Exit.OK


@app.command
def unfreeze(
    account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Allow the withdrawals and transfers of a frozen account again.

    Example: `matchengine account unfreeze 7`

    Parameters
    ----------
    account
        Its number.

    """

    async def send() -> None:
        async with ExchangeClient(addresses, tls=tls, name="account") as client:
            await client.unfreeze(account)

    run(send())
    print(json_line({"account": account, "frozen": False}) if json else f"account {account} is not frozen")
    return Exit.OK


@app.command
def show(account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show the limits of an account, whether it is frozen, and its positions in instruments that book them.

    Example: `matchengine account show 7`

    The average prices follow `at`. Cash is what the account has received less what it has paid, with the fees.

    Parameters
    ----------
    account
        Its number.

    """

    async def read() -> pb.AccountResponse:
        async with ExchangeReader(addresses, tls=tls, account=account) as reader:
            return await reader.account_status()

    found = run(read())
    if json:
        print(to_json(found))
        return Exit.OK
    print(f"account {account}: {'frozen, ' * found.frozen}{_text(found.limits) or 'no limits'}")
    if found.positions:
        table = Table("symbol", "position", "bought", "at", "sold", "at", "fees", "cash", "limits")
        for each in found.positions:
            trades = (each.bought, each.bought_avg_px, each.sold, each.sold_avg_px, each.fees, each.cash)
            symbol = f"{each.symbol}{' (delisted)' if each.delisted else ''}"
            table.add_row(symbol, each.quantity, *trades, _text(each.limits))
        console().print(table)
    return Exit.OK


def _text(limits: pb.AccountLimits) -> str:
    return ", ".join(f"{field.name.replace('_', ' ')} {value}" for field, value in limits.ListFields())
