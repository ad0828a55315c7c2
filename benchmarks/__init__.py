"""Measurements for docs/reference/performance.md; ``python -m benchmarks --help``."""

import matchengine.cli  # noqa: F401 - clients have the settings of gRPC that commands have
