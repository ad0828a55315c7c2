"""``matchengine session list`` and ``matchengine session close``."""

from typing import Annotated

from cyclopts import App
from rich.table import Column, Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console, to_json
from matchengine.replication.client.admin import Admin, at_leader
from matchengine.util.printable import json_line

Number = Annotated[int, whole(0, 2**64 - 1, "NUMBER")]

app = App(name="session", help="List and close the sessions of clients.", result_action="return_value")


@app.command(name="list")
def list_(
    *, name: str | None = None, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """List the open client sessions.

    Example: `matchengine session list --name desk-7`

    `number` identifies a session for `matchengine session close NUMBER`; it cannot be used to send commands. `idle` is
    the time since the session's last log entry, if the current leader has seen one since its election. `answers` and
    `bytes` show the responses that are held until the client acknowledges them. With `--json`, the command prints one
    object per line.

    Parameters
    ----------
    name
        Show only the sessions of clients with this name.

    """
    found = run(at_leader(addresses, tls, lambda admin, leader: admin.sessions(leader, client_name=name)))
    if json:
        for session in found:
            print(to_json(session))
        return Exit.OK
    numbers = (Column(header, justify="right") for header in ("number", "idle", "answers", "bytes"))
    table = Table(*numbers, Column("client", overflow="fold"))
    for session in found:
        idle = f"{session.idle_seconds:.0f} s" if session.HasField("idle_seconds") else "-"
        table.add_row(str(session.number), idle, str(session.answers), str(session.answer_bytes), session.client_name)
    console().print(table)
    return Exit.OK


@app.command
def close(
    number: Number = 0,
    /,
    *,
    name: str | None = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Close a session by its number, or all sessions of the clients with a given name.

    Example: `matchengine session close 4711`, or `matchengine session close --name desk-7`

    The responses held for the client are dropped. The client's next command is rejected, with an error that says an
    operator closed the session. The exit code is 1 if no such session is open.

    Parameters
    ----------
    number
        The number shown by `matchengine session list`.
    name
        Close all sessions of clients with this name. The name may be empty.

    """
    if bool(number) == (name is not None):
        raise ValueError("session close: give either NUMBER or --name")

    async def close_it(admin: Admin, leader: str) -> int:
        if name is not None:
            return await admin.close_sessions_of(leader, name)
        await admin.close_session(leader, number)
        return 1

    closed = run(at_leader(addresses, tls, close_it))
    if json:
        print(json_line({"closed": closed}))
    elif closed:
        print(f"{closed} session{'s' if closed > 1 else ''} closed")
    if not closed:
        complain(f"name: no client {name!r} has an open session")
        return Exit.FAILED
    return Exit.OK
