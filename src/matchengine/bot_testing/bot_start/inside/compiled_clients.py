"""The known clients of Binance that connect in compiled code, where the redirection does not reach."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Final, NamedTuple

from .hooks import after_import


class CompiledClient(NamedTuple):
    """Its ``guide`` shows how to give it the address of a local venue."""

    module: str
    name: str
    guide: str


_CLIENTS: Final = (
    CompiledClient("nautilus_trader", "NautilusTrader", "docs/guides/bot-frameworks.md"),
    CompiledClient("ccapi", "CCAPI", "docs/guides/connect-a-bot.md"),
)


def watch_imports(on_import: Callable[[CompiledClient], None]) -> None:
    """Call ``on_import`` before the bot gets such a client."""

    def watch(client: CompiledClient) -> None:
        after_import(client.module, lambda _: on_import(client))

    for client in _CLIENTS:
        watch(client)


def warn_of(client: CompiledClient) -> None:
    """A drill lets other hosts pass, and cannot know where the client will connect."""
    sys.stderr.write(
        f"matchengine: warning: {client.name} connects in compiled code, which a drill neither redirects nor blocks. "
        "It trades at the REAL Binance, unless all its addresses are MATCHENGINE_URL and MATCHENGINE_WS_URL. "
        f"See {client.guide}.\n"
    )
    sys.stderr.flush()
