"""``matchengine account``: limits, freezes and positions."""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, cast

from cyclopts import App, Parameter
from rich.table import Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.limits_file import check_limits, read_limits
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, parse_accounts, whole
from matchengine.cli.show import console, to_json
from matchengine.util.printable import json_line
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import LimitArguments, LimitsChange
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.feed_batches import instrument_of

app = App(
    name="account", help="Set limits on accounts, freeze them, and show their positions.", result_action="return_value"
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
    """Set the limits of an account or a range of accounts, for all instruments or for one.

    Example: `matchengine account set 7 --blocked`

    To remove `--group`, `--max-orders` or `--max-rate`, set it to 0. To remove one of the other limits, set it to `""`.

    Parameters
    ----------
    account
        The account number, or a range such as 1-1000.
    symbol
        The instrument that `--max-order-quantity`, `--max-order-amount` and `--max-position` apply to.
    blocked
        Cancel all orders of the account and reject new orders. To stop withdrawals, use `matchengine account freeze`.
    group
        Accounts in the same group count as one owner for self-trade prevention.
    max_orders
        Maximum number of open orders.
    max_rate
        Maximum number of new orders and amendments per second.
    max_order_quantity
        Maximum quantity of an order.
    max_order_amount
        Maximum notional (price times quantity) of an order.
    max_position
        Maximum position, long or short. The instrument tracks positions from then on.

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

    async def send(client: ExchangeClient) -> None:
        # The refusal of a single change need not count the changes that were made.
        if len(accounts) == 1:
            await client.set_limits(accounts[0], symbol, **cast("LimitArguments", limits))
        else:
            changes = ({"account": each, "symbol": symbol, **limits} for each in accounts)
            await client.set_many_limits(cast("Iterable[LimitsChange]", changes))

    with_client(addresses, tls, send, name="account")
    return Exit.OK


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
    """Set account limits from a CSV file.

    Example: `matchengine account import limits.csv`

    The columns are `account`, `symbol`, and any options of `account set`, such as `max_position`. An empty cell leaves
    a limit unchanged, and `none` removes it. If the file contains an error, no limit is set.

    Parameters
    ----------
    file
        A CSV file with a header, and one row per account or per account and instrument.
    ignore_column
        Ignore this column, for example one that contains the client's name. Can be repeated.

    """
    changes = read_limits(file, ignore_column)

    async def send(reader: ExchangeReader) -> None:
        listed = (await reader.instruments(listed_only=True)).instruments
        check_limits(file, changes, {each.symbol: instrument_of(each) for each in listed})
        async with ExchangeClient(addresses, tls=tls, name="account") as client:
            await client.set_many_limits(changes.values())

    with_reader(addresses, tls, send)
    rows, accounts = len(changes), len({each["account"] for each in changes.values()})
    print(
        json_line({"rows": rows, "accounts": accounts}) if json else f"limits set; rows: {rows}, accounts: {accounts}"
    )
    return Exit.OK


@app.command
def freeze(account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Stop money from leaving an account until it is unfrozen.

    Example: `matchengine account freeze 7`

    Its withdrawals, outgoing transfers and spot orders are rejected, and its open spot orders are cancelled. In a
    contract it can only reduce. The command lists the account's open withdrawals, because they can still be posted:
    stop them at the bank, and then void them.

    Parameters
    ----------
    account
        The account number.

    """
    with_client(addresses, tls, lambda client: client.freeze(account), name="account")
    funding = with_reader(addresses, tls, ExchangeReader.funding_status)
    withdrawals = [each for each in funding.withdrawals if each.account == account]
    if json:
        open_ones = [{"source": each.source, "number": str(each.number)} for each in withdrawals]
        print(json_line({"account": account, "frozen": True, "open_withdrawals": open_ones}))
        return Exit.OK
    print(f"account {account} is frozen")
    for each in withdrawals:
        name = f"{each.source} {each.number}"
        print(f"{each.amount} {each.asset} can still leave it, until `matchengine withdraw void {name}`")
    return Exit.OK


@app.command
def unfreeze(
    account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Allow a frozen account to withdraw, transfer and trade again. A block stays.

    Example: `matchengine account unfreeze 7`

    Parameters
    ----------
    account
        The account number.

    """
    with_client(addresses, tls, lambda client: client.unfreeze(account), name="account")
    print(json_line({"account": account, "frozen": False}) if json else f"account {account} is not frozen")
    return Exit.OK


@app.command
def show(account: _Number, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show an account's limits, whether it is frozen, and its positions in instruments that track positions.

    Example: `matchengine account show 7`

    The `at` columns show average prices. `cash` is what the account has received minus what it has paid, including
    fees.

    Parameters
    ----------
    account
        The account number.

    """
    found = with_reader(addresses, tls, ExchangeReader.account_status, account=account)
    if json:
        print(to_json(found))
        return Exit.OK
    state = _text(found.limits) or "no limits"
    if found.frozen:
        state = f"frozen, {state}"
    print(f"account {account}: {state}")
    if found.positions:
        table = Table("symbol", "position", "bought", "at", "sold", "at", "fees", "cash", "limits")
        for each in found.positions:
            trades = (each.bought, each.bought_avg_px, each.sold, each.sold_avg_px, each.fees, each.cash)
            symbol = f"{each.symbol}{' (delisted)' if each.delisted else ''}"
            table.add_row(symbol, each.quantity, *trades, _text(each.limits))
        console().print(table)
    for profit in found.redeemed_profits:
        print(f"redeemed markets: cash {profit.cash} {profit.quote}, positions worth {profit.worth} {profit.currency}")
    return Exit.OK


def _text(limits: pb.AccountLimits) -> str:
    return ", ".join(f"{field.name.replace('_', ' ')} {value}" for field, value in limits.ListFields())
