"""Settings of gRPC that it reads once, when it is imported; the package of the commands imports this module before.

gRPC 1.80 and later move bytes by an engine of their own threads.  Without it a message on a stream
takes about a quarter less processor time (1.85.1, two processes, 100-byte messages: 132 to 142
instead of 168 to 180 microseconds of the client's).  An environment that already names
experiments is left alone.

Programs that import the library keep gRPC's own settings.  Without that engine, a synchronous
channel that reconnects stands still until the deadline of the call, unless the process also uses
``grpc.aio``, as all commands do.
"""

from __future__ import annotations

import os


def experiments(grpc_version: str) -> str:
    """What to switch off; gRPC prints an error for a name that a version no longer has."""
    major, minor = map(int, grpc_version.split(".")[:2])
    return "-event_engine_client,-event_engine_listener" if (major, minor) < (1, 86) else "-event_engine_client"


if "GRPC_EXPERIMENTS" not in os.environ:
    # Processes that this one starts have the variable, and need not read the metadata: a tenth of their start.
    from importlib.metadata import version

    os.environ["GRPC_EXPERIMENTS"] = experiments(version("grpcio"))
