"""Chooses the ports of a venue.

Rules of this file.  A port that the file names is used, or the start fails.  Where the file names none, the usual port
is used while it can be bound, because clients have it as their default.  Nodes keep the ports of their first start,
because the members of a cluster are known by their addresses.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from typing import Final, Literal

from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.up.venue_file.model import UpSettings, VenueFile
from matchengine.util.addresses import Address, parse_address
from matchengine.util.bind_errors import reserve, why_unusable

_GATEWAYS: Final = {"web": "the web gateway", "fix": "the FIX gateway"}


def node_addresses(file: VenueFile, before: list[str], warn: Callable[[str], None]) -> list[str]:
    """The addresses of the nodes; ValueError if the file does not fit a cluster that has the addresses ``before``."""
    settings = file.up
    is_unchosen = "port" in file.unchosen_ports
    in_a_row = [f"127.0.0.1:{settings.port + number}" for number in range(settings.nodes)]
    if not settings.port:
        nodes = before or free_addresses(settings.nodes)
    elif is_unchosen:
        nodes = _usual_nodes(in_a_row, before, warn)
    else:
        nodes = in_a_row
    if before and (nodes != before or len(nodes) != settings.nodes):
        port = "the ports" if is_unchosen else f"port = {settings.port}"
        raise ValueError(
            f"venue: nodes = {settings.nodes} and {port} do not fit the cluster in "
            f"{settings.directory}, which has {', '.join(before)}; change them back, or remove that directory"
        )
    return nodes


def _usual_nodes(usual: list[str], before: list[str], warn: Callable[[str], None]) -> list[str]:
    if before:
        nodes = before
        cause = "the nodes keep the ports of their first start"
    else:
        cause = next(filter(None, map(_obstacle, usual)), "")
        nodes = free_addresses(len(usual)) if cause else usual
    if nodes != usual:
        listed = ",".join(nodes)
        warn(f"{cause}, so the cluster is at {listed}; give clients these addresses, and commands --addresses {listed}")
    return nodes


def gateway_address(file: VenueFile, key: Literal["web", "fix"], before: str, warn: Callable[[str], None]) -> str:
    """The address of a gateway, whose last start had the address ``before``."""
    address = file.up.web if key == "web" else file.up.fix
    host, port = parse_address(address)
    if port == 0:
        return _other_address(host, before)
    cause = _obstacle(address) if key in file.unchosen_ports else ""
    if not cause:
        return address
    other = _other_address(host, before)
    remedy = f'give bots this address, and keep it with {key} = "{other}" in [venue]'
    warn(f"{cause}, so {_GATEWAYS[key]} is at {other}; {remedy}")
    return other


def _obstacle(address: str) -> str:
    reason = why_unusable(address)
    return reason and f"{address} cannot be used ({reason})"


def _other_address(host: str, before: str) -> str:
    """With the port of the last start if that is still free, because bots may have it in their settings."""
    if before:
        same = str(Address(host, parse_address(before).port))
        if not why_unusable(same):
            return same
    return str(Address(host, parse_address(free_addresses(1)[0]).port))


def require_usable(
    settings: UpSettings, nodes: Sequence[str], gateways: Mapping[str, str], *, is_founded: bool
) -> None:
    """Raise RefusedError unless all can be bound.  So the file is never applied to another cluster with these ports."""
    remedy = "; port = 0 in [venue] takes free ports"
    if is_founded:
        remedy = f" in a new directory: the nodes in {settings.directory} keep the ports of their first start{remedy}"
    wanted = [(f"venue.port (node{number})", address, remedy) for number, address in enumerate(nodes, 1)]
    for key, address in gateways.items():
        if address:
            any_port = Address(parse_address(address).host, 0)
            wanted.append((f"venue.{key}", address, f'; {key} = "{any_port}" in [venue] takes a free port'))
    with ExitStack() as reserved:
        for field, address, remedy in wanted:
            try:
                reserved.enter_context(reserve({field: address}))
            except OSError as error:
                raise RefusedError(f"{error}{remedy}") from None
