"""The settings of gRPC in the processes of the commands.  gRPC reads them once, when it is imported.

gRPC 1.80 and later move bytes by an engine of their own threads.  Without it a message on a stream
takes about a quarter less processor time (1.85.1, two processes, 100-byte messages: 132 to 142
instead of 168 to 180 microseconds of the client's).  Commands fork only to start other programs,
so they need no fork handlers either.

Users' programs keep gRPC's own settings.  Without that engine, a synchronous channel that
reconnects stands still until the deadline of the call, unless the process also uses ``grpc.aio``,
as all commands do.  Without the handlers, calls in a forked child hang.
"""

import os
import sys

#: The variables that :func:`tune_grpc` has added to the environment.
_added: set[str] = set()


def experiments(grpc_version: str) -> str:
    """What to switch off; gRPC prints an error for a name that a version no longer has."""
    major, minor = map(int, grpc_version.split(".")[:2])
    return "-event_engine_client,-event_engine_listener" if (major, minor) < (1, 86) else "-event_engine_client"


def tune_grpc() -> None:
    """Make the settings that the environment does not have yet, unless gRPC has read it already."""
    if "grpc" in sys.modules:
        return
    before = set(os.environ)
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    if "GRPC_EXPERIMENTS" not in os.environ:
        # Processes that this one starts have the variable, and need not read the metadata.
        from importlib.metadata import version  # noqa: PLC0415 - it takes a tenth of the start of a command

        os.environ["GRPC_EXPERIMENTS"] = experiments(version("grpcio"))
    _added.update(os.environ.keys() - before)


def users_environment() -> dict[str, str]:
    """The environment without these settings, for a user's program that a command starts."""
    return {name: value for name, value in os.environ.items() if name not in _added}
