"""A progress bar for work that takes long."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.markup import escape
from rich.progress import Progress


@contextmanager
def progress(text: str) -> Iterator[Callable[[int, int | None], None]]:
    """A function that shows how much is done of how much, if stderr is a terminal."""
    console = Console(stderr=True)
    # What a program prints meanwhile appears above the bar, but must not leave a file or a pipe for that.
    is_shared = Console().is_terminal
    with Progress(console=console, transient=True, redirect_stdout=is_shared, disable=not console.is_terminal) as bar:
        task = bar.add_task(escape(text), total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)
