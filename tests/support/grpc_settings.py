"""gRPC's settings for this process, and those for the commands that tests start.

gRPC reads them once, when it is imported.  Commands that get them need not look them up.  This process has
synchronous channels, so it must not have the commands' experiments.

Tests break connections on purpose, and gRPC's threads log that also between two tests, when pytest captures nothing.
So gRPC logs only errors here, unless GRPC_VERBOSITY is set.  The commands keep its whole log, as users see it.
"""

import os
from unittest.mock import patch

os.environ.pop("GRPC_EXPERIMENTS", None)  # what the first process has set for commands, its workers get, too

with patch.dict(os.environ, GRPC_VERBOSITY=os.environ.get("GRPC_VERBOSITY", "ERROR")):
    import grpc

from matchengine.util.grpc_settings import experiments

os.environ["GRPC_EXPERIMENTS"] = experiments(grpc.__version__)
