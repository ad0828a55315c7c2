"""Loads recorded order flow in each of its formats, and translates it into commands."""
