"""A chaos run whose only fault kills a web gateway: ``python gateway_run.py SOURCE SEED DIRECTORY``.

It prints a report.  Nodes and gateways run the package in the directory SOURCE, and the clients and checks are today's.
"""

import os
import sys
from pathlib import Path
from unittest.mock import patch

from matchengine.cli.chaos import run_and_print
from matchengine.tools.chaos.nodes import backends_named
from matchengine.tools.chaos.run import Least, Options
from matchengine.tools.chaos.sandbox import run_inside
from matchengine.tools.chaos.schedule import FaultKind, Lane

KILLS = (Lane("clients", (FaultKind.WEB_GATEWAY,), (20.0, 25.0), (0.0, 0.0)),)
LEAST = Least(has_resent_in_first_batches=True)

if __name__ == "__main__":
    if sys.argv[1] != "--inside":
        sys.exit(run_inside([sys.executable, __file__, "--inside", *sys.argv[1:]]))
    _, _, source, seed, directory = sys.argv
    backends = backends_named(["matchengine"])
    options = Options(0, int(seed), 1, 2, 10, backends, Path(directory), lanes=KILLS, least=LEAST, nonvoters=0)
    with patch("matchengine.cluster.processes._environment", return_value={**os.environ, "PYTHONPATH": source}):
        sys.exit(run_and_print(options, json=True))
