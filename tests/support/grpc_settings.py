"""gRPC's settings for the commands that tests start, and not for this process, which has synchronous channels.

gRPC reads them once, when it is imported.  Commands that get them need not look them up.
"""

import os

os.environ.pop("GRPC_EXPERIMENTS", None)  # what the first process has set for commands, its workers get, too

import grpc

from matchengine.util.grpc_settings import experiments

os.environ["GRPC_EXPERIMENTS"] = experiments(grpc.__version__)
