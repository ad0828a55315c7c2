"""A leader whose log seems to hold an hour of work."""

from contextlib import contextmanager
from unittest.mock import patch


@contextmanager
def overloaded(node):
    """Commands with a remaining time are refused at once, and those without one pass."""
    turns = node.group.commands.turns
    with (
        patch.object(turns, "must_wait", lambda _size, can_expire: can_expire),
        patch.object(turns.cost, "least_s") as least,
    ):
        least.return_value = 3600
        yield
