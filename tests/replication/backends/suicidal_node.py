"""A node that kills its own process at one step: python suicidal_node.py DIRECTORY ADDRESS STEP

STEP: start (Raft runs, and nothing here knows it), apply (before the command ``die``), applied (after it), snapshot,
chunk (in the middle of one), end (all of it was sent, and nobody knows whether it was taken), restore, restored, stop,
or none.  It prints ``leads``, then one line per command of its standard input once it is acknowledged; ``!snapshot``
and ``!stop`` are done.
"""

import asyncio
import os
import signal
import sys
from pathlib import Path

from backend_nodes import TIMING, Journal, leads

from matchengine import NodeConfig
from matchengine.replication.backends.hashicorp.bridge_frames import FrameKind
from matchengine.replication.backends.hashicorp.bridge_snapshots import SnapshotConnection
from matchengine.replication.host.raft_node import RaftNode
from matchengine.service import core_services


def die():
    os.kill(os.getpid(), signal.SIGKILL)


class Suicidal(Journal):
    def __init__(self, step):
        super().__init__(b"x" * 2_000_000)
        self.step = step

    def apply(self, entries):
        last = any(entry.data == b"die" for entry in entries)
        if last and self.step == "apply":
            die()
        answers = super().apply(entries)
        if last and self.step == "applied":
            die()
        return answers

    def snapshot(self):
        step = self.step if self.entries else "none"  # a starting node looks at the initial state
        if step == "snapshot":
            die()
        for number, chunk in enumerate(super().snapshot()):
            if number == 2 and step == "chunk":
                die()
            yield chunk

    def restore(self, chunks):
        if self.step == "restore":
            next(iter(chunks))
            die()
        super().restore(chunks)
        if self.step == "restored":
            die()


def die_at_the_start(node):
    take = node.group.backend._take
    node.group.backend._take = lambda kind, body: die() if kind is FrameKind.READY else take(kind, body)


def die_behind_the_end(_stream):
    die()


async def die_while_stopping(node):
    stop = node.group.backend.stop
    node.group.backend.stop = lambda error: (stop(error), die())
    await node.stop()


async def main(directory, address, step):
    config = NodeConfig("a", address, Path(directory), bootstrap=True, timing=TIMING, engine="hashicorp")
    node = RaftNode(config, Suicidal(step), [core_services])
    if step == "start":
        die_at_the_start(node)
    if step == "end":
        SnapshotConnection.receive = die_behind_the_end  # what comes first is the other half's word on the snapshot
    await node.start()
    await leads(node)
    print("leads", flush=True)
    while command := (await asyncio.to_thread(sys.stdin.readline)).strip():
        if command == "!snapshot":
            await node.snapshot()
        elif command == "!stop":
            await die_while_stopping(node)
        else:
            await node.propose(command.encode())
        print(command, flush=True)
    await node.stop()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
