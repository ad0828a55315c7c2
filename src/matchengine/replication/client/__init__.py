"""Clients of any state machine, which find the leader and have each command executed exactly once."""
