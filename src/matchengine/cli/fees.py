"""``matchengine fees``: the fee rates that accounts have instead of an instrument's."""

import asyncio
from itertools import islice
from typing import Annotated, Final

from cyclopts import App, Parameter
from rich.table import Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, parse_accounts, whole
from matchengine.cli.show import console
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.types import WHOLE_RATE
from matchengine.util.printable import json_line
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.account_fees import FEE_NAMES, own_rate
from matchengine.venue.client.arguments import FeeArguments
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

app = App(name="fees", help="Give accounts their own fee rates, and show them.", result_action="return_value")

#: As many as a client's window holds, so that no call waits for room until it times out.
_CALLS_IN_FLIGHT: Final = 64


@app.command(name="set")
def set_(
    account: str,
    symbol: str,
    /,
    *,
    maker_fee: Annotated[int | None, whole(-WHOLE_RATE, WHOLE_RATE)] = None,
    taker_fee: Annotated[int | None, whole(0, WHOLE_RATE)] = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Give an account or a range of accounts its own fee rates in an instrument or contract.

    Example: `matchengine fees set 7 GOLD --maker-fee 0 --taker-fee 300`

    The rates replace the instrument's from the next fill on, also for resting orders. A rate that you leave out stays
    as it is.

    Parameters
    ----------
    account
        The account number, or a range such as 1-1000.
    symbol
        The instrument or contract.
    maker_fee
        The maker's fee, in millionths of the notional. A negative value is a rebate.
    taker_fee
        The taker's fee, in millionths of the notional.

    """
    rates = FeeArguments()
    if maker_fee is not None:
        rates["maker_fee"] = maker_fee
    if taker_fee is not None:
        rates["taker_fee"] = taker_fee
    if not rates:
        complain("give --maker-fee, --taker-fee or both")
        return Exit.USAGE
    return _change(account, symbol, rates, addresses, tls, json=json)


@app.command
def clear(
    account: str,
    symbol: str,
    /,
    *,
    maker: Annotated[bool, Parameter(negative="")] = False,
    taker: Annotated[bool, Parameter(negative="")] = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Return an account or a range of accounts to the fee rates of an instrument or contract.

    Example: `matchengine fees clear 7 GOLD`

    Parameters
    ----------
    account
        The account number, or a range such as 1-1000.
    symbol
        The instrument or contract.
    maker
        Clear the maker rate. By default, both rates are cleared.
    taker
        Clear the taker rate.

    """
    rates = FeeArguments()
    if maker or not taker:
        rates["maker_fee"] = None
    if taker or not maker:
        rates["taker_fee"] = None
    return _change(account, symbol, rates, addresses, tls, json=json)


def _change(account: str, symbol: str, rates: FeeArguments, addresses: str, tls: str, *, json: bool) -> int:
    accounts = parse_accounts(account)

    async def send(client: ExchangeClient) -> None:
        remaining = iter(accounts)
        while group := [*islice(remaining, _CALLS_IN_FLIGHT)]:
            await asyncio.gather(*(client.set_fees(each, symbol, **rates) for each in group))

    with_client(addresses, tls, send, name="fees")
    if json:
        print(json_line({"accounts": len(accounts), "symbol": symbol, **rates}))
        return Exit.OK
    changes = (f"{name.replace('_', ' ')} {'cleared' if rate is None else rate}" for name, rate in rates.items())
    print(f"account {account} in {symbol}: {', '.join(changes)}")
    return Exit.OK


@app.command
def show(
    account: Annotated[int, whole(0, LAST_ACCOUNT, "ACCOUNT")],
    /,
    *,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show the rates that an account pays, in each instrument and contract in which it has a rate of its own.

    Example: `matchengine fees show 7`

    Rates are in millionths of the notional. `matchengine instrument status` shows the rates of an instrument.

    Parameters
    ----------
    account
        The account number.

    """
    found = with_reader(addresses, tls, ExchangeReader.account_status, account=account).fees
    if json:
        print(json_line({"account": account, "fees": [_as_json(each) for each in found]}))
    elif found:
        table = Table("symbol", "maker fee", "taker fee")
        for each in found:
            table.add_row(each.symbol, *(_cell(each, name) for name in FEE_NAMES))
        console().print(table)
    else:
        print(f"account {account} has no rates of its own")
    return Exit.OK


def _as_json(fees: pb.AccountFees) -> dict[str, object]:
    charged = {name: getattr(fees, name) for name in FEE_NAMES}
    own = {f"own_{name}": own_rate(fees, name) for name in FEE_NAMES}
    return {"symbol": fees.symbol, **charged, **own}


def _cell(fees: pb.AccountFees, name: str) -> str:
    charged = getattr(fees, name)
    own = own_rate(fees, name)
    if own is None:
        return f"{charged} (the instrument's)"
    return str(charged) if own == charged else f"{charged} (set to {own})"
