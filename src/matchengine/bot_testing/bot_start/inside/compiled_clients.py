"""The known clients of Binance that connect in compiled code, where the redirection does not reach."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from .hooks import after_import
from .settings import UNCONFINED_REMEDY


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


def refuse(refusal_file: str, client: CompiledClient) -> NoReturn:
    """End a bot that nothing confines.  An exception would be caught by the bot's retry loop."""
    cause = f"it imports {client.name}, which connects in compiled code, and this system cannot confine that."
    Path(refusal_file).write_text(f"{cause} {UNCONFINED_REMEDY} See {client.guide}.", encoding="utf-8")
    os._exit(1)
