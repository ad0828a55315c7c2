"""A chaos run that ends when enough has happened: ``python short_run.py RULE ENGINE SEED DIRECTORY [KAFKA]``.

It prints a report.  RULE is one that the nodes break (``faulty_node.py``), or nothing.  With the jars in KAFKA, the run
is a whole one on either engine, and goes on until both exporters and their targets have been killed.
"""

import sys
from pathlib import Path
from random import Random

from msgspec.structs import replace

from matchengine.cli.chaos import run_and_print
from matchengine.replication.contracts.backend import BackendName
from matchengine.tools.chaos.nodes import BackendChoice
from matchengine.tools.chaos.run import Least, Options
from matchengine.tools.chaos.sandbox import run_inside
from matchengine.tools.chaos.schedule import LANES, FaultKind, Lane

#: What most broken rules are afraid of, and little else.
FEARED = (
    Lane("network", (FaultKind.ISOLATE_FROM_NODES,), (0.5, 1.5), (1.0, 2.0)),
    Lane("processes", (FaultKind.KILL, FaultKind.PAUSE), (0.5, 1.5), (0.5, 1.0)),
    Lane("operator", (FaultKind.TRANSFER,), (0.5, 1.5), (0.0, 0.0)),
)
#: Few, because a node on HashiCorp Raft consists of two processes, which cost more to start.
KILLS = (Lane("processes", (FaultKind.KILL,), (2.0, 4.0), (0.5, 1.0)),)
RESTART = (Lane("processes", (FaultKind.KILL_ALL,), (0.0, 0.0), (0.0, 0.0)),)
#: What every record has to outlast.
FOR_THE_RECORD = frozenset({FaultKind.KILL, FaultKind.ROLLING_RESTART, FaultKind.SNAPSHOT_INSTALL, FaultKind.READD})
EXPORTS = frozenset({FaultKind.POSTGRES_EXPORTER, FaultKind.DATABASE, FaultKind.KAFKA_EXPORTER, FaultKind.BROKER})
#: These show nothing in a second, and a gateway needs longer than a short run to recover from some of them.
FOR_LONG_RUNS = frozenset(
    {
        FaultKind.GATEWAY_SLOW_LINK,
        FaultKind.GATEWAY_DEAD_CONNECTIONS,
        FaultKind.GATEWAY_SUSPENSION,
        FaultKind.GATEWAY_CLOCK,
        FaultKind.NODE_CLOCK,
    }
)
#: The tests ask for 100 writes, and a run may count more answers than its report has writes.
ANSWERS = 200
NODE = Path(__file__).with_name("faulty_node.py")


class FaultyEngine(BackendChoice):
    def __init__(self, rule: str) -> None:
        super().__init__(BackendName.MATCHENGINE)
        self.name = rule

    def program(self, clocks):
        return [sys.executable, str(NODE), self.name]


def hurried(lane: Lane, seed: int) -> Lane:
    """One fault soon after the other; beside those for the record, two of the others that the seed chooses."""
    deck = sorted(set(lane.deck) - FOR_LONG_RUNS)
    if needed := [kind for kind in deck if kind in FOR_THE_RECORD]:
        deck = [*needed, *Random(seed).sample([kind for kind in deck if kind not in needed], 2)]
    return replace(lane, deck=tuple(deck), pause_s=(0.2, 3.0 if lane.name == "network" else 1.0), hold_s=(0.2, 1.5))


def options(rule: str, engine: BackendName, seed: int, directory: Path, kafka: Path | None = None) -> Options:
    """Without a broken rule, the run ends with the least that it must contain; otherwise when a check has failed."""
    if engine == BackendName.HASHICORP and not kafka:
        least = Least(faults=2, answers=ANSWERS, books=1, redemptions=1, has_liquidation=True)
        return Options(
            0, seed, 3, 4, 60, (BackendChoice(engine),), directory, lanes=KILLS, least=least, with_programs=False
        )
    if not rule:
        kinds = FOR_THE_RECORD | EXPORTS if kafka else FOR_THE_RECORD
        least = Least(
            faults=12,
            answers=ANSWERS,
            books=2,
            kinds=kinds,
            busts=1,
            redemptions=1,
            repeated_instructions=1,
            has_liquidation=True,
            has_resent_in_first_batches=True,
        )
        lanes = tuple(hurried(lane, seed) for lane in LANES if set(lane.deck) - FOR_LONG_RUNS)
        return Options(0, seed, 3, 8, 100, (BackendChoice(engine),), directory, lanes=lanes, least=least, kafka=kafka)
    broken = Options(4, seed, 3, 8, 150, (FaultyEngine(rule),), directory, lanes=FEARED, recovery_s=10, catch_up_s=0)
    broken = replace(broken, with_programs=False, nonvoters=0)
    if rule == "orders outlast their time":
        return replace(broken, nodes=1, lanes=())  # it shows without a fault
    if rule == "only the first read needs a grant":
        return replace(broken, minutes=0, nodes=1, lanes=(), least=Least(revocations=4))
    if rule == "nothing is committed after a restart":
        return replace(broken, minutes=0, lanes=RESTART, least=Least(faults=1))
    return broken


if __name__ == "__main__":
    if sys.argv[1] != "--inside":
        sys.exit(run_inside([sys.executable, __file__, "--inside", *sys.argv[1:]]))
    _, _, name, engine, number, *paths = sys.argv
    sys.exit(run_and_print(options(name, BackendName(engine), int(number), *map(Path, paths)), json=True))
