"""Tests a trading bot: at a venue in the test's own process, in a drill with faults, or in a backtest."""
