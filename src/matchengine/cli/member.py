"""``matchengine member add``, ``remove`` and ``list``."""

from __future__ import annotations

from cyclopts import App
from rich.table import Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Flag, Json, Tls
from matchengine.cli.show import console, to_json
from matchengine.errors import RefusedError
from matchengine.replication.client.admin import Admin, at_leader
from matchengine.replication.client.joining import Joining
from matchengine.replication.client.session import TIMEOUT_S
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
    """Make a running node a member.

    The node first joins without a vote and gets one when it has caught up, because a voter that lacks entries can stop
    a small cluster.  If it does not catch up, or after Ctrl-C, it is removed again.  The command is refused if another
    node, or a member of another cluster, answers at the address.

    Example: `matchengine member add nodeB 127.0.0.1:50052`

    Parameters
    ----------
    id
        The new node's id.
    address
        host:port at which the other nodes reach it.
    nonvoter
        Give it no vote. It takes reads, feeds and exports off the voters; see docs/scaling.md.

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

    A node with `--join` stays out if it starts again on its directory, and joins as a new member with an empty one.

    Exit code 1 if the cluster has no such member, or if it is the last voter.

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
