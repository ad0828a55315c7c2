"""Waiting for a condition in a blocking test.  Scripts use it too, so it needs neither pytest nor the package."""

import time

#: Generous, because the machine may be busy and a test that passes never waits so long.
TIMEOUT_S = 240


def until(check, what, *, pause_s=0.05, despite=()):
    """Poll ``check``, and return its first true result.  An exception of the classes ``despite`` counts as false."""
    deadline = time.monotonic() + TIMEOUT_S
    last_error = None
    while True:
        try:
            if found := check():
                return found
        except despite as error:
            last_error = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {TIMEOUT_S} s: {what}") from last_error
        time.sleep(pause_s)
