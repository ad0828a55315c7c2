"""One pass of a new matching engine: engine_pass.py SETTINGS [--recorded] < BATCHES

Standard input has batches, each after its size as a u32.  The first SETTINGS of them are not measured.  Prints what
the others have cost, as JSON.  Earlier releases run this file too, so it uses only names that they have.
"""

import json
import sys
import time

from matchengine.exchange.matching_engine import MatchingEngine


def main(settings: int, *, is_recorded: bool) -> None:
    read, batches = sys.stdin.buffer.read, []
    while size := int.from_bytes(read(4), "little"):
        batches.append(read(size))
    engine = MatchingEngine(is_recorded=is_recorded)

    def execute(some: list[bytes]) -> None:
        for batch in some:
            engine.execute(batch, 0)
            if is_recorded:
                engine.take_updates()
                engine.take_full_reports()

    execute(batches[:settings])
    cpu_before, began = time.process_time(), time.perf_counter()
    execute(batches[settings:])
    cost = {"wall_s": time.perf_counter() - began, "cpu_s": time.process_time() - cpu_before}
    print(json.dumps(cost | {"trades": engine.totals()[2]}))


if __name__ == "__main__":
    main(int(sys.argv[1]), is_recorded="--recorded" in sys.argv)
