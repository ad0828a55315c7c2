"""Admission control: enforces the limits, per client and per node, on calls, sessions, memory and connections."""
