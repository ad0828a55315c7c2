"""A node of a machine with nested records: python -m benchmarks.shop_node DIRECTORY ADDRESSES NUMBER ENGINE"""

import sys
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

from matchengine import Machine, Node, NodeConfig, query
from matchengine.cli.loop import run, stop_at_eof


@dataclass
class Item:
    name: str
    price: Decimal


@dataclass
class Basket:
    owner: str
    items: list[Item]


class Shop(Machine[int, int]):
    """A command adds that many baskets, and returns its log index."""

    baskets: dict[int, Basket] = {}

    def execute(self, count: int) -> int:
        for _ in range(count):
            key = len(self.baskets)
            self.baskets[key] = Basket(f"owner {key}", [Item(name, Decimal(key)) for name in ("tea", "cup")])
        return self.entry.index

    @query
    def size(self) -> int:
        return len(self.baskets)


if __name__ == "__main__":
    directory, addresses, name, engine = sys.argv[1:]
    members = {str(number): address for number, address in enumerate(addresses.split(","))}
    stop_at_eof()
    run(Node(NodeConfig(name, members[name], Path(directory, name), members=members, engine=engine), Shop()).run())
