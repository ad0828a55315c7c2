"""Every kind of movement but a cover, in a running exchange."""

from matchengine import BUY, SELL
from matchengine.sync import ExchangeClient

#: 38 digits.
RICH = "98765432109876543210.123456789012345678"


def tell_story(address):
    """Account 1 buys 2 and then 1 COIN of account 2 for 100 each; the second trade is busted.  9 gets the fees."""
    with ExchangeClient(address) as buyer, ExchangeClient(address, account=2) as seller:
        buyer.add_asset("USD", 2)
        buyer.add_asset("COIN", 18)
        buyer.add_instrument("COIN/USD", "0.01", "1")
        buyer.set_assets("COIN/USD", "COIN", "USD", fee_account=9, max_fee=1000)
        buyer.set_rules("COIN/USD", maker_fee=-500, taker_fee=1000)
        buyer.deposit(1, "USD", "1000", source="bank", number=1)
        buyer.deposit(2, "COIN", RICH)
        seller.new_order("COIN/USD", SELL, "3", "100", cl_ord_id="offer")
        buyer.new_order("COIN/USD", BUY, "2", "100", cl_ord_id=1)
        buyer.bust(buyer.new_order("COIN/USD", BUY, "1", "100", cl_ord_id=2)[1].trade_id)
        buyer.transfer(1, 0, "USD", "50")
        buyer.withdraw(1, "USD", "30", source="bank", number=2)
        buyer.post_withdrawal("bank", 2)
        buyer.withdraw(1, "USD", "5", source="bank", number=3)


def tell_redemption_story(address):
    """Account 1 buys 4 of account 2's 10 RAIN at 0.60, and a bid rests.  Account 50 then redeems RAIN at 1 EUR."""
    with ExchangeClient(address) as client:
        client.add_asset("EUR", 2)
        client.add_asset("RAIN", 0)
        client.add_instrument("RAIN", "0.01", "1", base="RAIN", quote="EUR", positions=True)
        for account, asset in ((1, "EUR"), (2, "RAIN"), (50, "EUR")):
            client.deposit(account, asset, "10")
        client.new_order("RAIN", SELL, "4", "0.60", account=2, cl_ord_id="rain")
        client.new_order("RAIN", BUY, "5", "0.60", account=1, cl_ord_id="rain")
        client.redeem("RAIN", "1", "EUR", 50)


#: Account, asset and amount of that story's movements of the kind redemption, in order.
REDEEMED = [(1, "EUR", 4), (1, "RAIN", -4), (2, "EUR", 6), (2, "RAIN", -6), (50, "EUR", -10)]
