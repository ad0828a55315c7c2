"""``matchengine fix-session``: what the exchange keeps for the clients of FIX gateways."""

from cyclopts import App
from rich.table import Column, Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls
from matchengine.cli.show import console, to_json
from matchengine.gateways.fix.session_log import MUST_RESET
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

app = App(name="fix-session", help="List and forget the sessions of FIX clients.", result_action="return_value")

_NUMBERS = ("epoch", "next_in", "next_out", "answered", "reported")


@app.command(name="list")
def list_(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Show the sequence numbers of all FIX sessions. docs/specifications/fix-messages.md explains the columns.

    Example: `matchengine fix-session list`
    """
    found = with_reader(addresses, tls, ExchangeReader.gateway_sessions)
    if json:
        print(to_json(found))
        return Exit.OK
    table = Table("session", *(Column(name.replace("_", " "), justify="right") for name in _NUMBERS))
    for session in found.sessions:
        numbers = [getattr(session, name) for name in _NUMBERS]
        table.add_row(session.name, *("must reset" if number == MUST_RESET else str(number) for number in numbers))
    console().print(table)
    return Exit.OK


@app.command
def forget(name: str, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "") -> int:
    """Remove a FIX session that is no longer used, to make room for another.

    Example: `matchengine fix-session forget MATCHENGINE/ALICE`

    If the client logs on again, it must reset its sequence numbers (ResetSeqNumFlag). The exit code is 1 if the session
    does not exist.

    Parameters
    ----------
    name
        The session's name, as shown by `matchengine fix-session list`.

    """
    found = with_reader(addresses, tls, ExchangeReader.gateway_sessions)
    if all(session.name != name for session in found.sessions):
        complain(f"there is no session {name!r}")
        return Exit.FAILED
    change = pb.GatewaySessionChange(action=pb.SESSION_ACTION_FORGET, session=pb.GatewaySession(name=name))
    with_client(addresses, tls, lambda client: client.change_gateway_sessions([change]), name="fix-session")
    return Exit.OK
