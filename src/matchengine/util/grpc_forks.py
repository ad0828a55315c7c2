"""Switches gRPC's fork handlers off.  gRPC reads that setting once, when it is imported.

The handlers start gRPC's threads again in a forked child, where they crash if the parent has calls in flight.  Clients
of this package refuse to work in such a child, so they gain nothing from the handlers.
"""

import os
import sys
from typing import Final

VARIABLE: Final = "GRPC_ENABLE_FORK_SUPPORT"


def switch_off_fork_handlers() -> None:
    """Set the variable, unless the program has set it or gRPC has read it already."""
    if "grpc" not in sys.modules:
        os.environ.setdefault(VARIABLE, "0")
