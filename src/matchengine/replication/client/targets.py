"""A gRPC channel to several nodes, whose requests go to the leader by health checks.

This works with every node that reports leadership in the health service, HashiCorp Raft's included.
"""

from __future__ import annotations

import json
import socket
from typing import Final

from matchengine.replication.client.leader_finder import parse_addresses

_SCHEMES: Final = ((socket.AF_INET, "ipv4"), (socket.AF_INET6, "ipv6"))


def channel_target(target: str) -> str:
    """The gRPC target for all of :func:`parse_addresses`, with resolved names.

    Raises ValueError for a malformed address, for an unknown name, and if neither IPv4 nor IPv6 reaches all.
    """
    found = [_resolve(address) for address in parse_addresses(target)]
    for family, scheme in _SCHEMES:
        if all(family in places for places in found):
            return f"{scheme}:{','.join(dict.fromkeys(places[family] for places in found))}"
    raise ValueError(f"target: neither IPv4 nor IPv6 reaches every address of {target!r}")


def leader_options(service: str) -> tuple[tuple[str, str], ...]:
    """Options for a channel that sends requests only to nodes where ``service`` is healthy."""
    config = {"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": service}}
    return (("grpc.service_config", json.dumps(config)),)


def _resolve(address: str) -> dict[int, str]:
    """The first resolved address of ``host:port`` for each address family."""
    host, _, port = address.rpartition(":")
    try:
        found = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_STREAM)
    except (OSError, ValueError) as error:
        raise ValueError(f"target: {address!r} cannot be resolved: {error}") from None
    places: dict[int, str] = {}
    for family, _, _, _, place in found:
        text = f"[{place[0]}]" if family == socket.AF_INET6 else str(place[0])
        places.setdefault(int(family), f"{text}:{port}")
    return places
