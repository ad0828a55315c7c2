from collections.abc import Callable, Iterator
from typing import Self

class Splitter:
    line_num: int
    def __init__(
        self,
        blocks: Iterator[str],
        separator: str,
        reader: Callable[[Iterator[str]], Iterator[list[str]]],
        max_cell_characters: int,
    ) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> list[str]: ...
