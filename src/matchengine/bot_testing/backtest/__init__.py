"""Runs an unchanged bot through history, and reports its result."""
