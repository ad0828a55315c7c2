"""The commands of ``matchengine futures`` for operators: contracts, marks, funding rates and exempt accounts."""

import re
from typing import Annotated, Final

from cyclopts import Parameter
from rich.table import Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Flag, Json, Tls, parse_accounts, whole
from matchengine.cli.show import clock, console, to_json
from matchengine.exchange.futures.contracts import MAX_FEE
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.util.printable import json_line
from matchengine.v1.futures_pb2 import Contract
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.futures import DEFAULT_BRACKETS, unpinned_mark_note

_BRACKET: Final = re.compile(r"([^:]+):([0-9]{1,9}):([0-9]{1,9})")
#: In the place of a mark price.
_RELEASE: Final = "last"


def add(
    symbol: str,
    /,
    *,
    asset: str,
    fund_account: Annotated[int, whole(0, LAST_ACCOUNT)],
    tick: str = "0.1",
    lot: str = "0.001",
    fee_account: Annotated[int, whole(0, LAST_ACCOUNT)] = 0,
    maker_fee: Annotated[int, whole(0, MAX_FEE)] = 200,
    taker_fee: Annotated[int, whole(0, MAX_FEE)] = 500,
    min_notional: str = "",
    funding_hours: Annotated[int, whole(1, 24)] = 8,
    bracket: Annotated[tuple[str, ...], Parameter(negative="")] = (),
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Create a perpetual contract, or give an existing one other terms.

    Example: `matchengine futures add BTCUSDT-PERP --asset USDT --fund-account 999`

    To change the terms, repeat the whole command: omitted options return to their defaults. The tick size, lot size,
    asset and insurance fund cannot be changed. The exit code is 1 if the exchange refuses the terms.

    Parameters
    ----------
    symbol
        The contract's name. The web gateway serves `BTCUSDT-PERP` as `BTCUSDT` under `/fapi`.
    asset
        The asset in which all contracts are settled; `matchengine asset add` creates it.
    fund_account
        The insurance fund, which takes over liquidated positions. It is the same account for all contracts.
    tick
        The tick size.
    lot
        The lot size.
    fee_account
        The account whose futures wallet receives the fees.
    maker_fee
        The fee of a resting order, in millionths of the notional.
    taker_fee
        The fee of an incoming order, in millionths of the notional.
    min_notional
        Minimum notional (price times quantity) of an order that is not reduce-only.
    funding_hours
        Hours between two fundings; it must divide 24.
    bracket
        A margin bracket as CAP:LEVERAGE:RATE, such as `50000:125:4000`: the largest notional, the highest leverage,
        and the maintenance rate in millionths. Repeat it with rising caps. The default begins at 125x.

    """
    brackets = [*map(_parse_bracket, bracket)] or DEFAULT_BRACKETS

    async def create(client: ExchangeClient) -> None:
        await client.list_contract(
            symbol,
            tick,
            lot,
            asset=asset,
            fund_account=fund_account,
            fee_account=fee_account,
            maker_fee=maker_fee,
            taker_fee=taker_fee,
            min_notional=min_notional,
            funding_hours=funding_hours,
            brackets=brackets,
        )

    with_client(addresses, tls, create, name="futures")
    (listed,) = with_reader(addresses, tls, lambda reader: reader.contracts(symbol)).contracts
    if not listed.is_pinned:
        complain(unpinned_mark_note(symbol))
    return _show_contracts(addresses, tls, symbol, json=json)


def _parse_bracket(text: str) -> tuple[str, int, int]:
    if not (found := _BRACKET.fullmatch(text)):
        raise ValueError(f"--bracket {text[:40]!r} is not CAP:LEVERAGE:RATE, such as 50000:125:4000")
    cap, leverage, rate = found.groups()
    return cap, int(leverage), int(rate)


def list_(symbol: str = "", /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """List the contracts with their marks and funding rates, or show one contract with its terms and brackets.

    Example: `matchengine futures list`, or `matchengine futures list BTCUSDT-PERP`

    Parameters
    ----------
    symbol
        Show only this contract.

    """
    return _show_contracts(addresses, tls, symbol, json=json, with_terms=bool(symbol))


def mark(
    symbol: str, price: str, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Pin the mark price of a contract. This can liquidate positions and trigger conditional orders.

    Example: `matchengine futures mark BTCUSDT-PERP 45000`

    Parameters
    ----------
    symbol
        The contract.
    price
        The mark price, with up to 8 decimals; or `last`, to release the mark at its last value. A flow
        takes it back at its next turn; until then, new orders can only close positions.

    """
    pinned = "" if price == _RELEASE else price
    with_client(addresses, tls, lambda client: client.set_mark(symbol, pinned), name="futures")
    return _show_contracts(addresses, tls, symbol, json=json)


def funding_rate(
    symbol: str, rate: str, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Set the rate that positions pay at each funding.

    Example: `matchengine futures funding-rate BTCUSDT-PERP 0.0003`

    Parameters
    ----------
    symbol
        The contract.
    rate
        A fraction of the notional, from -0.05 to 0.05. If it is above 0, longs pay shorts.

    """
    with_client(addresses, tls, lambda client: client.set_funding_rate(symbol, rate), name="futures")
    return _show_contracts(addresses, tls, symbol, json=json)


def exempt(
    account: str, /, *, end: Flag = False, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Exempt accounts, such as market makers, from margin and liquidation.

    Example: `matchengine futures exempt 70`

    Parameters
    ----------
    account
        The account number, or a range such as 1-30.
    end
        End the exemption. A position that lacks its maintenance margin is then liquidated.

    """
    accounts = parse_accounts(account)
    with_client(addresses, tls, lambda client: client.set_exempt(accounts, exempt=not end), name="futures")
    if json:
        print(json_line({"first_account": accounts[0], "last_account": accounts[-1], "exempt": not end}))
    else:
        print(f"{'needs margin' if end else 'exempt from margin'}: account {account}")
    return Exit.OK


def _show_contracts(addresses: str, tls: str, symbol: str, *, json: bool, with_terms: bool = False) -> Exit:
    found = with_reader(addresses, tls, lambda reader: reader.contracts(symbol))
    if json:
        print(to_json(found))
        return Exit.OK
    table = Table("symbol", "tick", "lot", "asset", "last", "mark", "funding rate", "next funding", "open interest")
    for contract in found.contracts:
        instrument = contract.instrument
        table.add_row(
            instrument.symbol,
            instrument.tick_size,
            instrument.lot_size,
            contract.terms.asset,
            contract.last_price,
            f"{contract.mark_price} (pinned)" if contract.is_pinned else contract.mark_price,
            contract.funding_rate,
            clock(contract.next_funding_time),
            contract.open_interest,
        )
    console().print(table)
    if with_terms:
        _show_terms(found.contracts[0])
    return Exit.OK


def _show_terms(contract: Contract) -> None:
    terms = contract.terms
    print(f"fees in millionths: maker {terms.maker_fee}, taker {terms.taker_fee}, to account {terms.fee_account}")
    print(f"insurance fund: account {terms.fund_account}")
    print(f"minimum notional: {terms.min_notional or 'none'}")
    print(f"funding: every {terms.funding_hours} h")
    table = Table("notional up to", "max leverage", "maintenance rate", "maintenance amount")
    for bracket in terms.brackets:
        table.add_row(bracket.cap, str(bracket.max_leverage), str(bracket.maintenance_rate), bracket.maintenance_amount)
    console().print(table)
