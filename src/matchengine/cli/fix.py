"""``matchengine fix``: a gateway for FIX clients."""

import contextlib
import gc
import os
from collections.abc import Sequence
from typing import Annotated, Final, Literal

from cyclopts import Parameter

from matchengine.cli.exits import Exit
from matchengine.cli.logs import log_to_stderr
from matchengine.cli.loop import run, stop_at_eof
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, ProbesAndMetrics, Tls
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import DEFAULT_COMP_ID, MAX_ACCOUNT, SessionSettings
from matchengine.gateways.fix.settings_file import check_client, read_sessions
from matchengine.gateways.probes import monitoring_gateway
from matchengine.replication.config import check_address, is_loopback
from matchengine.util.user_files import expand_home, read_toml

#: New objects between two collections.  With Python's 700, the messages in flight are visited again and again.
_GC_THRESHOLD: Final = 50_000


def fix(
    *,
    session: Annotated[Sequence[str], Parameter(negative="")] = (),
    config: str = "",
    listen: str = "127.0.0.1:9878",
    comp_id: str = DEFAULT_COMP_ID,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    client_tls: str = "",
    insecure: Annotated[bool, Parameter(negative="")] = False,
    probes: ProbesAndMetrics = "",
    until_eof: Annotated[bool, Parameter(negative="")] = False,
    log_level: Literal["debug", "info", "warning", "error"] = "info",
) -> int:
    """Run a gateway for FIX 4.4 and 4.2 clients until SIGTERM or Ctrl-C.

    Example: `matchengine fix --session ALICE=1 --session BOB=2`

    Any number of gateways can run at the same time, and a client can log on to any of them. A gateway waits until its
    cluster is available. See docs/guides/fix.md for the session settings and for what survives a crash.

    Parameters
    ----------
    session
        A client that may log on and the account that it trades for, as SenderCompID=ACCOUNT. Can be repeated.
    config
        A TOML file with a table for each client, such as `[sessions.ALICE]`, that sets its account, password, schedule
        and more. A venue file whose accounts have FIX sessions also works.
    listen
        host:port that clients connect to.
    comp_id
        The exchange's CompID, which clients send as TargetCompID.
    client_tls
        Directory with the gateway's certificate, created by `matchengine cert`. Clients must then use TLS and present a
        certificate from the same authority whose name is their SenderCompID.
    insecure
        Allow a non-loopback address without `--client-tls`. Anyone who can reach the gateway can then trade.
    until_eof
        Also stop when standard input is closed.
    log_level
        Minimum level of the messages logged to stderr.

    """
    log_to_stderr(log_level)
    check_address("--listen", listen)
    sessions = _sessions(session, config, comp_id)
    if not (client_tls or insecure or is_loopback(listen)):
        raise ValueError(
            f"--listen {listen}: without --client-tls, anyone who can reach it can trade; --insecure accepts this"
        )
    if until_eof:
        stop_at_eof()
    gc.set_threshold(_GC_THRESHOLD)
    with contextlib.suppress(KeyboardInterrupt):
        run(_serve(GatewayConfig(listen, comp_id, sessions, addresses, tls, client_tls), probes))
    return Exit.OK


async def _serve(config: GatewayConfig, probes: str) -> None:
    gateway = FixGateway(config)
    async with monitoring_gateway(probes, gateway.why_not_ready, gateway.read_figures):
        await gateway.run()


def _sessions(options: Sequence[str], config: str, comp_id: str) -> dict[str, SessionSettings]:
    """The sessions of the file and of the options, by the CompIDs of their clients."""
    given = [(f"{config}: sessions.", *each) for each in _in_file(config).items()] if config else []
    given += [("--session ", *_parse(text)) for text in options]
    sessions: dict[str, SessionSettings] = {}
    for place, client, settings in given:
        if client in sessions:
            raise ValueError(f"{place}{client}: this client is there twice")
        check_client(place, client, comp_id)
        sessions[client] = settings
    if not sessions:
        raise ValueError("there is no client; give --session ALICE=1 or --config FILE")
    return sessions


def _in_file(path: str) -> dict[str, SessionSettings]:
    # A pipe can be read only once.
    if not (os.path.isfile(expand_home(path)) and read_toml(path).keys() & {"accounts", "extends"}):
        return read_sessions(path)
    from matchengine.up.venue_file.reading import read_venue  # noqa: PLC0415 - it loads the engine

    return read_venue(path).sessions


def _parse(text: str) -> tuple[str, SessionSettings]:
    comp_id, _, account = text.rpartition("=")
    if not (comp_id and comp_id.isascii() and comp_id.isprintable() and account.isascii() and account.isdigit()):
        raise ValueError(f"--session {text!r} is not a SenderCompID, = and the number of an account, such as ALICE=1")
    if int(account) > MAX_ACCOUNT:
        raise ValueError(f"--session {text!r}: the account is above {MAX_ACCOUNT}")
    return comp_id, SessionSettings(int(account))
