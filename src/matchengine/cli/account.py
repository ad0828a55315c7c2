"""``matchengine account``: limits and positions."""

from __future__ import annotations

from typing import Annotated, cast

from cyclopts import App
from rich.table import Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console, to_json
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import LimitArguments
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

app = App(name="account", help="Limit accounts, and show what they have traded.", result_action="return_value")

_Number = Annotated[int, whole(0, 2**32 - 1, "ACCOUNT")]
_Most = Annotated[int | None, whole(0, 2**63 - 1)]


@app.command(name="set")
def set_(
    account: _Number,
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
    """Set limits of an account, in all instruments or in one.

    Example: `matchengine account set 7 --blocked`

    0 or `""` removes a limit.

    Parameters
    ----------
    account
        Its number.
    symbol
        The instrument, for the last three limits.
    blocked
        Cancel all orders of the account, and accept no new ones.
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
            await client.set_limits(account, symbol, **cast("LimitArguments", limits))
        if limits.get("max_position", "") not in ("", "0"):
            async with ExchangeReader(addresses, tls=tls) as reader:
                if not (await reader.instrument_status(symbol)).rules.positions:
                    complain(
                        f"the limit is set, but {symbol} does not book positions, so only open orders count for it; "
                        f"matchengine instrument set {symbol} --positions lets trades count from then on"
                    )

    run(send())
    return Exit.OK


@app.command
def show(account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show the limits of an account, and its positions in instruments that book them.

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
    print(f"account {account}: {_text(found.limits) or 'no limits'}")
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
