"""Network namespaces joined by a bridge, with faults for each direction between two hosts.

Every host has static neighbour entries for the others.  An entry therefore decides the path of one direction: to the
host, to an unused hardware address (the frames are lost), or to the relay on the bridge, which delays or drops frames.
A routing rule at each end leads the frames of a dead connection to the relay's sink instead.
"""

import os
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from matchengine.errors import ClusterError
from matchengine.tools.chaos.relay import SINK, Relay
from matchengine.util.addresses import parse_address
from matchengine.util.locks import Lock

HUB: Final = "mech-hub"
CLIENTS: Final = "mech-clients"
#: Has the names of the namespaces.  What is in it is in memory, and only the sandbox sees it.
PRIVATE: Final = Path("/run/netns")
_NETWORK: Final = "10.77.0"
_RELAY: Final = "02:00:00:00:ff:01"
_UNUSED: Final = "02:00:00:00:ff:02"
_SINK_IP: Final = f"{_NETWORK}.254"
#: The routing table that leads everything to the sink.
_SINK_TABLE: Final = 1


class Shape(msgspec.Struct, frozen=True):
    """Delay of a host's outgoing frames, plus or minus ``jitter_ms``, and the share of frames that is lost."""

    delay_ms: float
    jitter_ms: float
    loss: float


class NetworkHost(msgspec.Struct, frozen=True):
    """A namespace on the bridge."""

    name: str
    number: int

    @property
    def ip(self) -> str:
        """The IP address of the host."""
        return f"{_NETWORK}.{self.number}"

    @property
    def mac(self) -> str:
        """The hardware address of the host."""
        return f"02:00:00:00:00:{self.number:02x}"


class HostNetwork:
    """The clients' namespace, which is this process's own, and one for each of ``names`` and of ``gateways``."""

    def __init__(self, names: Iterable[str], relay: Relay, gateways: Iterable[str] = ()) -> None:
        self.clients = NetworkHost(CLIENTS, 1)
        self.hosts = [NetworkHost(f"mech-{name}", number) for number, name in enumerate(names, 11)]
        self.gateways = [NetworkHost(f"mech-{name}", number) for number, name in enumerate(gateways, 101)]
        self._relay = relay
        #: Faults of several lanes change routes, each on a thread of its own.
        self._routing = Lock()
        self._netem = False
        #: A direction is there once for each fault that cuts it.
        self._cuts: list[tuple[NetworkHost, NetworkHost]] = []
        self._shapes: dict[NetworkHost, Shape] = {}
        self._throttled: set[NetworkHost] = set()
        self._ways: dict[tuple[NetworkHost, NetworkHost], str] = {}

    @property
    def shaper(self) -> str:
        """The tool that delays and drops frames, as text."""
        return "tc netem" if self._netem else "own relay (no netem in this kernel)"

    def build(self) -> None:
        """Create namespaces, bridge and links; raises ClusterError if that fails."""
        PRIVATE.mkdir(exist_ok=True)
        _run("mount", "-t", "tmpfs", "mech-netns", str(PRIVATE))
        for name in (HUB, *(host.name for host in (*self.hosts, *self.gateways))):
            _run("ip", "netns", "add", name)
        _run("ip", "netns", "attach", CLIENTS, str(os.getpid()))
        _batch(HUB, ["link add br0 type bridge", "link set br0 up"])
        for host in self._all:
            self._connect(host)
        self._netem = _has_netem()
        self._place_relay()
        self._route()

    # --- faults ----------------------------------------------------------------------------

    def cut(self, directions: Iterable[tuple[NetworkHost, NetworkHost]]) -> None:
        """Drop all frames from the first to the second host of each pair."""
        self._cuts.extend(directions)
        self._route()

    def mend(self, directions: Iterable[tuple[NetworkHost, NetworkHost]]) -> None:
        """Revert cuts."""
        for direction in directions:
            self._cuts.remove(direction)
        self._route()

    def shape(self, host: NetworkHost, shape: Shape | None) -> None:
        """Delay and drop what ``host`` sends; None ends it."""
        if shape is None:
            self._shapes.pop(host, None)
        else:
            self._shapes[host] = shape
        if self._netem:
            _netem(host, shape)
        else:
            self._relay.shape(host.ip, (shape.delay_ms, shape.jitter_ms, shape.loss) if shape else None)
            self._route()

    def throttle(self, gateway: NetworkHost, bytes_per_s: float | None) -> None:
        """Limit what all nodes together send to a gateway; None ends it."""
        self._relay.throttle(gateway.ip, bytes_per_s)
        if bytes_per_s is None:
            self._throttled.remove(gateway)
        else:
            self._throttled.add(gateway)
        self._route()

    def kill_connections(self, gateway: NetworkHost) -> int:
        """Let its present connections to the nodes carry nothing for good, but stay open; returns their number."""
        killed = 0
        for node in self.hosts:
            for own_port, node_port in _connections(gateway, node):
                _divert(gateway, own_port, node, node_port)
                _divert(node, node_port, gateway, own_port)
                killed += 1
        return killed

    # --- routes ----------------------------------------------------------------------------

    @property
    def _all(self) -> list[NetworkHost]:
        return [self.clients, *self.hosts, *self.gateways]

    def _way(self, source: NetworkHost, target: NetworkHost) -> str:
        if (source, target) in self._cuts:
            return _UNUSED
        is_shaped_by_relay = source in self._shapes and not self._netem
        is_throttled = source in self.hosts and target in self._throttled
        return _RELAY if is_shaped_by_relay or is_throttled else target.mac

    def _route(self) -> None:
        """Update the neighbour entries that have changed."""
        with self._routing:
            for source in self._all:
                changes = []
                for target in self._all:
                    way = self._way(source, target)
                    if target is not source and self._ways.get((source, target)) != way:
                        self._ways[source, target] = way
                        changes.append(f"neigh replace {target.ip} lladdr {way} nud permanent dev eth0")
                if changes:
                    _batch(source.name, changes)

    # --- building --------------------------------------------------------------------------

    def _connect(self, host: NetworkHost) -> None:
        port = f"port{host.number}"
        _batch(
            HUB,
            [
                f"link add {port} type veth peer name eth0 address {host.mac} netns {host.name}",
                f"link set {port} addrgenmode none master br0 up",
            ],
        )
        _batch(
            host.name,
            [
                "link set lo up",
                "link set eth0 addrgenmode none up",
                f"addr add {host.ip}/24 dev eth0",
                f"neigh add {_SINK_IP} lladdr {SINK} nud permanent dev eth0",
                f"route add default via {_SINK_IP} table {_SINK_TABLE}",
            ],
        )

    def _place_relay(self) -> None:
        device = self._relay.open({host.ip: host.mac for host in self._all}, _RELAY)
        _batch("", [f"link set {device} netns {HUB}"])
        _batch(HUB, [f"link set {device} addrgenmode none master br0 up"])
        # A static entry, because the bridge learns addresses only from frames that the relay may never send.
        _run("bridge", "-n", HUB, "fdb", "add", _RELAY, "dev", device, "master", "static")


