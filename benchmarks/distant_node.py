"""A user's machine behind a link: python -m benchmarks.distant_node DIRECTORY ADDRESSES NUMBER LISTEN BACKEND"""

import sys
from pathlib import Path

from benchmarks.callers_pass import Texts
from matchengine import HASHICORP, Node, NodeConfig
from matchengine.cli.loop import run, stop_at_eof


def distant_node(directory: str, addresses: str, name: str, listen: str, backend: str) -> Node[Texts]:
    """The member with this number, which the others reach through its link in ``addresses``."""
    members = {str(number): address for number, address in enumerate(addresses.split(","))}
    timing = {"timing": HASHICORP} if backend == "hashicorp" else {}
    data_dir = Path(directory, name)
    config = NodeConfig(name, members[name], data_dir, listen=listen, members=members, engine=backend, **timing)
    return Node(config, Texts())


if __name__ == "__main__":
    stop_at_eof()
    run(distant_node(*sys.argv[1:]).run())
