"""Replay recorded order flow through an engine in this process or through nodes, and check the fills."""
