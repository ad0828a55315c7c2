"""A user's machine behind a link: python -m benchmarks.distant_node DIRECTORY ADDRESSES NUMBER LISTEN BACKEND"""

import sys
from pathlib import Path

from benchmarks.callers_pass import Texts
from matchengine import HASHICORP, Node, NodeConfig
from matchengine.cli.loop import run, stop_at_eof

if __name__ == "__main__":
    directory, addresses, name, listen, backend = sys.argv[1:]
    members = {str(number): address for number, address in enumerate(addresses.split(","))}
    timing = {"timing": HASHICORP} if backend == "hashicorp" else {}
    data_dir = Path(directory, name)
    config = NodeConfig(name, members[name], data_dir, listen=listen, members=members, engine=backend, **timing)
    stop_at_eof()
    run(Node(config, Texts()).run())
