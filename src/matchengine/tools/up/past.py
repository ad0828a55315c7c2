"""Founds a cluster days ago, and lets its simulated traders trade until now, so that it opens with candles.

The past consists of ordinary entries.  The founder runs in this process, as the only member and with a clock that this
file moves.  Its directory gets its name only when the past is whole, so a start that is interrupted leaves nothing.
"""

from __future__ import annotations

import asyncio
import secrets
import shutil
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.server import serve
from matchengine.replication.sessions import SessionMachine
from matchengine.tools.up.clock import VenueClock
from matchengine.tools.up.events import OnEvent, VenueEvent
from matchengine.tools.up.flows import SimulatedTraders
from matchengine.tools.venue_file.model import UpSettings
from matchengine.util.durable_files import sync_directory
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal.journal import MEMORY_BYTES
from matchengine.venue.journal.retention import Retention
from matchengine.venue.server import exchange_services

_SECOND_NS: Final = 10**9
#: A turn in each minute of the last two hours; before them, one in five minutes.
_MINUTE_S, _FINE_S, _COARSE_S = 60, 2 * 3600, 300
_PROGRESS_S: Final = 2.0


def exchange_node(config: NodeConfig, up: UpSettings | None = None) -> RaftNode:
    """A node for this process, whose journal keeps everything unless ``up`` sets limits."""
    retention = Retention.of(up.journal_size or 0, up.journal_days or 0) if up else Retention()
    memory_bytes = up.feed_memory * 2**20 if up and up.feed_memory else MEMORY_BYTES
    machine = SessionMachine(RecordedExchange(secrets.randbits(63), memory_bytes, retention=retention))
    return RaftNode(config, machine, [serve(exchange_services)])


async def found_in_the_past(
    founder: NodeConfig,
    flows: Sequence[SimulatedTraders],
    declare: Callable[[], Awaitable[None]],
    on_event: OnEvent,
    end_ns: int,
) -> None:
    """Make the data directory of ``founder``.  ``declare`` lists the instruments; the past ends at ``end_ns``."""
    unfinished = Path(founder.data_dir).with_suffix(".unfinished")
    shutil.rmtree(unfinished, ignore_errors=True)
    node = exchange_node(replace(founder, data_dir=unfinished))
    longest_s = max(flow.past_s for flow in flows)
    clock = VenueClock(end_ns - longest_s * _SECOND_NS)
    clock.stamp(node)
    await node.start()
    try:
        async with ExchangeClient(founder.address, name="past") as client, ExchangeReader(founder.address) as reader:
            await declare()
            for flow in flows:
                await flow.look(reader)
            ages_s = [*range(0, min(_FINE_S, longest_s), _MINUTE_S), *range(_FINE_S, longest_s, _COARSE_S)]
            before_s, told = longest_s, 0.0
            for done, age_s in enumerate(reversed(ages_s)):
                if time.monotonic() > told + _PROGRESS_S:
                    on_event(VenueEvent("starting", f"trading the past: {done / len(ages_s):.0%}"))
                    told = time.monotonic()
                await clock.advance_to(end_ns - age_s * _SECOND_NS)
                trading = (flow for flow in flows if age_s < flow.past_s)
                await asyncio.gather(*(flow.turn(client, reader, before_s - age_s) for flow in trading))
                before_s = age_s
    finally:
        await node.stop()
    unfinished.rename(founder.data_dir)
    sync_directory(unfinished.parent)
