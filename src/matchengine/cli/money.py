"""``matchengine asset``, ``deposit``, ``transfer``, ``withdraw``, ``balances`` and ``bust``."""

from collections.abc import Sequence
from typing import Annotated

from cyclopts import App, Parameter
from rich.table import Column, Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import DEFAULT_ADDRESSES, Account, Addresses, Flag, Json, Tls, parse_accounts, whole
from matchengine.cli.show import console, to_json
from matchengine.errors import FundingError
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.util.printable import json_line, printable
from matchengine.util.progress import progress
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import ExchangeReader

_Source = Annotated[
    str,
    Parameter(
        help="Name of the system that requests this movement of funds, such as `bank`; up to 16 characters. "
        "With `--source` and `--number`, the command is safe to repeat: the funds move only once."
    ),
]
_Number = Annotated[
    int | None,
    whole(1, 2**63 - 1),
    Parameter(
        help="This request's sequence number at `--source`, counting up from 1. "
        "`matchengine asset status` shows the next number."
    ),
]
_Holder = Annotated[int, whole(0, LAST_ACCOUNT, "ACCOUNT")]
_Reservation = Annotated[int, whole(1, 2**63 - 1, "NUMBER")]

assets = App(name="asset", help="Create, list and redeem assets, and show their totals.", result_action="return_value")
withdrawals = App(name="withdraw", result_action="return_value")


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
    """Create an asset, such as a currency, a coin or a share. The command is safe to repeat.

    Example: `matchengine asset add USD --decimals 2`

    Parameters
    ----------
    symbol
        The asset's name: up to 16 printable ASCII characters.
    decimals
        Number of decimal places in the asset's amounts, from 0 to 18. It cannot be changed later.

    """
    with_client(addresses, tls, lambda client: client.add_asset(symbol, decimals), name="money")
    print(json_line({"symbol": symbol, "decimals": decimals}) if json else f"{symbol} has {decimals} decimals")
    return Exit.OK


