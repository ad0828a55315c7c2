"""Searches with fresh seeds, for the nightly tests.  A seed that has failed once belongs among a test's fixed ones."""

import os
import secrets
import time

VARIABLE = "MATCHENGINE_SEED"


def first_seed():
    """The seed at which all searches of a run begin.  Workers inherit it, so it is known even if one crashes."""
    return int(os.environ.setdefault(VARIABLE, str(secrets.randbits(32))))


class Search:
    """``for seed in search(seconds=20, at_least=10)`` yields consecutive seeds until both amounts are reached."""

    def __init__(self, on_end, clock=time.monotonic):
        self._on_end = on_end
        self._clock = clock
        #: The seed that is being tried; it stays if the test fails.
        self.seed = None

    def __call__(self, *, seconds, at_least):
        first = first_seed()
        end_s = self._clock() + seconds
        count = 0
        while count < at_least or self._clock() < end_s:
            self.seed = first + count
            yield self.seed
            count += 1
        self.seed = None
        self._on_end(f"{count} seeds from {first} on")
