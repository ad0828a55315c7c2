"""Chooses between the compiled and the plain Python version of a replay's inner loops."""

from importlib import import_module
from types import ModuleType

from matchengine.book import plain_rows
from matchengine.exchange.matching_engine import MatchingEngine

try:
    fastest: ModuleType = import_module("matchengine.book.fast_rows")
except ImportError:
    fastest = plain_rows


def loops_for(engine: MatchingEngine) -> ModuleType:
    """The module that runs rows and writes price levels for this engine."""
    return fastest if engine.is_on_kernel else plain_rows
