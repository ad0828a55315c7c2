"""The packed commands that prepare the benchmarks of futures: contracts, wallets and many positions."""

from collections.abc import Iterable, Sequence

from benchmarks.flow import (
    ACCOUNTS,
    CASH,
    CONTRACTS,
    FEE_ACCOUNT,
    MAKER_FEE,
    MIDDLE_PRICE,
    SYMBOL,
    TAKER_FEE,
    limit_order,
    parts_of,
    settings,
)
from matchengine.exchange import codec
from matchengine.exchange.codec import CommandRecord, Side
from matchengine.exchange.futures.contracts import Bracket, ContractTerms, pack_listing
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.money_codec import FundingRequest, pack_funding
from matchengine.exchange.types import FuturesCommand, MovementKind

FUND_ACCOUNT = 1_000_000
#: An account of a venue has this many USD in its futures wallet, and is never liquidated.
_WALLET = 10**11
_CENTS_IN_USD = 100
TERMS = ContractTerms(
    asset=CASH,
    fund_account=FUND_ACCOUNT,
    fee_account=FEE_ACCOUNT,
    maker_fee=MAKER_FEE,
    taker_fee=TAKER_FEE,
    funding_hours=8,
    min_notional=0,
    brackets=(Bracket(10**9, 125, 4000), Bracket(10**11, 50, 10_000), Bracket(10**15, 20, 25_000)),
)
FUNDING_INTERVAL_S = TERMS.funding_hours * 3600
#: Each of the many positions is one lot at this price, in a wallet of a tenth of that.
_PRICE = 1000
MARK_DECIMALS = 8


def futures_settings() -> list[bytes]:
    """Those of a venue, and then its contracts and wallets."""
    listings = [
        pack_listing(codec.Definition(f"{SYMBOL}{number}-PERP".encode(), 0, 0, 1, 1), TERMS) for number in CONTRACTS
    ]
    marks = [pinned_mark(number, MIDDLE_PRICE) for number in CONTRACTS]
    return [*settings(), *listings, *marks, *wallets(ACCOUNTS, _WALLET)]


def many_positions(count: int) -> list[bytes]:
    """A venue in which this many further accounts are long in one contract, and one account is short."""
    longs = range(ACCOUNTS.stop, ACCOUNTS.stop + count)
    terms = {"instrument": CONTRACTS[0], "cl_ord_id": 1, "price": _PRICE}
    orders = [limit_order(Side.SELL, account=ACCOUNTS[0], quantity=count, **terms)]
    orders += [limit_order(Side.BUY, account=account, quantity=1, **terms) for account in longs]
    return [*futures_settings(), mark_at(100), *wallets(longs, _PRICE // 10), *_batches(orders)]


def mark_at(percent: int) -> bytes:
    """The batch that pins the mark of those positions at a share of their price."""
    return pinned_mark(CONTRACTS[0], _PRICE * percent // 100)


def pinned_mark(contract: int, price: int) -> bytes:
    """The batch that pins a contract's mark at a price in ticks."""
    command = CommandRecord(FuturesCommand.SET_MARK, instrument=contract, price=price * 10**MARK_DECIMALS)
    return codec.pack_batch(command.pack(), KIND_RULES)


def wallets(accounts: Sequence[int], usd: int) -> list[bytes]:
    cents = usd * _CENTS_IN_USD
    deposits = (
        FundingRequest(MovementKind.DEPOSIT, "bank", account=each, asset=CASH, amount=cents) for each in accounts
    )
    amount = codec.amount_fields(usd * 10**codec.AMOUNT_DECIMALS)
    transfers = (CommandRecord(FuturesCommand.TRANSFER, account=each, **amount) for each in accounts)
    return [*map(pack_funding, parts_of(deposits)), *_batches(transfers)]


def _batches(commands: Iterable[CommandRecord]) -> list[bytes]:
    return [codec.pack_batch(b"".join(part)) for part in parts_of(each.pack() for each in commands)]
