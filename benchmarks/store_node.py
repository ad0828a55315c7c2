"""A node of our store, with the default settings: python -m benchmarks.store_node DIRECTORY ADDRESSES NUMBER BACKEND"""

import sys
from pathlib import Path

from matchengine import Node, NodeConfig
from matchengine.cli.loop import run, stop_at_eof
from matchengine.store import Store

if __name__ == "__main__":
    directory, addresses, name, backend = sys.argv[1:]
    members = {str(number): address for number, address in enumerate(addresses.split(","))}
    stop_at_eof()
    run(Node(NodeConfig(name, members[name], Path(directory, name), members=members, engine=backend), Store()).run())
