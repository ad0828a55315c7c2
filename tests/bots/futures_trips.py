"""Leads a bot through round trips in a contract.

The arguments are a name in ``PLAYS``, and the shell's command for the bot.  This is the first process of a sandbox, so
all others end with it.
"""

import subprocess
import sys
from decimal import Decimal

from round_trips import round_trips
from scenario import MATCHENGINE, WHALE, Scenario

from matchengine.v1 import exchange_pb2 as pb


class FuturesScenario(Scenario):
    symbol = "BTCUSDT-PERP"
    tolerance = Decimal("0.000001")

    def position(self):
        return sum(Decimal(each.quantity) for each in self.reader.wallet().positions)

    def money(self):
        return Decimal(self.reader.wallet().wallet)

    def income(self, event):
        """What the events of one kind have added to the wallet."""
        reports = self.reader.past_reports(events=True).reports
        return sum(Decimal(each.futures.amount) for each in reports if each.futures.event == event)

    def move_market_to(self, price):
        # No bracket allows orders of the whale's size.
        with self.whale() as whale:
            whale.set_exempt([WHALE])
        super().move_market_to(price, quantity=3000)  # more than the flow's backstop

    def set_mark(self, price):
        with self.whale() as whale:
            whale.set_mark(self.symbol, price)


def liquidation_and_stop(scenario):
    scenario.buy()
    (position,) = scenario.reader.wallet().positions
    # The mark jumps over the stop.
    scenario.set_mark(str(int(Decimal(position.liquidation_price)) - 1))
    scenario.until(lambda: scenario.position() == 0, "the position is liquidated")
    # freqtrade books the liquidation's fill, and never reads what the insurance fund has taken beyond it.
    cleared = scenario.income(pb.FUTURES_EVENT_INSURANCE_CLEAR)
    assert cleared < -1
    scenario.check_profit(unbooked=cleared)
    scenario.set_mark("")

    scenario.kill_leader()

    price = scenario.enter("short")
    assert scenario.position() < 0
    # The stop follows the mark, which no trader can move.
    scenario.set_mark(str(int(price) + 1))
    scenario.until(lambda: scenario.position() == 0, "the stop has closed the position")
    scenario.check_profit()
    assert not scenario.reader.open_orders()


def funding(scenario):
    scenario.buy()
    with scenario.whale() as whale:
        whale.set_funding_rate(scenario.symbol, "0.001")
    subprocess.run([*MATCHENGINE, "test", "advance", "--hours", "1"], check=True)
    assert scenario.income(pb.FUTURES_EVENT_FUNDING) < -1
    scenario.sell()
    scenario.check_profit()


PLAYS = {"round-trips": round_trips, "liquidation-and-stop": liquidation_and_stop, "funding": funding}

if __name__ == "__main__":
    name, command = sys.argv[1:]
    with FuturesScenario.opened(command) as opened:
        PLAYS[name](opened)
