from typing import Any

from matchengine.book.plain_calls import PlainCalls

FastCalls: type[PlainCalls[Any]]

def best_bid(book: Any, /) -> Any: ...
def best_ask(book: Any, /) -> Any: ...
