"""Nodes and gateways with certificates and host names, on hosts that are far from each other.

It changes the network and /etc/resolv.conf, so it runs only inside the sandbox of the chaos tool.
"""

import subprocess
from contextlib import asynccontextmanager, closing
from random import Random

from matchengine.cluster.processes import PROGRAM, ChildProcess, node_command
from matchengine.tools.chaos.certificates import Certificates
from matchengine.tools.chaos.network import HostNetwork, Shape, inside
from matchengine.tools.chaos.relay import Relay

#: For what each host sends, so a round trip takes 80 ms.
DISTANCE = Shape(delay_ms=40, jitter_ms=0, loss=0.01)
FOUNDERS = ("a", "b", "c")
NEWCOMER = "d"
PORT = 50051


def host_name(node):
    return f"{node}.venue.test"


def address_of(node):
    return f"{host_name(node)}:{PORT}"


ADDRESSES = [*map(address_of, FOUNDERS)]


class DistantHosts:
    """One host for each node, one for the gateways, and this process's own for the clients and the name server."""

    def __init__(self, network, backend, directory):
        self.network = network
        self.directory = directory
        self.certificates = Certificates(directory / "certs")
        (self.gateway_host,) = network.gateways
        self.node_hosts = dict(zip((*FOUNDERS, NEWCOMER), network.hosts, strict=True))
        #: Those that should be running, by name.
        self.processes = {}
        self._backend = backend
        self._hosts = [network.clients, *network.hosts, self.gateway_host]

    def set_distance(self, shape):
        for host in self._hosts:
            self.network.shape(host, shape)

    def start_name_server(self):
        own = self.network.clients
        resolver = self.directory / "resolv.conf"
        resolver.write_text(f"nameserver {own.ip}\n")
        subprocess.run(["mount", "--bind", resolver, "/etc/resolv.conf"], check=True)
        command = ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/test/"]
        command += [f"--host-record={host_name(node)},{host.ip}" for node, host in self.node_hosts.items()]
        return self._start("names", own, command)

    def start_founders(self):
        members = ",".join(f"{node}={address_of(node)}" for node in FOUNDERS)
        for node in FOUNDERS:
            self._start_node(node, "--members", members)

    def start_newcomer(self):
        self._start_node(NEWCOMER, "--join", ",".join(ADDRESSES))

    def start_gateway(self, words):
        self._start(words[0], self.gateway_host, [*PROGRAM, *words, "--addresses", ",".join(ADDRESSES)])

    def power_off(self, node):
        """The host sends nothing more, so nobody is told that its connections have ended."""
        host = self.node_hosts[node]
        self.network.cut((host, other) for other in self._hosts if other != host)
        self.processes.pop(node).kill()

    def _start_node(self, node, *options):
        command = node_command(node, address_of(node), self.directory / node, bootstrap=False, engine=self._backend)
        command += ["--listen", f"0.0.0.0:{PORT}", "--tls", self.certificates.node(node), *options]
        self._start(node, self.node_hosts[node], command)

    def _start(self, name, host, command):
        self.processes[name] = ChildProcess(name, inside(host, command), self.directory / f"{name}.log")
        self.processes[name].start()
        return self.processes[name]


@asynccontextmanager
async def distant_hosts(backend, directory):
    """The hosts, still without a process.  Without netem, the running event loop forwards their frames."""
    with closing(Relay(Random(1))) as relay:
        network = HostNetwork((*FOUNDERS, NEWCOMER), relay, ["gateways"])
        network.build()
        hosts = DistantHosts(network, backend, directory)
        hosts.set_distance(DISTANCE)
        try:
            yield hosts
        finally:
            for process in hosts.processes.values():
                process.kill()
