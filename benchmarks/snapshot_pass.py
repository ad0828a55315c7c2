"""Prints the CPU time of one snapshot of a ``Machine`` as JSON; it runs with any release that has the store.

python benchmarks/snapshot_pass.py STATE SIZE
"""

import json
import sys
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from uuid import UUID

from matchengine import Machine
from matchengine.store import KeyValue, Store


class Idle(Machine[int, None]):
    def execute(self, command: int) -> None:
        pass


class Texts(Idle):
    texts: dict[str, str] = {}


@dataclass
class Bucket:
    tokens: float
    at: float


class Limiter(Idle):
    buckets: dict[str, Bucket] = {}


class Status(Enum):
    OPEN = "open"
    PAID = "paid"


@dataclass
class Address:
    street: str
    city: str


@dataclass
class Line:
    article: str
    count: int
    price: Decimal


@dataclass
class Order:
    id: UUID
    placed: datetime
    status: Status
    address: Address
    lines: list[Line]


class Shop(Idle):
    orders: dict[int, Order] = {}


class ShopWithQueue(Shop):
    queue: list[Order] = []


def strings(size: int) -> Texts:
    return Texts({f"key-{number}": f"the value of the key {number}" for number in range(size)})


def store(size: int) -> Store:
    keys = sorted(f"key-{number}" for number in range(size))
    values = {key: KeyValue(key, f"the value of {key}", revision) for revision, key in enumerate(keys, 1)}
    return Store(revision=size, values=values, keys=keys)


def orders(size: int) -> Shop:
    def order(number: int) -> Order:
        placed = datetime(2030, 1, 1, tzinfo=UTC) + timedelta(seconds=number)
        lines = [Line(f"article {number + line}", line + 1, Decimal(number) / 100) for line in range(2)]
        return Order(UUID(int=number), placed, Status.OPEN, Address(f"{number} Main Street", "Springfield"), lines)

    return Shop({number: order(number) for number in range(size)})


def shared_orders(size: int) -> ShopWithQueue:
    by_id = orders(size).orders
    return ShopWithQueue(by_id, list(by_id.values()))


def floats(size: int) -> Limiter:
    return Limiter({f"user {number}": Bucket(number / 7, number / 8) for number in range(size)})


def floats_and_an_int(size: int) -> Limiter:
    limiter = floats(size)
    limiter.buckets["user 0"].tokens = 10
    return limiter


if __name__ == "__main__":
    machine = globals()[sys.argv[1]](int(sys.argv[2]))
    began = time.process_time()
    machine.snapshot()
    print(json.dumps({"CPU time, ms": 1000 * (time.process_time() - began)}))
