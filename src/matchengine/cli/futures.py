"""``matchengine futures``, with the commands about an account's wallet, positions and settings."""

from collections.abc import Sequence
from typing import Annotated, Final, Literal

from cyclopts import App
from rich.table import Column, Table

from matchengine.cli import contracts
from matchengine.cli.calls import with_reader
from matchengine.cli.exits import Exit
from matchengine.cli.options import DEFAULT_ADDRESSES, Account, Addresses, Json, Tls, whole
from matchengine.cli.orders import POSITION_SIDES, OrderClient, PositionSideName
from matchengine.cli.past import AllAccounts, Csv, From, Symbol, To, paging, print_pages, row_printer
from matchengine.cli.rows import FUTURES_CSV, FUTURES_TABLE
from matchengine.cli.show import console, open_order_line, to_json
from matchengine.util.printable import printable
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import FuturesPosition, PositionsResponse
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.history_pages import futures_of
from matchengine.venue.decoder.words import position_side_name

app = App(
    name="futures",
    help="Trade perpetual futures on margin, and manage their contracts; see docs/reference/futures.md.",
    result_action="return_value",
)
app.command(contracts.list_, name="list")
app.command(contracts.add)
app.command(contracts.mark)
app.command(contracts.funding_rate)
app.command(contracts.exempt)

_POSITION_NUMBERS: Final = ("quantity", "entry", "mark", "liquidation", "profit", "leverage", "isolated wallet")


# --- reading -------------------------------------------------------------------------------


