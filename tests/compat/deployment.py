"""Nodes and gateways of any version, with the roles and settings of the guides to deployment and security."""

import asyncio
import socket
import ssl
import sys
from contextlib import asynccontextmanager

from exchange_under_test import COMMAND, TIMEOUT_S, Exchange

from fix_client import FixClient
from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.venue.client.exchange import ExchangeClient

ROLES = {
    "operator": AccessRole.ADMIN,
    "web": AccessRole.TRADER,
    "fix": AccessRole.ADMIN,
    "ALICE": AccessRole.TRADER,
    "BOB": AccessRole.TRADER,
    "payments": AccessRole.FUNDER,
    "viewer": AccessRole.VIEWER,
}
#: The first and the last account of each trader.
GRANTS = {"web": (1, 1000), "ALICE": (1, 1), "BOB": (2, 2)}
DAYS = 365


def issue_certificates(directory, nodes=("node1", "node2", "node3")):
    """The directory of a new authority, with a subdirectory for each node and for each name in ``ROLES``."""
    authority = found_authority(directory / "certs", DAYS)
    for name, role in (ROLES | dict.fromkeys(nodes, AccessRole.NODE)).items():
        hosts = ["127.0.0.1"] if name == "fix" else []
        authority.issue(Identity(role, name), hosts, DAYS)
    return authority.directory


async def grant_accounts(operator):
    for trader, accounts in GRANTS.items():
        await operator.grant(trader, [accounts])


def node_options():
    """What ops/node.toml changes besides names and certificates."""
    return ["--metrics", *free_addresses(1), "--log", "json"]


def command_of(sources):
    """The command ``matchengine`` of these sources."""
    return ["env", f"PYTHONPATH={sources}", sys.executable, *COMMAND[1:]]


def is_listening(address):
    host, port = address.split(":")
    with socket.socket() as client:
        return client.connect_ex((host, int(port))) == 0


class Deployment:
    """Gateways and clients for the nodes at ``addresses``.  The gateways' key file and log are in ``directory``."""

    def __init__(self, directory, certificates, addresses):
        self.directory = directory
        self.certificates = certificates
        self.addresses = addresses
        self.operator_tls = certificates / "operator"

    def operator(self):
        return ExchangeClient(self.addresses, tls=self.operator_tls, timeout_s=TIMEOUT_S)

    def web_gateway(self, program):
        return self._gateway(program, "web", "")

    def fix_gateway(self, program):
        options = f"--session ALICE=1 --session BOB=2 --client-tls {self.certificates / 'fix'}"
        return self._gateway(program, "fix", options)

    def fix_client(self, name, address=""):
        own = self.certificates / name
        tls = ssl.create_default_context(cafile=own / "ca.crt")
        tls.load_cert_chain(own / "tls.crt", own / "tls.key")
        return FixClient(address, name, tls=tls)

    @asynccontextmanager
    async def _gateway(self, program, kind, options):
        """The address of a gateway that listens.  It has no probes, whose request would become its first batch."""
        (address,) = free_addresses(1)
        cluster = f"--addresses {','.join(self.addresses)} --tls {self.certificates / kind}"
        with Exchange(self.directory) as processes:
            gateway = processes.start(f"{kind} --listen {address} {cluster} {options}", program)
            await asyncio.to_thread(processes.until, lambda: is_listening(address), gateway)
            yield address


@asynccontextmanager
async def deployed_node(directory, program, options="", tick="1"):
    """The deployment of one node, which lists ACME and has granted the traders their accounts."""
    certificates = issue_certificates(directory)
    with Exchange(directory) as processes:
        settings = f"--address {processes.address} --tls {certificates / 'node1'} {' '.join(node_options())}"
        processes.start(f"node --id node1 --bootstrap --data-dir data {settings} {options}", program)
        deployment = Deployment(directory, certificates, [processes.address])
        async with deployment.operator() as operator:
            await operator.add_instrument("ACME", tick, "1")
            await grant_accounts(operator)
        yield deployment
