"""Simulated traders, for the flows of a venue, the demonstration and ``matchengine market``."""
