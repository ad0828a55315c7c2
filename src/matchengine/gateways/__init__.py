"""Processes that translate between the protocols of others and a cluster, which they know through its clients only."""
