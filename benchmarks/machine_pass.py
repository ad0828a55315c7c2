"""One pass of a node's state machine and journal: machine_pass.py SETTINGS DIRECTORY [OPTION...] < BATCHES

Standard input is as for engine_pass.py.  Prints what the measured batches have cost, as JSON.  They are between two
calls of getppid, at which callgrind can write its counts.  Earlier releases run this file too, so it uses only names
that they have.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from itertools import pairwise

from matchengine.replication.host.run_node import calm_the_collector
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionCommand, SessionMachine
from matchengine.replication.sessions.envelopes import compressed_envelope, open_envelope, raise_levels_envelope
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal.retention import Retention

_SESSION = 1


def begin_counting() -> None:
    """Imports and settings would take most of the time if callgrind counted from the start."""
    command = ["vgdb", f"--pid={os.getpid()}", "--max-invoke-ms=0", "instrumentation", "on"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as vgdb:
        # Valgrind hears vgdb only while its program runs.
        while vgdb.poll() is None:
            pass
    if vgdb.returncode:
        sys.exit(f"vgdb has ended with code {vgdb.returncode}")


def longest_gap(times: list[float]) -> float:
    return max(later - earlier for earlier, later in pairwise(times))


def main(settings: int, directory: str, *, is_counted: bool, later_s: int) -> None:
    exchange = RecordedExchange(retention=Retention())
    machine = SessionMachine(exchange)
    exchange.keeper.open(directory, "node1", str)
    exchange.keeper.resume(0)
    envelopes = [raise_levels_envelope(machine.newest_levels, 1), open_envelope("", _SESSION)]
    first_measured = len(envelopes) + settings
    sequence = 0
    while size := int.from_bytes(sys.stdin.buffer.read(4), "little"):
        command = SessionCommand(_SESSION, sequence + 1, sequence, sys.stdin.buffer.read(size))
        envelopes.append(compressed_envelope(command))
        sequence += 1
    entries = [
        Entry(index, 1, data=data, appended_at=index + (later_s * 10**9 if index > first_measured else 0))
        for index, data in enumerate(envelopes, 1)
    ]

    def apply(some: list[Entry]) -> dict[str, float]:
        """Returns the CPU time of the longest step, during which a node does nothing else, and of the longest entry."""
        marks = [time.process_time()]
        ends = marks.copy()
        for entry in some:
            execution = machine.begin(entry)
            while execution.step() is None:
                marks.append(time.process_time())
            exchange.journal.reach(entry.index)
            marks.append(time.process_time())
            ends.append(marks[-1])
        exchange.journal.seal()
        exchange.journal.write()
        return {"longest_step_s": longest_gap(marks), "longest_entry_s": longest_gap(ends)}

    apply(entries[:first_measured])
    calm_the_collector()
    if is_counted:
        begin_counting()
    began_s = time.process_time()
    os.getppid()
    longest = apply(entries[first_measured:])
    os.getppid()
    cost = {"cpu_s": time.process_time() - began_s} | longest
    print(json.dumps(cost | {"trades": exchange.engine.totals()[2]}), flush=True)
    # Python's cleanup would take as long as the batches.
    os._exit(0)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("settings", type=int)
    parser.add_argument("directory")
    parser.add_argument("--counted", dest="is_counted", action="store_true", help="switch callgrind on")
    parser.add_argument("--later-s", type=int, default=0, help="the time from the settings to the measured batches")
    main(**vars(parser.parse_args()))