def inside(host: NetworkHost, command: Sequence[str]) -> list[str]:
    """The command line that runs ``command`` in the namespace of ``host``."""
    return ["ip", "netns", "exec", host.name, *command]


def _connections(host: NetworkHost, peer: NetworkHost) -> list[tuple[int, int]]:
    """The ports of the host and of its peer, for each connection of TCP between them."""
    listed = _run(*inside(host, ["ss", "--no-header", "--tcp", "--numeric", "state", "established", "dst", peer.ip]))
    ends = (line.split()[-2:] for line in listed.splitlines())
    return [(parse_address(own).port, parse_address(other).port) for own, other in ends]


def _divert(source: NetworkHost, source_port: int, target: NetworkHost, target_port: int) -> None:
    """Lead one direction of a connection to the sink."""
    selector = f"to {target.ip} ipproto tcp sport {source_port} dport {target_port}"
    _batch(source.name, [f"rule add {selector} lookup {_SINK_TABLE}"])


def _has_netem() -> bool:
    place = ("dev", "br0", "root")
    words = ("tc", "-n", HUB, "qdisc", "replace", *place, "netem", "delay", "1ms")
    try:
        tried = subprocess.run(words, capture_output=True, check=False)
    except FileNotFoundError:
        return False
    if tried.returncode:
        return False
    _run("tc", "-n", HUB, "qdisc", "del", *place)
    return True


def _netem(host: NetworkHost, shape: Shape | None) -> None:
    start = ("tc", "-n", host.name, "qdisc")
    if shape is None:
        _run(*start, "del", "dev", "eth0", "root")
        return
    delay = ("delay", f"{shape.delay_ms:g}ms", f"{shape.jitter_ms:g}ms")
    _run(*start, "replace", "dev", "eth0", "root", "netem", *delay, "loss", f"{shape.loss:.4%}")


def _batch(namespace: str, lines: Sequence[str]) -> None:
    """Run several ``ip`` commands in one process."""
    where = ("-n", namespace) if namespace else ()
    _run("ip", *where, "-batch", "-", text="\n".join(lines) + "\n")


def _run(*words: str, text: str = "") -> str:
    done = subprocess.run(
        words, input=text, capture_output=True, text=True, check=False, encoding="utf-8", errors="replace"
    )
    if done.returncode:
        raise ClusterError(f"{' '.join(words)}: {text}{done.stderr.strip()}")
    return done.stdout
