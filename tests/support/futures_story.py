"""Every kind of report about futures, except a funding, in a running exchange."""

from decimal import Decimal

from matchengine import BUY, SELL
from matchengine.sync import ExchangeClient

CONTRACT = "BTC-PERP"
MAKER, TRADER, FEES, FUND = 70, 71, 78, 79
#: The accounts, with their futures wallets at the end.
WALLETS = {MAKER: Decimal("-41.408"), TRADER: Decimal("736.48"), FEES: Decimal("4.928"), FUND: Decimal(6)}


def open_position(address):
    """The trader is long 0.1 from 50,000, isolated at 10x, with a stop at 40,000 and an exit at 60,000."""
    with ExchangeClient(address, account=MAKER) as maker, ExchangeClient(address, account=TRADER) as trader:
        maker.add_asset("USDT", 8)
        maker.list_contract(CONTRACT, "0.1", "0.001", asset="USDT", fund_account=FUND, fee_account=FEES)
        # A test that runs at a funding time pays nothing.
        maker.set_funding_rate(CONTRACT, "0")
        maker.set_mark(CONTRACT, "50000")
        maker.set_exempt([MAKER])
        maker.new_order(CONTRACT, SELL, "0.1", "50000", cl_ord_id=1)
        maker.deposit(TRADER, "USDT", "1500")
        trader.futures_transfer("1000")
        trader.set_leverage(CONTRACT, 10)
        trader.set_margin_type(CONTRACT, isolated=True)
        trader.market_order(CONTRACT, BUY, "0.1", cl_ord_id="entry")
        trader.move_margin(CONTRACT, "2.5")
        trader.market_order(CONTRACT, SELL, cl_ord_id="stop", stop_price="40000", close_position=True, by_mark=True)
        trader.new_order(CONTRACT, SELL, "0.01", "60000", cl_ord_id="exit", reduce_only=True)


def lose_position(address):
    """The trader sells 0.04 at 51,000, gets a margin call, and is liquidated before the stop triggers."""
    with ExchangeClient(address, account=MAKER) as maker, ExchangeClient(address, account=TRADER) as trader:
        maker.set_mark(CONTRACT, "51000")
        maker.new_order(CONTRACT, BUY, "0.04", "51000", cl_ord_id=2)
        trader.market_order(CONTRACT, SELL, "0.04", cl_ord_id="profit", reduce_only=True)
        maker.set_mark(CONTRACT, "45200")
        maker.set_mark(CONTRACT, "45100")


def tell_futures_story(address):
    open_position(address)
    lose_position(address)