@app.command
def wallet(*, account: Account = 1, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show an account's futures wallet, its settings and its positions.

    Example: `matchengine futures wallet --account 7`

    `available` is what new orders can use, and `withdrawable` is what can be transferred to the spot balance.
    """
    found = with_reader(addresses, tls, ExchangeReader.wallet, account=account)
    if json:
        print(to_json(found))
        return Exit.OK
    if not found.asset:
        print("no contract is listed; `matchengine futures add` creates one")
        return Exit.OK
    exemption = ", exempt from margin" if found.exempt else ""
    print(f"account {account}: {'hedge' if found.hedge_mode else 'one-way'} mode{exemption}")
    amounts = Table("", Column(found.asset, justify="right"))
    amounts.add_row("wallet", found.wallet)
    amounts.add_row("unrealised profit", found.unrealized_profit)
    amounts.add_row("position margin", found.position_margin)
    amounts.add_row("order margin", found.order_margin)
    amounts.add_row("maintenance margin", found.maintenance_margin)
    amounts.add_row("available", found.available)
    amounts.add_row("withdrawable", found.withdrawable)
    settings = Table("symbol", "margin", Column("leverage", justify="right"), Column("max notional", justify="right"))
    for each in found.settings:
        settings.add_row(each.symbol, "isolated" if each.isolated else "cross", f"{each.leverage}x", each.max_notional)
    console().print(amounts, settings)
    if found.positions:
        console().print(_position_table(found.positions))
    return Exit.OK


@app.command
def positions(symbol: str, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show the positions and conditional orders of all accounts in a contract.

    Example: `matchengine futures positions BTCUSDT-PERP`

    With certificates, this requires the admin role. With `--json`, each line is one page.

    Parameters
    ----------
    symbol
        The contract.

    """

    async def read(reader: ExchangeReader) -> list[PositionsResponse]:
        return [page async for page in reader.position_pages(symbol)]

    pages = with_reader(addresses, tls, read)
    if json:
        for page in pages:
            print(to_json(page))
        return Exit.OK
    console().print(_position_table([position for page in pages for position in page.positions]))
    for page in pages:
        for order in page.conditional_orders:
            print(open_order_line(order))
    return Exit.OK


def _position_table(held: Sequence[FuturesPosition]) -> Table:
    table = Table("account", "symbol", "side", *(Column(name, justify="right") for name in _POSITION_NUMBERS))
    for position in held:
        can_be_liquidated = bool(position.liquidation_price.strip("0."))
        table.add_row(
            str(position.account),
            position.symbol,
            position_side_name(position.position_side),
            position.quantity,
            position.entry_price,
            position.mark_price,
            position.liquidation_price if can_be_liquidated else "",
            position.unrealized_profit,
            f"{position.leverage}x",
            position.isolated_wallet if position.isolated else "",
        )
    return table


@app.command
def history(
    *,
    symbol: Symbol = "",
    from_: From = None,
    to: To = None,
    account: Account = 1,
    all_accounts: AllAccounts = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Print an account's orders, fills and events in futures, each with the position and the wallet after it.

    Example: `matchengine futures history --account 7 --from today`

    Each row changes the wallet by `amount` minus `fee`. The exit code is 1 if some reports are no longer retained.
    """
    bounds = paging(from_, to, None)
    print_rows = row_printer(FUTURES_TABLE, FUTURES_CSV, json=json, csv=csv)

    def print_page(page: ReportPage) -> None:
        print_rows([report for report in page.reports if report.HasField("futures")] if json else futures_of(page))

    async def read(reader: ExchangeReader) -> Exit:
        pages = reader.pages(reader.past_reports, symbol=symbol, all_accounts=all_accounts, packed=not json, **bounds)
        return await print_pages(pages, print_page, "older reports")

    return with_reader(addresses, tls, read, account=account)


# --- money and settings --------------------------------------------------------------------


@app.command
def transfer(
    amount: str, /, *, account: Account = 1, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Move money from an account's spot balance to its futures wallet, or back.

    Example: `matchengine futures transfer 1000`, or back with `matchengine futures transfer -250`

    The exit code is 1 if the exchange rejects the transfer.

    Parameters
    ----------
    amount
        The amount of the contracts' asset. If it is below 0, the money returns to the spot balance.

    """
    command = pb.Command(account=account, futures_transfer=pb.FuturesTransfer(amount=amount))
    return _send(addresses, tls, command, f"transfer {amount}", json=json)


@app.command
def leverage(
    symbol: str,
    leverage: Annotated[int, whole(0, 2**31 - 1, "LEVERAGE")],
    /,
    *,
    account: Account = 1,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Set an account's leverage in a contract.

    Example: `matchengine futures leverage BTCUSDT-PERP 10`

    The exit code is 1 if the exchange rejects the change.

    Parameters
    ----------
    symbol
        The contract.
    leverage
        From 1 up to the highest leverage of the contract's brackets.

    """
    command = pb.Command(account=account, symbol=symbol, set_leverage=pb.SetLeverage(leverage=leverage))
    return _send(addresses, tls, command, f"leverage {leverage} in {symbol}", json=json)


@app.command
def margin_type(
    symbol: str,
    margin: Literal["cross", "isolated"],
    /,
    *,
    account: Account = 1,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Choose cross or isolated margin for an account in a contract.

    Example: `matchengine futures margin-type BTCUSDT-PERP isolated`

    The exit code is 1 if the type is unchanged, or if the account has an order or a position in the contract.

    Parameters
    ----------
    symbol
        The contract.
    margin
        With `cross`, a liquidation costs the whole cross wallet. With `isolated`, it costs the position's own wallet.

    """
    setting = pb.SetMarginType(isolated=margin == "isolated")
    command = pb.Command(account=account, symbol=symbol, set_margin_type=setting)
    return _send(addresses, tls, command, f"{margin} margin in {symbol}", json=json)


@app.command
def position_mode(
    mode: Literal["one-way", "hedge"],
    /,
    *,
    account: Account = 1,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Choose one-way or hedge mode for an account in all contracts.

    Example: `matchengine futures position-mode hedge`

    The exit code is 1 if the mode is unchanged, or if the account has an order or a position in any contract.

    Parameters
    ----------
    mode
        In `hedge` mode, the account has a long and a short position, and each order needs `--position-side`.

    """
    command = pb.Command(account=account, set_position_mode=pb.SetPositionMode(hedge_mode=mode == "hedge"))
    return _send(addresses, tls, command, f"{mode} mode", json=json)


@app.command
def margin(
    symbol: str,
    amount: str,
    /,
    *,
    position_side: PositionSideName = "both",
    account: Account = 1,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Move money from an account's cross wallet to one of its isolated positions, or back.

    Example: `matchengine futures margin BTCUSDT-PERP 100`

    The exit code is 1 if the exchange rejects the move.

    Parameters
    ----------
    symbol
        The contract.
    amount
        The amount to add to the position's wallet. If it is below 0, the money returns to the cross wallet.
    position_side
        In hedge mode, the position: `long` or `short`.

    """
    move = pb.MoveMargin(position_side=POSITION_SIDES[position_side], amount=amount)
    command = pb.Command(account=account, symbol=symbol, move_margin=move)
    return _send(addresses, tls, command, f"margin {amount} in {symbol}", json=json)


def _send(addresses: str, tls: str, command: pb.Command, sent: str, *, json: bool) -> Exit:
    """Send a command, and print its report; ``sent`` describes the command if it is rejected."""
    client = OrderClient(addresses, tls, command.account, "futures", full=True)
    return client.show(lambda opened: opened.send([command]), as_json=json, sent=printable(sent))
