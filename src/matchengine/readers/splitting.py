"""Splits the text of a table into rows and cells, with the compiled shortcut if there is one."""

import csv
import io
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Any

try:
    from matchengine.readers.fast_splitting import Splitter
except ImportError:
    Splitter = None  # type: ignore[assignment, misc]


def split(blocks: Iterator[str], separator: str) -> Any:
    """A ``csv.reader``, or its like, for a text in blocks of whole lines."""
    # Without ``strict``, a quote that is never closed would swallow the rows behind it.
    reader = partial(csv.reader, delimiter=separator, skipinitialspace=True, strict=True)
    if Splitter is None:
        return reader(lines_of(blocks))
    return Splitter(blocks, separator, reader, csv.field_size_limit())


def lines_of(blocks: Iterable[str]) -> Iterator[str]:
    """The lines with their ends.  ``str.splitlines`` would also split at characters that end no line of a table."""
    return chain.from_iterable(io.StringIO(block, newline="") for block in blocks)
