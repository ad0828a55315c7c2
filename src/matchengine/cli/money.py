"""``matchengine asset``, ``deposit``, ``transfer``, ``withdraw``, ``balances`` and ``bust``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Annotated, TypeAlias, TypeVar

from cyclopts import App, Parameter
from rich.table import Column, Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Account, Addresses, Flag, Json, Tls, parse_accounts, whole
from matchengine.cli.show import console, to_json
from matchengine.errors import FundingError
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.util.printable import json_line, printable
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

T = TypeVar("T")

_Source: TypeAlias = Annotated[
    str, Parameter(help="Who instructs, in up to 16 characters. With it and `--number`, a repeat moves nothing.")
]
_Number: TypeAlias = Annotated[
    int | None, whole(1, 2**63 - 1), Parameter(help="The place among the instructions of the source: 1, 2, 3, ...")
]
_Holder: TypeAlias = Annotated[int, whole(0, LAST_ACCOUNT, "ACCOUNT")]
_Reservation: TypeAlias = Annotated[int, whole(1, 2**63 - 1, "NUMBER")]

assets = App(name="asset", help="Create and list assets, and show their totals.", result_action="return_value")
withdrawals = App(name="withdraw", result_action="return_value")


def _send(addresses: str, tls: str, call: Callable[[ExchangeClient], Awaitable[T]]) -> T:
    async def in_session() -> T:
        async with ExchangeClient(addresses, tls=tls, name="money") as client:
            return await call(client)

    return run(in_session())


def _read(addresses: str, tls: str, call: Callable[[ExchangeReader], Awaitable[T]], account: int = 1) -> T:
    async def read() -> T:
        async with ExchangeReader(addresses, tls=tls, account=account) as reader:
            return await call(reader)

    return run(read())


def _table(*headers: str) -> Table:
    return Table(*(Column(each, justify="left" if each in ("asset", "source") else "right") for each in headers))


# --- assets --------------------------------------------------------------------------------


@assets.command
def add(
    symbol: str,
    /,
    *,
    decimals: Annotated[int, whole(0, MAX_DECIMALS)],
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Create an asset: a currency, a coin or a share. To do so again does no harm.

    Example: `matchengine asset add USD --decimals 2`

    Parameters
    ----------
    symbol
        Its name: up to 16 printable ASCII characters.
    decimals
        Those of its smallest unit, from 0 to 18. They never change.

    """
    _send(addresses, tls, lambda client: client.add_asset(symbol, decimals))
    print(json_line({"symbol": symbol, "decimals": decimals}) if json else f"{symbol} has {decimals} decimals")
    return Exit.OK


