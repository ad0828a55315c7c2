"""The settings of gRPC in the processes of the commands.  gRPC reads them once, when it is imported.

gRPC moves bytes by an engine of its own threads, which costs processor time for each message.
Only a client's connections can do without it.  Commands fork only to start other programs, so
they need no fork handlers either.

Users' programs keep gRPC's own settings.  Without that engine, a synchronous channel that
reconnects stands still until the deadline of the call, unless the process also uses ``grpc.aio``,
as all commands do.  Without the handlers, calls in a forked child hang.
"""

import os
import sys
from typing import Final

SETTINGS: Final = {"GRPC_ENABLE_FORK_SUPPORT": "0", "GRPC_EXPERIMENTS": "-event_engine_client"}
#: The variables that :func:`tune_grpc` has added to the environment.
_added: set[str] = set()


def tune_grpc() -> None:
    """Make the settings that the environment does not have yet, unless gRPC has read it already."""
    if "grpc" in sys.modules:
        return
    for name, value in SETTINGS.items():
        if name not in os.environ:
            os.environ[name] = value
            _added.add(name)


def users_environment() -> dict[str, str]:
    """The environment without these settings, for a user's program that a command starts."""
    return {name: value for name, value in os.environ.items() if name not in _added}
