"""Leads a bot through three round trips and two faults in a spot market.

The argument is the shell's command for the bot.  This is the first process of a sandbox, so all others end with it.
"""

import os
import signal
import sys
from decimal import Decimal

from scenario import Scenario


def round_trips(scenario):
    scenario.buy()
    scenario.kill_leader()
    scenario.sell()
    scenario.check_profit()

    # The gateway never tells of this fill: the bot has to learn of it from the next one's history.
    price = scenario.buy()
    os.kill(scenario.pids["web"], signal.SIGSTOP)
    scenario.move_market_to(price)
    os.kill(scenario.pids["web"], signal.SIGKILL)
    scenario.check_profit()

    scenario.buy()
    scenario.sell()
    scenario.check_profit()

    assert not scenario.reader.open_orders()
    fills = scenario.reader.past_reports(symbol=scenario.symbol, executions=True).reports
    assert min(Decimal(fill.fee) for fill in fills) > 0


if __name__ == "__main__":
    with Scenario.opened(sys.argv[1]) as opened:
        round_trips(opened)
