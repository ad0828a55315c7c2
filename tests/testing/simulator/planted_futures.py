"""Bugs in the margin, the funding, the liquidations and the reduce-only orders of futures.

All nodes have the bug, and so has the machine that they are compared with, so no comparison of states can find it.
"""

from planted_money import funded
from planting import Planted, edited, like

from matchengine.exchange.futures import funding, liquidation, orders
from matchengine.exchange.futures.orders import Orders
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import Position, Wallet

with_futures = like(funded, has_futures=True)


def bug(name, function, changes, caught_by, saying, seed=0):
    plant = edited(function, changes)
    return Planted(name, "", caught_by, plant, (), nodes=1, steps=2000, habits=with_futures, seed=seed, saying=saying)


FUTURES = (
    # --- margin ---
    bug("bids in the book need no margin", Position.exposure,
        {" + self.open_value(BUY)": ""}, "margin", "opens an order that needs|takes .* out"),
    bug("an unrealised loss is available", Wallet.available,
        {"position.unrealized_profit() - ": "max(position.unrealized_profit(), 0) - "},
        "margin", "opens an order that needs", seed=13),
    bug("a closing fill leaves the isolated wallet as it is", State._close,
        {"if position.isolated_wallet:": "if False:"}, "futures", "the isolated wallet is"),
    # --- funding ---
    bug("shorts pay funding like longs", funding.pay_funding,
        {"position.notional()": "abs(position.notional())"}, "margin", "of funding, not", seed=2),
    bug("the fund does not get what rounding leaves of funding", funding.pay_funding,
        {"if paid_in:": "if False:"}, "futures", "the futures wallets minus the costs", seed=18),
    # --- liquidation ---
    bug("a falling mark rings no alarm", liquidation.set_alarms,
        {"low=contract.mark - reach, ": ""}, "margin", "below its maintenance margin", seed=17),
    bug("a margin call liquidates", liquidation.Liquidations._examine,
        {"if equity <= maintenance:": "if equity * _CALL_PERCENT <= maintenance * 100:"},
        "margin", "is liquidated .* above its maintenance margin", seed=2),
    bug("the fund takes over the wrong side", liquidation.Liquidations._take_over,
        {"OPPOSITE[side]": "side"}, "futures", "the positions add up to", seed=2),
    # --- reduce-only ---
    bug("a resting reduce-only order is never cut", orders._excess_of_reduce_only,
        {"excess <= 0": "True"}, "futures", "a reduce-only order takes the position", seed=10),
    bug("a new reduce-only order is not cut to the position", Orders._match,
        {"min(lots, checks.reducible(order.position, command.side, command.price))":
         "checks.reducible(order.position, command.side, command.price) and min(lots, 20)"},
        "futures", "a reduce-only order takes the position", seed=2),
)  # fmt: skip
