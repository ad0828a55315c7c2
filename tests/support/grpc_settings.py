"""gRPC's settings for this process, and those for the programs that tests start.

gRPC reads them once, when it is imported.  This process has synchronous channels, so it must not have the commands'
experiments.  Earlier releases get today's, because gRPC prints an error for an experiment that it no longer has.

Tests break connections on purpose, and gRPC's threads log that also between two tests, when pytest captures nothing.
So gRPC logs only errors here, unless GRPC_VERBOSITY is set.  The commands keep its whole log, as users see it.
"""

import os
from unittest.mock import patch

os.environ.pop("GRPC_EXPERIMENTS", None)  # what the first process has set for commands, its workers get, too

with patch.dict(os.environ, GRPC_VERBOSITY=os.environ.get("GRPC_VERBOSITY", "ERROR")):
    import grpc  # noqa: F401 - it reads the settings now

from matchengine.util.grpc_settings import SETTINGS

os.environ["GRPC_EXPERIMENTS"] = SETTINGS["GRPC_EXPERIMENTS"]
