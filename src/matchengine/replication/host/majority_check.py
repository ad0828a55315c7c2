"""Refuses a change of members after which too few voters would work.

A new configuration takes effect at once.  If a majority of its voters does not work, the leader steps down, and then
no node can undo the change.  A voter works if it runs, is of this cluster, and knows its debt.  Of a voter that is
being added, only the first is checked here: the leader compares the clusters later, and ``new_voter.py``
awaits the debt.
"""

import asyncio
import contextlib
from typing import Final

import grpc

from matchengine.errors import RefusedError
from matchengine.replication.auth.identity import host_of
from matchengine.replication.auth.probe import explain_silence
from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.peer_reports import ask_report, explain_wait, is_still_asking
from matchengine.replication.raft.membership_rules import changed
from matchengine.replication.raft.proposals import ChangeMembership
from matchengine.replication.raft.types import Configuration, Server, Term
from matchengine.replication.transport.grpc_endpoints import peer_channel
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1.cluster_pb2 import StatusRequest, StatusResponse
from matchengine.v1.cluster_pb2_grpc import ClusterStub

#: How long a change waits for its majority: a script may add a node that it has only just started.
WAIT_S: Final = 10.0
_PAUSE_S: Final = 0.1


async def require_majority(node: LocalMember, change: ChangeMembership) -> None:
    """Wait until a majority of the voters after ``change`` works for ``node``; RefusedError after ``WAIT_S``."""
    own = await node.status()
    present = own.configuration
    try:
        voters = _voters(changed(present, change))
    except ValueError:
        return  # the backend refuses the change, as it does on a follower
    if not node.is_leader or voters == _voters(present):
        return
    absent = {server: "does not answer" for server in voters if server.id != node.config.id}
    asking = [asyncio.create_task(_wait_for(node, own, server, absent)) for server in absent]
    majority = len(voters) // 2 + 1
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S):
                while len(voters) - len(absent) < majority:
                    await wait_until_done([each for each in asking if not each.done()], return_when="FIRST_COMPLETED")
                return
    finally:
        for task in asking:
            task.cancel()
    reasons = await asyncio.gather(*(_explain(node, server, why) for server, why in absent.items()))
    raise RefusedError(
        f"this change would leave the cluster without a leader: it needs {majority} of {len(voters)} voters, and "
        f"{'; '.join(reasons)}. Start a node before you add it, and remove voters that are down before others"
    )


def _voters(configuration: Configuration) -> list[Server]:
    return [server for server in configuration.servers if configuration.is_voter(server.id)]


async def _wait_for(node: LocalMember, own: EngineStatus, server: Server, absent: dict[Server, str]) -> None:
    """Remove ``server`` from ``absent`` once it works, on the kind of connection that Raft uses."""
    async with peer_channel(server.address, node.tls, server.id) as channel:
        while True:
            try:
                status = await ClusterStub(channel).Status(StatusRequest())
            except grpc.aio.AioRpcError:
                # If the connection is up, a server is running.  It may be busy, or be a plain HashiCorp Raft node,
                # which has no status call.
                if channel.get_state() is grpc.ChannelConnectivity.READY:
                    break
            else:
                if status.id != server.id:
                    absent[server] = f"does not answer (node {status.id} is there)"
                elif not own.configuration.is_voter(server.id):
                    break
                elif status.cluster_id not in ("", node.cluster_id):
                    absent[server] = f"does not answer (a node of cluster {status.cluster_id} is there)"
                elif await _knows_debt(channel, server, status, own.term):
                    break
                else:
                    absent[server] = await explain_wait(channel, own.configuration)
            await asyncio.sleep(_PAUSE_S)
        del absent[server]


async def _knows_debt(channel: grpc.aio.Channel, server: Server, status: StatusResponse, term: Term) -> bool:
    if status.term >= term:
        return True
    report = await ask_report(channel, server)
    return report is not None and not is_still_asking(report, term)


async def _explain(node: LocalMember, server: Server, why: str) -> str:
    tls = await asyncio.to_thread(explain_silence, server.address, str(node.config.tls), host_of(server.id))
    return f"{server.id} at {server.address} {why}" + (f" ({tls})" if tls else "")
