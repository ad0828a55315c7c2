"""Bugs in markets that end: in the closing time, and in redemptions."""

from planted_money import bug, funded
from planting import like

from matchengine.exchange.redemptions import Redemptions
from matchengine.exchange.reference.command_flow import CommandFlow
from matchengine.exchange.reference.rules import Rules
from matchengine.testing.simulator.invariants import REDEMPTIONS_FINISH
from matchengine.venue.leader_entries import LeaderEntries

with_issuer = like(funded, has_issuer=True, has_minimum_levels=False, holders_per_entry=2)


def ending(name, function, changes, caught_by, saying, seed=0):
    return bug(name, function, changes, seed, caught_by, saying, with_issuer)


ENDINGS = (
    ending("a closing time is never due", Rules.plan, {", closing_time)": ")"}, "closing time", "after its close",
           seed=4),
    ending("a close leaves the bids", CommandFlow._end_trading, {"side=0": "side=2"}, "closing time", "keeps orders"),
    ending("a payment is rounded up", Redemptions._pay,
           {"self._worth(redemption, units)": "-self._worth(redemption, -units)"}, "redemptions", "is not due"),
    ending("the payer does not get the rest", Redemptions._finish,
           {"redemption.currency, redemption.pot)": "redemption.currency, 0)"}, "redemptions", "has finished"),
    ending("the leader leaves a redemption to its caller", LeaderEntries.pay_out,
           {"if not engine.unfinished_redemptions():": "if True:"}, REDEMPTIONS_FINISH, "is not finished"),
)  # fmt: skip
