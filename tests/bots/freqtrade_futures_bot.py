"""The strategy of ``freqtrade_bot.py`` with leverage, and with the lines that freqtrade's page adds for futures."""

import configured  # noqa: F401 - importing runs those lines
from freqtrade_bot import RoundTrips


class FuturesTrips(RoundTrips):
    can_short = True
    # A fraction of the margin, so the stop is 2 % from the entry here too.
    stoploss = -0.2

    def leverage(self, **kwargs):
        return 10

    def bot_loop_start(self, current_time, **kwargs):
        self.wallets.update()
        super().bot_loop_start(current_time, **kwargs)
