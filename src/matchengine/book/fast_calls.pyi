from typing import Any

from matchengine.book.core import Core

FastCore: type[Core[Any]]

def compile_calls(book_type: type, /) -> None: ...
