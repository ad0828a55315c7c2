"""Bugs in the fee rates that accounts have as their own.

All nodes have the bug, and so has the machine that they are compared with, so no comparison of states can find it.
"""

from planted_futures import with_futures
from planted_money import bug, funded
from planting import Planted, edited, like

from matchengine.exchange.fee_rates import charged_rate
from matchengine.exchange.futures.contracts import Contract

FEES = (
    bug("an own rate of 0 counts as none", charged_rate, {"if own is None": "if not own"},
        caught_by="fees", habits=like(funded, has_own_rates=True), seed=4),
    Planted("an own rate in a contract is never removed", "", "fees",
        edited(Contract.set_own_rates, {"own_fees.pop(account, None)": "pass"}), (),
        nodes=1, steps=2000, habits=like(with_futures, has_own_rates=True), seed=13),
)  # fmt: skip