@assets.command(name="list")
def list_(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """List the assets that are not redeemed.

    Example: `matchengine asset list`
    """
    found = with_reader(addresses, tls, ExchangeReader.assets)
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
    """Show each asset's total, each funding source's next sequence number, open withdrawals and frozen accounts.

    Example: `matchengine asset status`
    """
    found = with_reader(addresses, tls, ExchangeReader.funding_status)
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


@assets.command
def redeem(
    asset: str,
    price: str,
    currency: str,
    /,
    *,
    payer: Annotated[int, whole(0, LAST_ACCOUNT)],
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """End an asset's markets, pay every holder, destroy the units and retire the asset. This cannot be undone.

    Example: `matchengine asset redeem YES 1.00 USD --payer 900`

    The exit code is 1 if the exchange refuses, and then nothing has changed. Otherwise the redemption finishes even if
    you interrupt the command. Repeat it to see the progress or the outcome.

    Parameters
    ----------
    asset
        The symbol of the asset that ends.
    price
        The payment for each whole unit, as a decimal number. With 0, the asset lapses.
    currency
        The symbol of the asset in which holders are paid.
    payer
        The account that pays the holders.

    """
    with progress(f"redeeming {printable(asset)}") as show:

        def on_progress(status: pb.RedemptionStatus) -> None:
            units, left = (int(each.replace(".", "")) for each in (status.units, status.units_left))
            show(units - left, units)

        done = with_client(
            addresses,
            tls,
            lambda client: client.redeem(asset, price, currency, payer, on_progress=on_progress),
            name="money",
        )
    print(to_json(done) if json else printable(_redeemed(done)))
    return Exit.OK


def _redeemed(done: pb.RedemptionStatus) -> str:
    holders = f"{done.holders} holder{'' if done.holders == 1 else 's'}"
    text = (
        f"redeemed {done.units} {done.asset} at {done.price} {done.currency}: "
        f"account {done.payer} paid {done.paid} {done.currency} to {holders}"
    )
    return f"done before: {text}" if done.repeated else text


def balances(
    *,
    account: Account = 1,
    all_accounts: Flag = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show an account's balances. Locked funds are reserved for open orders and withdrawals.

    Example: `matchengine balances --account 7`

    Parameters
    ----------
    all_accounts
        Show the balances of every account. The balances are read in several requests, so they may not all be from the
        same moment.

    """

    async def read(reader: ExchangeReader) -> Sequence[pb.Balance]:
        return [each async for each in reader.all_balances()] if all_accounts else (await reader.balances()).balances

    found = with_reader(addresses, tls, read, account=account)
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
    """Deposit funds into an account, or into each account in a range.

    Example: `matchengine deposit 7 USD 1000`, or in a script `matchengine deposit 7 USD 1000 --source bank --number 1`

    The exit code is 1 if the exchange rejects a deposit. Repeating a successful deposit with the same source and number
    exits with 0, as long as the exchange still remembers the outcome.

    Parameters
    ----------
    account
        The account number, or a range such as 1-30. For a range, each account uses one sequence number, starting at
        `--number`.
    asset
        The asset's symbol.
    amount
        The amount, as a decimal number.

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
    """Move funds from one account to another. Locked funds cannot be moved.

    Example: `matchengine transfer 7 8 USD 250`

    The exit code is 1 if the exchange rejects the transfer.

    Parameters
    ----------
    account
        The account to debit.
    to_account
        The account to credit.
    asset
        The asset's symbol.
    amount
        The amount, as a decimal number.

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
    """Start a withdrawal, which locks its funds until it is posted or voided.

    Example: `matchengine withdraw 7 USD 100 --source bank --number 2`, and then `matchengine withdraw post bank 2`

    The exit code is 1 if the exchange rejects the withdrawal. `matchengine asset status` lists the open withdrawals.

    Parameters
    ----------
    account
        The account number.
    asset
        The asset's symbol.
    amount
        The amount, as a decimal number.

    """
    reserving = fundings.withdraw(account, asset, amount, source=source, number=_checked_number(source, number))
    return _fund(addresses, tls, [reserving], json=json)


@withdrawals.command
def post(
    source: str, number: _Reservation, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Complete a withdrawal that has been paid out, which removes its funds from the exchange.

    Example: `matchengine withdraw post bank 2`

    Parameters
    ----------
    source
        The withdrawal's source, as shown by `matchengine asset status`.
    number
        The withdrawal's sequence number within that source.

    """
    return _fund(addresses, tls, [fundings.post_withdrawal(source, number)], json=json)


@withdrawals.command
def void(
    source: str, number: _Reservation, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Cancel a withdrawal that will not be paid out, which unlocks its funds.

    Example: `matchengine withdraw void bank 2`

    Parameters
    ----------
    source
        The withdrawal's source, as shown by `matchengine asset status`.
    number
        The withdrawal's sequence number within that source.

    """
    return _fund(addresses, tls, [fundings.void_withdrawal(source, number)], json=json)


def _checked_number(source: str, number: int | None) -> int:
    """0 without a source."""
    if bool(source) != bool(number):
        raise ValueError("give --source and --number together; `matchengine asset status` shows the next numbers")
    return number or 0


def _fund(addresses: str, tls: str, instructions: list[pb.Funding], *, json: bool) -> Exit:
    """Send the instructions, and print a line for each."""
    try:
        outcomes: Sequence[pb.FundingOutcome] = with_client(
            addresses, tls, lambda client: client.fund(instructions), name="money"
        )
    except FundingError as error:
        outcomes = error.outcomes
    for instruction, outcome in zip(instructions, outcomes, strict=True):
        name = f"{outcome.source} {outcome.number}"
        if outcome.reason:
            reason = f"as before, {outcome.reason}" if outcome.repeated else outcome.reason
            complain(f"{name}: {reason}: {outcome.text}")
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
    """Reverse a trade, including its fees, and notify both parties. The last price does not change.

    Example: `matchengine bust 42`

    If the funds that a party must return are locked by open orders, those orders are cancelled, newest first. The exit
    code is 1 if the trade is already busted, or if a party still cannot return what it received.

    Parameters
    ----------
    trade_id
        The trade id, as shown in the trade's fills.
    covering_account
        If a party cannot return everything that it received, this account makes up the shortfall at the trade's price.

    """
    with_client(addresses, tls, lambda client: client.bust(trade_id, covering_account=covering_account), name="money")
    print(json_line({"busted": str(trade_id)}) if json else f"trade {trade_id} is busted")
    return Exit.OK
