"""The throughput of three nodes for orders in batches."""

import os
import time
from collections.abc import Iterator
from functools import partial
from itertools import cycle
from unittest.mock import patch

from benchmarks.cluster import (
    NEEDS_GO,
    Plan,
    Rows,
    batch_client,
    compared,
    has_go_programs,
    running_cluster,
    submit_all,
)
from benchmarks.flow import BATCH, DEEP, LONE, VENUE
from benchmarks.loops import closed_loop, percentiles
from benchmarks.pages import MEDIAN, Figures
from benchmarks.releases import THIS, Release
from matchengine.cluster.local import ClusterEngine
from matchengine.replication.client.commands.session import WINDOW


async def cluster(plan: Plan) -> Rows:
    """Each figure on new nodes."""
    yield VENUE, await compared(plan, partial(throughput, plan, VENUE))
    with patch.dict(os.environ, MATCHENGINE_NODE_JOURNAL="off"):
        without_journal = await throughput(plan, VENUE)
    yield f"{VENUE}, `--journal off`", without_journal
    yield (
        f"{VENUE}, HashiCorp backend",
        await throughput(plan, VENUE, backend=ClusterEngine.HASHICORP) if has_go_programs() else NEEDS_GO,
    )
    yield DEEP, await compared(plan, partial(throughput, plan, DEEP))
    yield f"{LONE}, 1 in flight", await compared(plan, partial(_one_at_a_time, plan))


async def throughput(plan: Plan, name: str, release: Release = THIS, *, window: int = WINDOW, **options) -> Figures:
    """Of the flow with this name, on new nodes."""
    preparation, batches = plan.load(name)
    endless, sent = cycle(batches), 0

    def lasting(seconds: float) -> Iterator[bytes]:
        nonlocal sent
        end, sent = time.perf_counter() + seconds, 0
        while time.perf_counter() < end:
            sent += 1
            yield next(endless)

    async with (
        running_cluster(release=release, **options) as (nodes, _),
        batch_client(nodes, preparation, window) as client,
    ):
        await submit_all(client, lasting(plan.warm_up_s))
        began = time.perf_counter()
        took_ms = await submit_all(client, lasting(plan.seconds))
        return {"messages/s": sent * BATCH / (time.perf_counter() - began), MEDIAN: percentiles(took_ms)[MEDIAN]}


async def _one_at_a_time(plan: Plan, release: Release) -> Figures:
    preparation, batches = plan.load(LONE)
    endless = cycle(batches)
    async with running_cluster(release=release) as (nodes, _), batch_client(nodes, preparation) as client:

        async def send(_number: int) -> None:
            await (await client.submit(next(endless)))

        figures = await closed_loop(plan, [send], "messages")
    return {column: figures[column] for column in ("messages/s", MEDIAN)}
