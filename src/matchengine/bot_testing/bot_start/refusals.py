"""The words for what the guard or the fence has refused, with the option that would permit it."""

import re
import shlex
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from matchengine.bot_testing.bot_start.inside.destinations import host_of, is_binance
from matchengine.bot_testing.bot_start.inside.settings import WRITE

_ONLY_A_COPY: Final = "If that is a database, allow only a copy of it."


def names_binance(target: str) -> bool:
    """Whether the bot has tried to reach Binance on a way that is not redirected."""
    return is_binance(re.split(r"[ :]", target)[0])


def blocked_text(target: str) -> str:
    """One line about a blocked connection or write."""
    if target.startswith(WRITE):
        path = target.removeprefix(f"{WRITE} ")
        return (
            f"blocked {target}, which is outside the bot's copy; --allow-write with {path} or its directory would "
            "open it. If that has the bot's real state, allow only a copy of it."
        )
    blocked = f"blocked a connection to {target}"
    if names_binance(target):
        return f"{blocked}; what is not redirected must take its address from MATCHENGINE_URL, in a drill"
    is_socket = target.startswith(("/", "@"))
    if " " in target and not is_socket:
        return blocked
    # Binance's addresses change, so a public one may be Binance's.  A name of Binance cannot be allowed.
    with suppress(ValueError):
        if ip_address(host_of(target)).is_global:
            return f"{blocked}; --allow with the name of that host would open it. {_ONLY_A_COPY}"
    return f"{blocked}; --allow {shlex.quote(target)} would open it. {_ONLY_A_COPY}"
