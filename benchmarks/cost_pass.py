"""Repeats recorded scenarios under callgrind: python -m benchmarks.cost_pass FILE

The file has two pickled lists of recordings: those that warm Python up, and those to count.  Each counted batch is
between two calls of getppid, at which callgrind writes its counts.
"""

import gc
import os
import pickle
import sys
from pathlib import Path

from benchmarks.cost_scenarios import Recording
from benchmarks.machine_pass import begin_counting
from matchengine.exchange.matching_engine import MatchingEngine


def _restored(recording: Recording) -> MatchingEngine:
    engine = MatchingEngine(is_recorded=True)
    engine.restore([recording.snapshot])
    return engine


def main(warm_up: list[Recording], recordings: list[Recording]) -> None:
    # A collection, or the first use of some code, would count for whichever command meets it.
    gc.disable()
    for recording in warm_up:
        engine = _restored(recording)
        for entry in recording.entries:
            engine.execute(entry.batch, entry.time_ns)
    engines = [*map(_restored, recordings)]
    begin_counting()
    for engine, recording in zip(engines, recordings, strict=True):
        for entry in recording.entries:
            if entry.row:
                os.getppid()
            engine.execute(entry.batch, entry.time_ns)
            if entry.row:
                os.getppid()
    # Python's cleanup would take longer than the commands.
    os._exit(0)


if __name__ == "__main__":
    main(*pickle.loads(Path(sys.argv[1]).read_bytes()))
