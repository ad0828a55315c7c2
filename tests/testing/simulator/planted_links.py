"""Bugs that show only on long links with a limited rate."""

from planting import F, Planted, like, long_logs, replaced

from matchengine.replication.raft.settings import FAST, RaftConfig
from matchengine.testing.simulator.timeline import SECOND
from matchengine.testing.simulator.world import World
from matchengine.util.link_timeout import LinkTimeout


def _large_appends(world: World) -> None:
    usual = RaftConfig("n1", "n1:1")
    world.limits |= {"max_append_entries": usual.max_append_entries, "max_append_bytes": usual.max_append_bytes}


#: Clients whose bursts fill large appends, and no snapshot that would take the place of an append that is stuck.
bursts = like(long_logs, _large_appends, burst=40, think_us=SECOND, timing=FAST, learners=0, grows=False)

LINKS = (
    Planted("an append of any size has the same deadline, every time", "", "progress",
            replaced(LinkTimeout, "limit_s", lambda timeout, _size_bytes=0: timeout._silence_s),
            (F.WIDE_AREA,), steps=2000, habits=bursts, seed=6, saying="on slow links"),
)  # fmt: skip
