"""The measurements of ``make bench``; see README.md in this directory, and ``python -m benchmarks --help``."""

from matchengine.util.grpc_settings import tune_grpc

tune_grpc()  # clients have the settings of gRPC that commands have
