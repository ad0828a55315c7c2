"""Node processes with any options, of this version or of a release, and clusters of them."""

import asyncio
import signal
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
from deployment import grant_accounts, issue_certificates, node_options
from released_client import TIMEOUT_S, released_client

from git_history import PREVIOUS
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import NodeProcess
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.venue.client.exchange import ExchangeClient
from waiting import until

SOURCES = Path(__file__).resolve().parents[2] / "src"


class RunningNode(NodeProcess):
    """A node with further ``options``, which runs the sources that ``program`` names at its next start."""

    def __init__(self, node_id, address, directory, *options, program=SOURCES, bootstrap=False, **settings):
        super().__init__(node_id, address, directory, bootstrap=bootstrap, **settings)
        self.program, self.words = program, [*self._command, *map(str, options)]
        #: Further options for today's program, which the release does not know.
        self.todays_words = []

    def start(self):
        todays_words = self.todays_words if self.program == SOURCES else []
        self._command = ["env", f"PYTHONPATH={self.program}", *self.words, *todays_words]
        super().start()

    def option(self, name):
        """The value with which the node was last started."""
        return self._command[self._command.index(name) + 1]

    def role(self):
        with grpc.insecure_channel(self.address) as channel:
            try:
                return ClusterStub(channel).Status(StatusRequest(), timeout=1).role
            except grpc.RpcError:
                return ""

    def leads(self):
        until(lambda: self.role() == "leader" or not self.running, f"{self.id} leads")
        assert self.running, self.last_words()
        return self

    def stop(self, number=signal.SIGTERM):
        self._process.send_signal(number)
        return self.ended()

    def ended(self):
        """The exit code, once the process has ended."""
        self._process.wait(TIMEOUT_S)
        self.kill()  # closes the pipe to it
        return self.exit_code


def certificates_for(directory):
    """Those of three nodes, two more that may join, and the clients."""
    return issue_certificates(directory, [f"node{number}" for number in range(1, 6)])


def tls_of(cluster, name):
    """The directory of the certificate with this name; empty if the cluster has no certificates."""
    return str(Path(cluster.tls).with_name(name)) if cluster.tls else ""


def cluster_of(program, size, directory, engine=ClusterEngine.MATCHENGINE, certificates=None, addresses=()):
    """A cluster whose nodes all begin with ``program``.  With ``certificates``, they have the guides' settings."""
    cluster = LocalCluster(size, directory, engine, certificates=certificates, addresses=addresses)
    for number, node in enumerate(cluster.nodes):
        options = node_options() if certificates else []
        settings = {"bootstrap": not number, "engine": node.engine, "tls": tls_of(cluster, node.id)}
        cluster.nodes[number] = RunningNode(node.id, node.address, directory, *options, program=program, **settings)
    return cluster


@asynccontextmanager
async def started(cluster):
    try:
        await cluster.start()
        yield cluster
    finally:
        await cluster.stop()


def client_for(release, sources, addresses, tls=""):
    """Today's client if it works with nodes of the release, and else the client in the release's ``sources``."""
    if release == PREVIOUS:
        return ExchangeClient(addresses, tls=tls, timeout_s=TIMEOUT_S)
    return released_client(sources, addresses, tls)


@asynccontextmanager
async def acme_client(cluster, release, sources):
    """A trader's client for account 1, after the operator has listed ACME."""
    async with client_for(release, sources, cluster.addresses, cluster.tls) as operator:
        await operator.add_instrument("ACME", "0.01", "1")
        if cluster.tls:
            await grant_accounts(operator)
    async with client_for(release, sources, cluster.addresses, tls_of(cluster, "ALICE")) as client:
        yield client


async def upgrade(cluster, node, program=SOURCES):
    """Stop ``node`` as an operator does, and start ``program`` on the same directory."""
    assert await asyncio.to_thread(node.stop) == 0, node.last_words()
    node.program = program
    node.start()
    await cluster.caught_up(node)
