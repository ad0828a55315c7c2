"""No port is bound while this process holds it: Linux may allow that, but macOS and Windows do not."""

import socket

import pytest

from matchengine import NodeConfig
from matchengine.cluster.processes import free_addresses
from matchengine.testing import Venue
from matchengine.up.flows.past import exchange_node


@pytest.fixture(autouse=True)
def _exclusive_ports(monkeypatch):
    """Linux refuses a second bind too, also one by gRPC, if the first socket lacks SO_REUSEADDR."""
    bind = socket.socket.bind

    def bind_exclusively(unbound, address):
        unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
        bind(unbound, address)

    monkeypatch.setattr(socket.socket, "bind", bind_exclusively)


def test_a_venue_opens_with_both_gateways():
    with Venue() as venue:
        assert len({venue.address, venue.fix_address, venue.url.removeprefix("http://")}) == 3


async def test_a_node_opens_all_the_ports_that_it_has_reserved(tmp_path):
    address, order_entry, metrics = free_addresses(3)
    node = exchange_node(NodeConfig("a", address, tmp_path, bootstrap=True, order_entry=order_entry, metrics=metrics))
    await node.start()
    await node.stop()
