"""Twenty small machines with everyday states, as a program of 0.4.0 may have them.

``everyday_machines.py DIRECTORY FIRST LAST NAME...`` runs each on a node of whichever version Python imports.  It
applies the commands from FIRST up to LAST, and prints all responses as JSON.  The named machines take a snapshot
half-way.

Rule of this file: a response shows the classes of the values, and its command changes or compares shared objects, so
that a state which comes back otherwise gives other responses.
"""

import asyncio
import dataclasses
import enum
import heapq
import json
import sys
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple, TypedDict
from zoneinfo import ZoneInfo

import msgspec

from matchengine import Machine, Node, NodeConfig
from matchengine.cluster.processes import free_addresses

MACHINES = []


class Everyday(Machine[int, str]):
    def execute(self, number: int) -> str:
        return repr((self.step(number), self))


def everyday(kind):
    MACHINES.append(kind)
    return kind


@dataclass
class Order:
    number: int
    notes: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Document:
    version: int
    tags: list[str]


class Job(msgspec.Struct):
    number: int
    tries: int = 0


class Colour(enum.StrEnum):
    RED = "red"
    BLUE = "blue"


class Priority(enum.IntEnum):
    HIGH = 1
    LOW = 2


class Right(enum.IntFlag):
    READ = 1
    WRITE = 2


class Point(NamedTuple):
    x: int
    y: int


class Row(TypedDict):
    cells: list[int]


@dataclass
class Basket:
    prices: list[int]

    @cached_property
    def total(self):
        return sum(self.prices)


# --- shared objects ----------------------------------------------------------------------------


@everyday
class LastBesideHistory(Everyday):
    last: Order | None = None
    history: list[Order] = []

    def step(self, number):
        if self.last:
            self.last.notes.append(f"before {number}")
        self.last = Order(number)
        self.history.append(self.last)


@everyday
class MessageInTwoInboxes(Everyday):
    inboxes: dict[str, list[Order]] = {}

    def step(self, number):
        message = Order(number)
        for name in ("ann", "bob"):
            self.inboxes.setdefault(name, []).append(message)
        return [one is other for one, other in zip(*self.inboxes.values(), strict=True)][-2:]


@everyday
class ReplacedRecord(Everyday):
    versions: list[Document] = []

    def step(self, number):
        last = self.versions[-1] if self.versions else Document(0, [])
        self.versions.append(dataclasses.replace(last, version=number))
        return self.versions[-1].tags is last.tags, last.tags is self.versions[max(0, number - 2)].tags


@everyday
class JobsWithAnIndex(Everyday):
    by_number: dict[int, Job] = {}
    queue: list[Job] = []

    def step(self, number):
        if self.queue:
            self.queue[-1].tries += 1
        self.by_number[number] = Job(number)
        self.queue.append(self.by_number[number])


@everyday
class CurrentPage(Everyday):
    pages: list[list[int]] = []
    current: list[int] = []

    def step(self, number):
        self.current.append(number)
        self.current = []
        self.pages.append(self.current)


@everyday
class NamesOfOneRow(Everyday):
    rows: dict[str, Row] = {}

    def step(self, number):
        if self.rows:
            self.rows["latest"]["cells"].append(number)
        self.rows["latest"] = self.rows[f"row {number}"] = Row(cells=[])


@everyday
class HeapOfSharedJobs(Everyday):
    heap: list[tuple[int, Job]] = []
    jobs: list[Job] = []

    def step(self, number):
        if self.heap:
            self.heap[0][1].tries += 1
        self.jobs.append(Job(number))
        heapq.heappush(self.heap, (-number, self.jobs[-1]))


# --- values of a more special class --------------------------------------------------------------


@everyday
class EnumInAString(Everyday):
    colour: str = ""

    def step(self, number):
        before = self.colour
        self.colour = list(Colour)[number % 2]
        return before


@everyday
class EnumInAHeap(Everyday):
    heap: list[tuple[int, int]] = []

    def step(self, number):
        heapq.heappush(self.heap, (Priority(1 + number % 2), number))


@everyday
class EnumsAsKeys(Everyday):
    counts: dict[str, int] = {}

    def step(self, number):
        colour = list(Colour)[number % 2]
        self.counts[colour] = self.counts.get(colour, 0) + 1


@everyday
class EnumsInASet(Everyday):
    seen: set[int] = set()

    def step(self, number):
        self.seen.add(Priority(1 + number % 2))


@everyday
class FlagsInIntegers(Everyday):
    rights: dict[int, int] = {}

    def step(self, number):
        self.rights[number] = Right(number % 4)


@everyday
class NamedTupleInATuple(Everyday):
    track: list[tuple[int, int]] = []

    def step(self, number):
        self.track.append(Point(number, -number))


@everyday
class NamedTuplesInASet(Everyday):
    visited: set[tuple[int, int]] = set()

    def execute(self, number: int) -> str:
        self.visited.add(Point(number, 1))
        return repr(sorted(self.visited))


@everyday
class IntegersAmongFloats(Everyday):
    levels: list[float] = []

    def step(self, number):
        self.levels.append(min(2, number / 2))


@everyday
class SumOfNoDecimals(Everyday):
    sums: list[Decimal] = []

    def step(self, number):
        self.sums.append(sum(Decimal("0.10") for _ in range(number % 2)))


@everyday
class FrozenSetForASet(Everyday):
    groups: list[set[int]] = []

    def step(self, number):
        self.groups.append(frozenset({number}))


@everyday
class LocalTimes(Everyday):
    alarms: list[datetime] = []

    def step(self, number):
        moment = datetime(2027, 3, 26, 8, tzinfo=UTC) + timedelta(days=number)
        self.alarms.append(moment.astimezone(ZoneInfo("Europe/Berlin")))


@everyday
class CachedTotals(Everyday):
    baskets: list[Basket] = []

    def step(self, number):
        self.baskets.append(Basket([number]))
        totals = [basket.total for basket in self.baskets]
        self.baskets[-1].prices.append(100)
        return totals


@everyday
class SettingsOfAnyType(Everyday):
    settings: dict[str, Any] = {}

    def step(self, number):
        self.settings[f"setting {number}"] = {"colour": Colour.RED, "priorities": [Priority.LOW, number]}


# --- running them --------------------------------------------------------------------------------


async def responses_of(kind, directory, numbers, takes_snapshot):
    (address,) = free_addresses(1)
    config = NodeConfig("a", address, directory, bootstrap=not directory.exists())
    responses = []
    async with Node(config, kind()) as node, node.client(timeout_s=120) as client:
        for number in numbers:
            responses.append(await client.apply(number))
            if takes_snapshot and len(responses) == len(numbers) // 2:
                await node.snapshot()
    return responses


async def main(directory, first, last, *with_snapshot):
    numbers = range(int(first), int(last))
    runs = [
        responses_of(kind, Path(directory, kind.__name__), numbers, kind.__name__ in with_snapshot) for kind in MACHINES
    ]
    responses = await asyncio.gather(*runs)
    print(json.dumps({kind.__name__: each for kind, each in zip(MACHINES, responses, strict=True)}))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
