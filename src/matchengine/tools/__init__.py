"""Commands that put a cluster to the test: the demonstration, replays and chaos."""
