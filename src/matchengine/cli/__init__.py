"""The ``matchengine`` command."""

from matchengine.replication.transport import grpc_experiments as _grpc_experiments  # noqa: F401 - must come before any import of grpc
