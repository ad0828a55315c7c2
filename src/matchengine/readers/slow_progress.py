"""Shows the progress of reading on a terminal, once it has turned out to take long."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

_DELAY_S = 1.0


@contextmanager
def progress_if_slow(text: str) -> Iterator[Callable[[int, int], None]]:
    """A function that takes how much is done of how much."""
    due_s = time.monotonic() + _DELAY_S
    show: Callable[[int, int], None] | None = None
    with ExitStack() as stack:

        def update(done: int, total: int) -> None:
            nonlocal show
            # A program without a console has no stderr.
            if show is None and time.monotonic() >= due_s and sys.stderr and sys.stderr.isatty():
                from matchengine.util.progress import progress  # noqa: PLC0415 - takes longer than most files

                show = stack.enter_context(progress(text))
            if show:
                show(done, total)

        yield update
