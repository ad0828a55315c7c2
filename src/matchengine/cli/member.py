"""``matchengine member add``, ``remove`` and ``list``."""

from cyclopts import App
from rich.table import Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Flag, Json, Tls
from matchengine.cli.show import console, to_json
from matchengine.errors import RefusedError
from matchengine.replication.client.admin import Admin, at_leader
from matchengine.replication.client.admin.joining import Joining
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.config import check_address, check_reachable
from matchengine.util.printable import printable
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

app = App(name="member", help="Add a node to a cluster, remove one, or list its members.", result_action="return_value")


@app.command
def add(
    id: str,  # noqa: A002
    address: str,
    /,
    *,
    nonvoter: Flag = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
) -> int:
    """Add a running node to the cluster.

    Example: `matchengine member add nodeB 127.0.0.1:50052`

    The node joins as a non-voter and is promoted once it has caught up, because a lagging voter can stall a small
    cluster. If the node does not catch up, or you press Ctrl-C, it is removed again. The command fails if the address
    belongs to a different node or to a member of another cluster.

    Parameters
    ----------
    id
        The new node's id.
    address
        host:port at which the other nodes reach the new node.
    nonvoter
        Keep the node as a non-voter, which offloads reads, feeds and exports from the voters; see
        docs/guides/scaling.md.

    """
    if not id:
        raise ValueError("id: '' is empty; give the id of the new node")
    check_address("address", address)
    check_reachable("address", address)

    async def add_it(admin: Admin, leader: str) -> int:
        await admin.until_joinable(leader, id, address, TIMEOUT_S)
        return await Joining(admin, leader, id, address, complain).join(is_voter=not nonvoter)

    index = run(at_leader(addresses, tls, add_it))
    print(printable(f"{id} is a {'non-voter' if nonvoter else 'voter'} since index {index}"))
    return Exit.OK


@app.command
def remove(id: str, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "") -> int:  # noqa: A002
    """Remove a member from the cluster.  Stop its process afterwards.

    Example: `matchengine member remove nodeB`

    A removed node that runs with `--join` does not rejoin if it restarts with its old data directory. With an empty
    directory, it joins as a new member.

    The exit code is 1 if the cluster has no such member, or if the member is the last voter.

    Parameters
    ----------
    id
        The member's id.

    """

    async def remove_it(admin: Admin, leader: str) -> int:
        members = [server.id for server in (await admin.configuration(leader)).servers]
        if id not in members:
            raise RefusedError(f"id: {id!r} is not one of the members {', '.join(members)}")
        return await admin.remove_server(leader, id)

    index = run(at_leader(addresses, tls, remove_it))
    print(printable(f"{id} was removed at index {index}"))
    return Exit.OK


@app.command(name="list")
def list_(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """List the members of the cluster.

    Example: `matchengine member list`
    """
    found = run(at_leader(addresses, tls, lambda admin, leader: admin.configuration(leader)))
    if json:
        print(to_json(found))
        return Exit.OK
    table = Table("id", "address", "suffrage")
    for server in found.servers:
        suffrage = GetConfigurationResponse.Server.Suffrage.Name(server.suffrage)
        table.add_row(server.id, server.address, suffrage.lower())
    console().print(table)
    return Exit.OK
