"""A strategy for freqtrade that enters at 4:00 and leaves at 16:00."""

from freqtrade.strategy import IStrategy


class Daily(IStrategy):
    timeframe = "1h"
    minimal_roi = {}
    stoploss = -0.1

    def populate_indicators(self, dataframe, metadata):
        return dataframe

    def populate_entry_trend(self, dataframe, metadata):
        return dataframe.assign(enter_long=(dataframe["date"].dt.hour == 3).astype(int))

    def populate_exit_trend(self, dataframe, metadata):
        return dataframe.assign(exit_long=(dataframe["date"].dt.hour == 15).astype(int))
