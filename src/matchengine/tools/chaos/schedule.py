"""The schedule of faults, which depends on the seed only."""

from collections.abc import Iterator, Sequence
from enum import StrEnum
from random import Random
from typing import Final

import msgspec


class FaultKind(StrEnum):
    """Kinds of faults; the values are the names in the report."""

    KILL = "killed"
    KILL_ALL = "all killed at once"
    ROLLING_RESTART = "rolling restart"
    SNAPSHOT_INSTALL = "caught up by a snapshot"
    PAUSE = "paused"
    FULL_DISK = "disk filled"
    ISOLATE = "isolated from all"
    ISOLATE_FROM_NODES = "isolated from the other nodes"
    SPLIT = "network split"
    ONE_WAY = "cut one way"
    SLOW = "delayed"
    LOSSY = "frames lost"
    TRANSFER = "leadership transferred"
    SNAPSHOT = "snapshot forced"
    ADD = "member added"
    REMOVE = "member removed"
    DEMOTE = "member demoted"
    READD = "member re-added, wiped"
    CLIENT = "client restarted"
    SUBSCRIBER = "subscriber restarted"
    FIX_GATEWAY = "FIX gateway killed"
    WEB_GATEWAY = "web gateway killed"
    ARCHIVE = "archive killed"
    POSTGRES_EXPORTER = "PostgreSQL exporter killed"
    DATABASE = "database crashed"
    KAFKA_EXPORTER = "Kafka exporter killed"
    BROKER = "broker killed"
    GATEWAY_CUT = "gateway cut off"
    GATEWAY_BRIEF_CUT = "gateway cut off briefly"
    GATEWAY_PAUSE = "gateway paused"
    GATEWAY_STOP = "gateway stopped"
    GATEWAY_SLOW_LINK = "gateway's link slowed"
    GATEWAY_DEAD_CONNECTIONS = "gateway's connections dead"
    GATEWAY_SUSPENSION = "gateway suspended"
    GATEWAY_CLOCK = "gateway's clock jumped"
    NODE_CLOCK = "node's clock jumped"


class ScheduledFault(msgspec.Struct, frozen=True):
    """A fault that starts after ``pause_s`` and lasts ``hold_s``; ``dice`` in [0, 1) selects targets and strengths."""

    kind: FaultKind
    pause_s: float
    hold_s: float
    dice: tuple[float, ...]


class Lane(msgspec.Struct, frozen=True):
    """Faults that follow each other.  Every kind in ``deck`` occurs once before any occurs again.

    ``--faults`` selects a lane by its name, unless it is ``part_of`` another one and comes with that.
    """

    name: str
    deck: tuple[FaultKind, ...]
    pause_s: tuple[float, float]
    hold_s: tuple[float, float]
    part_of: str = ""

    def faults(self, seed: int) -> Iterator[ScheduledFault]:
        """The endless sequence of faults."""
        chance = Random(f"{seed}/{self.name}")
        while True:
            for kind in chance.sample(self.deck, len(self.deck)):
                pause, hold = chance.uniform(*self.pause_s), chance.uniform(*self.hold_s)
                yield ScheduledFault(kind, pause, hold, tuple(chance.random() for _ in range(4)))


#: All lanes run at the same time, so their faults overlap.
LANES: Final = (
    Lane(
        "processes",
        (
            FaultKind.KILL,
            FaultKind.PAUSE,
            FaultKind.FULL_DISK,
            FaultKind.SNAPSHOT_INSTALL,
            FaultKind.KILL,
            FaultKind.PAUSE,
            FaultKind.KILL_ALL,
            FaultKind.ROLLING_RESTART,
        ),
        (2.0, 7.0),
        (0.5, 4.0),
    ),
    # One lane, because the cluster promises the right time only while most of its clocks are right.
    Lane("clocks", (FaultKind.NODE_CLOCK,), (5.0, 15.0), (1.0, 12.0), part_of="processes"),
    Lane(
        "network",
        (
            FaultKind.ISOLATE,
            FaultKind.ISOLATE_FROM_NODES,
            FaultKind.SPLIT,
            FaultKind.ONE_WAY,
            FaultKind.SLOW,
            FaultKind.LOSSY,
        ),
        (2.0, 7.0),
        (1.0, 5.0),
    ),
    Lane(
        "operator",
        (
            FaultKind.TRANSFER,
            FaultKind.SNAPSHOT,
            FaultKind.ADD,
            FaultKind.DEMOTE,
            FaultKind.REMOVE,
            FaultKind.READD,
            FaultKind.TRANSFER,
            FaultKind.SNAPSHOT,
        ),
        (1.0, 3.0),
        (0.5, 2.0),
    ),
    Lane(
        "clients",
        (
            *(FaultKind.CLIENT,) * 3,
            FaultKind.SUBSCRIBER,
            FaultKind.FIX_GATEWAY,
            FaultKind.WEB_GATEWAY,
            FaultKind.ARCHIVE,
            FaultKind.POSTGRES_EXPORTER,
            FaultKind.DATABASE,
            FaultKind.KAFKA_EXPORTER,
            FaultKind.BROKER,
        ),
        (1.0, 3.0),
        (0.0, 2.0),
    ),
    Lane(
        "gateways",
        (
            FaultKind.GATEWAY_CUT,
            FaultKind.GATEWAY_BRIEF_CUT,
            FaultKind.GATEWAY_PAUSE,
            FaultKind.GATEWAY_STOP,
            FaultKind.GATEWAY_SLOW_LINK,
            FaultKind.GATEWAY_DEAD_CONNECTIONS,
            FaultKind.GATEWAY_SUSPENSION,
            FaultKind.GATEWAY_CLOCK,
        ),
        (1.0, 3.0),
        # A cut outlasts the lag that the judge allows.  The other faults derive their times from this.
        (24.0, 27.0),
        part_of="clients",
    ),
)
#: The names that ``--faults`` takes.
GROUPS: Final = tuple(lane.name for lane in LANES if not lane.part_of)


def lanes_named(names: Sequence[str]) -> tuple[Lane, ...]:
    """The lanes with these names; raises ValueError for an unknown or repeated name."""
    for name in names:
        if name not in GROUPS:
            raise ValueError(f"faults: {name!r} is not one of {', '.join(GROUPS)}")
    if len(set(names)) < len(names):
        raise ValueError(f"faults: {', '.join(names)} repeats a name")
    return tuple(lane for name in names for lane in LANES if name == (lane.part_of or lane.name))
