"""``cluster status`` on real nodes that a recovery has split, at a level at which both halves keep one identity."""

from backend_nodes import of_exchange
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.cli.cluster_verdict import verdict_of
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.probing import probe_cluster
from matchengine.replication.client.nodes.channel_pool import Channels

pytestmark = on_each_backend


async def verdict(trio):
    channels = Channels()
    try:
        found = await probe_cluster(Admin(channels), [*trio.addresses.values()], 2)
    finally:
        await channels.close()
    assert not found.strangers
    return verdict_of(found)


async def restart_alone(trio, name):
    trio.force_alone(name)
    await trio.start(name, **of_exchange())


async def lost_nodes_return(trio):
    await trio.stop("abc")
    await restart_alone(trio, "a")
    await trio.settle()
    for name in "bc":
        await trio.start(name, **of_exchange())
    await until(lambda: any(trio.running[name].is_leader for name in "bc"))
    return "a"


async def peers_file_is_forgotten(trio):
    name = next(name for name, node in trio.running.items() if not node.is_leader)
    await trio.stop(name)
    await restart_alone(trio, name)
    return name
