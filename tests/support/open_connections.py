"""Checks that clients close their TCP connections without the help of the garbage collector."""

import contextlib
import gc

import psutil

from async_waiting import until


def connections_to(*addresses):
    """The open TCP connections from this process to the ports of ``addresses``."""
    ports = {int(address.rpartition(":")[2]) for address in addresses}
    return [each for each in psutil.Process().net_connections("tcp") if each.raddr and each.raddr.port in ports]


def keep_apart(cluster):
    """Let the followers of a cluster in memory ask their leader directly: a connection would look like a client's."""
    for node in cluster.nodes:
        node.group.ask_read_index = lambda _address: cluster.leader.read_index()


@contextlib.asynccontextmanager
async def leaving_no_connection(*addresses):
    """Run the block with the collector off, then wait until its connections to ``addresses`` have ended."""
    before = {each.laddr for each in connections_to(*addresses)}
    gc.disable()
    try:
        yield
        await until(lambda: {each.laddr for each in connections_to(*addresses)} <= before, "all connections are closed")
    finally:
        gc.enable()
