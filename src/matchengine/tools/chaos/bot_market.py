"""The market of the bots: its listing, and the orders that reach it past the gateways.

Rules of this file.  The market has accounts and assets of its own and no fees, so it shares only the ids of orders and
trades with the instruments of the traders.
"""

from collections.abc import Iterable
from typing import Final

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, GTC, SELL, ExchangeClient

SYMBOL: Final = "BOTS"
#: Trades directly at the nodes.  The accounts of the bots follow it, and those of the traders are below it.
DIRECT_ACCOUNT: Final = 1000
BOT_ACCOUNTS: Final = (1001, 1002, 1003)
RESENDER_ACCOUNTS: Final = (1004, 1005, 1006)
#: Offers more than a run can buy, above the prices of the bots.
SUPPLIER_ACCOUNT: Final = 1007
SUPPLY_PRICE: Final = "102.00"
#: What each account has of each asset at first.
AMPLE: Final = "1000000000"

_LADDER_LEVELS: Final = 120
_BASE: Final = "BOLT"
_QUOTE: Final = "NUT"


def price_text(cents: int) -> str:
    """A price of the market."""
    return f"{cents // 100}.{cents % 100:02}"


async def list_market(client: ExchangeClient, bot_accounts: Iterable[int]) -> None:
    """List the market and fund its accounts; raises NoLeaderError."""
    await client.add_asset(_BASE, 0)
    await client.add_asset(_QUOTE, 2)
    await client.add_instrument(SYMBOL, "0.01", "1")
    await client.set_assets(SYMBOL, _BASE, _QUOTE)
    for account in (DIRECT_ACCOUNT, *bot_accounts):
        await client.deposit(account, _BASE, AMPLE)
        await client.deposit(account, _QUOTE, AMPLE)


def supply() -> pb.Command:
    """The offer against which the orders of the resenders fill at once."""
    order = pb.NewOrder(
        cl_ord_id=1,
        symbol=SYMBOL,
        side=SELL,
        ord_type=pb.ORD_TYPE_LIMIT,
        time_in_force=GTC,
        price=SUPPLY_PRICE,
        quantity=AMPLE,
    )
    return pb.Command(account=SUPPLIER_ACCOUNT, new_order=order)


def ladder(lowest_cents: int) -> list[pb.Command]:
    """Bids of the direct account at many prices.  A stream that skips their coming and going leaves them in a book."""
    return [_bid(DIRECT_ACCOUNT, cents, GTC) for cents in range(lowest_cents, lowest_cents + _LADDER_LEVELS)]


def news_for(accounts: Iterable[int]) -> list[pb.Command]:
    """An order for each account that ends at once, so that the account has events also if its bot cannot trade."""
    return [_bid(account, 1, pb.TIME_IN_FORCE_IOC) for account in accounts]


def _bid(account: int, cents: int, time_in_force: pb.TimeInForce) -> pb.Command:
    order = pb.NewOrder(
        cl_ord_id=cents,
        symbol=SYMBOL,
        side=BUY,
        ord_type=pb.ORD_TYPE_LIMIT,
        time_in_force=time_in_force,
        price=price_text(cents),
        quantity="1",
    )
    return pb.Command(account=account, new_order=order)
