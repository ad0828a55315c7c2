"""The measurements of ``make bench``; see README.md in this directory, and ``python -m benchmarks --help``."""

import matchengine.cli  # noqa: F401 - clients have the settings of gRPC that commands have