@assets.command(name="list")
def list_(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """List all assets.

    Example: `matchengine asset list`
    """
    found = _read(addresses, tls, ExchangeReader.assets)
    if json:
        print(json_line({"assets": [{"symbol": each.symbol, "decimals": each.decimals} for each in found]}))
        return Exit.OK
    table = _table("asset", "decimals")
    for each in found:
        table.add_row(each.symbol, str(each.decimals))
    console().print(table)
    return Exit.OK


@assets.command
def status(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show what all accounts own together, the next number of each source, open withdrawals and frozen accounts.

    Example: `matchengine asset status`
    """
    found = _read(addresses, tls, ExchangeReader.funding_status)
    if json:
        print(to_json(found))
        return Exit.OK
    totals, sources = _table("asset", "total"), _table("source", "next number")
    reserved = _table("source", "number", "account", "asset", "withdraws")
    for symbol, total in sorted(found.totals.items()):
        totals.add_row(symbol, total)
    for source, number in sorted(found.next_numbers.items()):
        sources.add_row(source, str(number))
    for each in found.withdrawals:
        reserved.add_row(each.source, str(each.number), str(each.account), each.asset, each.amount)
    console().print(totals, *(table for table in (sources, reserved) if table.rows))
    if found.frozen_accounts:
        print("frozen accounts:", *found.frozen_accounts)
    return Exit.OK


def balances(
    *,
    account: Account = 1,
    all_accounts: Flag = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show what an account owns. Open orders and withdrawals hold what is locked.

    Example: `matchengine balances --account 7`

    Parameters
    ----------
    all_accounts
        Of every account. They are read in pages, between which money may move.

    """

    async def read(reader: ExchangeReader) -> Sequence[pb.Balance]:
        return [each async for each in reader.all_balances()] if all_accounts else (await reader.balances()).balances

    found = _read(addresses, tls, read, account)
    if json:
        for each in found:
            print(to_json(each))
        return Exit.OK
    table = _table("account", "asset", "free", "locked")
    for each in found:
        table.add_row(str(each.account), each.asset, each.free, each.locked)
    console().print(table)
    return Exit.OK


# --- funding -------------------------------------------------------------------------------


def deposit(
    account: str,
    asset: str,
    amount: str,
    /,
    *,
    source: _Source = "",
    number: _Number = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Credit an account, or each of a range of accounts.

    Example: `matchengine deposit 7 USD 1000`, or in a script `matchengine deposit 7 USD 1000 --source bank --number 1`

    Exit code 0 also for a repeated number whose outcome is still kept, and 1 if the exchange refuses a deposit.

    Parameters
    ----------
    account
        Its number, or a range such as 1-30, which takes a number of the source for each account.
    asset
        Its symbol.
    amount
        A decimal number.

    """
    first = _checked_number(source, number)
    instructions = [
        fundings.deposit(each, asset, amount, source=source, number=first and first + place)
        for place, each in enumerate(parse_accounts(account))
    ]
    return _fund(addresses, tls, instructions, json=json)


def transfer(
    account: _Holder,
    to_account: Annotated[int, whole(0, LAST_ACCOUNT, "TO_ACCOUNT")],
    asset: str,
    amount: str,
    /,
    *,
    source: _Source = "",
    number: _Number = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Move free funds from one account to another.

    Example: `matchengine transfer 7 8 USD 250`

    Exit code 1 if the exchange refuses that.

    Parameters
    ----------
    account
        The one that pays.
    to_account
        The one that receives.
    asset
        Its symbol.
    amount
        A decimal number.

    """
    moving = fundings.transfer(
        account, to_account, asset, amount, source=source, number=_checked_number(source, number)
    )
    return _fund(addresses, tls, [moving], json=json)


@withdrawals.default
def withdraw(
    account: _Holder,
    asset: str,
    amount: str,
    /,
    *,
    source: _Source = "",
    number: _Number = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Lock free funds for a withdrawal, until it is posted or voided.

    Example: `matchengine withdraw 7 USD 100 --source bank --number 2`, and then `matchengine withdraw post bank 2`

    Exit code 1 if the exchange refuses that. `matchengine asset status` lists the open withdrawals.

    Parameters
    ----------
    account
        Its number.
    asset
        Its symbol.
    amount
        A decimal number.

    """
    reserving = fundings.withdraw(account, asset, amount, source=source, number=_checked_number(source, number))
    return _fund(addresses, tls, [reserving], json=json)


@withdrawals.command
def post(
    source: str, number: _Reservation, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Take the funds of a withdrawal out of the exchange, because they have been paid.

    Example: `matchengine withdraw post bank 2`

    Parameters
    ----------
    source
        That of the withdrawal.
    number
        That of the withdrawal.

    """
    return _fund(addresses, tls, [fundings.post_withdrawal(source, number)], json=json)


@withdrawals.command
def void(
    source: str, number: _Reservation, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Free the funds of a withdrawal again, because they will not be paid.

    Example: `matchengine withdraw void bank 2`

    Parameters
    ----------
    source
        That of the withdrawal.
    number
        That of the withdrawal.

    """
    return _fund(addresses, tls, [fundings.void_withdrawal(source, number)], json=json)


def _checked_number(source: str, number: int | None) -> int:
    """0 without a source."""
    if bool(source) != bool(number):
        raise ValueError("give --source and --number together; `matchengine asset status` has the next numbers")
    return number or 0


def _fund(addresses: str, tls: str, instructions: list[pb.Funding], *, json: bool) -> Exit:
    """Send the instructions, and print a line for each."""
    try:
        outcomes: Sequence[pb.FundingOutcome] = _send(addresses, tls, lambda client: client.fund(instructions))
    except FundingError as error:
        outcomes = error.outcomes
    for instruction, outcome in zip(instructions, outcomes, strict=True):
        name = f"{outcome.source} {outcome.number}"
        if outcome.reason:
            complain(f"{name}: {'as before, ' * outcome.repeated}{outcome.reason}: {outcome.text}")
        if json:
            print(to_json(outcome))
        elif not outcome.reason:
            done = _done(instruction, name)
            print(
                printable(f"{name}: done before, so nothing moves: {done}" if outcome.repeated else f"{name}: {done}")
            )
    return Exit.FAILED if any(outcome.reason for outcome in outcomes) else Exit.OK


def _done(funding: pb.Funding, name: str) -> str:
    funds, account = f"{funding.amount} {funding.asset}", f"account {funding.account}"
    return {
        pb.FUNDING_KIND_DEPOSIT: f"deposited {funds} in {account}",
        pb.FUNDING_KIND_TRANSFER: f"transferred {funds} from {account} to account {funding.to_account}",
        pb.FUNDING_KIND_WITHDRAW: f"locked {funds} of {account} until `matchengine withdraw post|void {name}`",
        pb.FUNDING_KIND_POST_WITHDRAWAL: "posted the withdrawal",
        pb.FUNDING_KIND_VOID_WITHDRAWAL: "voided the withdrawal",
    }[funding.kind]


def bust(
    trade_id: Annotated[int, whole(1, 2**64 - 1, "TRADE_ID")],
    /,
    *,
    covering_account: Annotated[int | None, whole(0, LAST_ACCOUNT)] = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Book the opposite of a trade, fees included, and tell both parties. The last price stays.

    Example: `matchengine bust 42`

    Orders that hold what a party has to give back are cancelled, the newest first. Exit code 1 if the trade is busted
    already, or if a party cannot give back what it has received even then.

    Parameters
    ----------
    trade_id
        The trade's number, as its fills have it.
    covering_account
        It takes over the lots that a party cannot give back, at the price of the trade.

    """
    _send(addresses, tls, lambda client: client.bust(trade_id, covering_account=covering_account))
    print(json_line({"busted": str(trade_id)}) if json else f"trade {trade_id} is busted")
    return Exit.OK
