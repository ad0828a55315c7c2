from typing import Any

from matchengine.book.plain_calls import PlainCalls

FastCalls: type[PlainCalls[Any]]
