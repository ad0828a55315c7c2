"""Bugs in holds, settlement and funding, most of them of kinds that other exchanges have shipped.

All nodes have the bug, and so has the machine that they are compared with, so no comparison of states can find it.
"""

from planting import Planted, edited, like, replaced, several, steady

from matchengine.exchange import matching_engine
from matchengine.exchange.busts import Busts, _opposites
from matchengine.exchange.funding import Funding
from matchengine.exchange.reference.command_flow import CommandFlow
from matchengine.exchange.reference.funds import Funds, cost, own_hold
from matchengine.exchange.reference.matching import Matching
from matchengine.exchange.reference.state import State
from matchengine.exchange.reference.triggers import Triggers
from matchengine.replication.raft.settings import FAST
from matchengine.replication.sessions.keyed import FirstAnswers
from matchengine.testing.simulator.timeline import MS

funded = like(
    steady, has_money=True, client_count=4, sleeps=False, timing=FAST,
    disk_latency=(60, 3 * MS), learners=0, burst=4, has_futures=False, has_own_rates=False, has_issuer=False,
)  # fmt: skip
with_cashier = like(funded, has_gateways=True)


def bug(name, function, changes, seed=0, caught_by="money", saying="", habits=funded):
    plant = several(replaced(matching_engine, "IS_COMPILED", False), edited(function, changes))
    return Planted(name, "", caught_by, plant, (), nodes=1, steps=1200, habits=habits, seed=seed, saying=saying)


MONEY = (
    # --- holds ---
    bug("a buy holds its quantity, not its notional", own_hold,
        {"price = order.hold_price if order.pays_as_it_goes else order.price": "price = 1"}),
    bug("a stop buy without a limit holds nothing", own_hold, {"order.hold_price if order.pays_as_it_goes else ": ""},
            seed=1),
    bug("the fee of a hold is rounded down", cost, {"fee_of(amount, rate, prepaid)": "-fee_of(-amount, rate)"}),
    bug("a hold overwrites what is locked", Funds.hold,
        {"balance.locked += needed - before": "balance.free += balance.locked - before; balance.locked = needed"}),
    bug("OCO legs hold the sum of their holds", Funds.hold,
        {"max(needed, own_hold(assets, leg))": "needed + own_hold(assets, leg)"}, seed=1),
    bug("an order that ends releases nothing", State.set_leaves, {"self.hold(order)": "leaves and self.hold(order)"}),
    bug("what has traded stays locked", State.set_leaves, {"self.hold(order)": "leaves or self.hold(order)"}),
    bug("a new price leaves the hold as it was", CommandFlow._replace, {"state.hold(order)": "pass"}, seed=9),
    bug("a triggered stop keeps its hold", Triggers._trigger, {"state.hold(order)": "pass"}, seed=1),
    # --- settlement ---
    bug("a market buy spends more than its account has", Matching._payable,
        {"min(taker.leaves, most // price)": "taker.leaves"},
        # No report can carry a balance below 0.
        caught_by="clear stop", saying="stops: OverflowError.*negative", seed=10),
    bug("a buyer pays its limit, not the price of the trade", Funds.settle,
        {"paid = quote": "paid = quote // price * (order.price or price)"}, seed=1),
    bug("the fee account gets a fee that nobody has paid", Funds.settle,
        {"self.post(order.account, fee_asset, -fee)": "pass"}),
    bug("a rebate is paid out of nothing", Matching._execute, {"paid and paid.fee:": "paid and paid.fee > 0:"}, seed=4),
    bug("a bust leaves the fee with the fee account", _opposites, {"if settled.fee:": "if False:"}, seed=1),
    bug("a trade is busted twice", Busts.execute, {"insort(self._ids, trade_id)": "pass"}, seed=23),
    # --- funding ---
    bug("the last number is paid again", Funding._execute,
        {"if self._has_used_number(request):":
         "if 0 < request.number == self.next_numbers.get(request.source, 1) - 1:\n"
         "        self.next_numbers[request.source] -= 1\n    if self._has_used_number(request):"}),
    bug("a voided withdrawal releases half", Funding._move,
        {"VOIDED:\n            book(account, amount)": "VOIDED:\n            book(account, amount // 2)"}, seed=5),
    bug("a refusal does not use its number up", Funding._execute,
        {"if not outcome.reason:":
         "self.next_numbers[request.source] -= bool(outcome.reason)\n    if not outcome.reason:"}),
    # --- groups, request ids, and listings with assets ---
    bug("a group is executed up to its refusal", Funding.execute_group,
        {"if refused:": "if refused and position >= min(refused):"}, saying="all or nothing", habits=with_cashier,
        seed=2),
    bug("the request id of a funding is not kept", FirstAnswers.remember,
        {"self.add(": "owner is None or self.add("}, caught_by="exactly once", habits=with_cashier, seed=30),
    bug("a listing leaves its assets out", matching_engine.MatchingEngine._list_spot,
        {"reason = assets.name(": "("}, caught_by="listed instruments", saying="its assets", habits=with_cashier,
        seed=13),
)  # fmt: skip
