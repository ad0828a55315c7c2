"""Clients of the exchange."""
