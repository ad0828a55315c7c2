"""The machines of a simulation, and the state of the links between them: cut, slow, long, lossy or duplicating."""

from typing import Final, NamedTuple

from matchengine.replication.raft.recall import PeerReport
from matchengine.replication.raft.types import ServerId
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.timeline import SECOND


class WideArea(NamedTuple):
    """The delay and rate of each link between two nodes, in each direction, unless both are at the ``main_site``."""

    delay_us: int
    bytes_per_s: int
    main_site: frozenset[ServerId]


class Links:
    """The machines, and the state and latency of the links between them."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.weather = Weather()
        #: Unlike the weather, it outlasts the other faults.
        self.wide_area: WideArea | None = None
        self.hosts: dict[ServerId, SimulatedHost] = {}
        self._by_address: dict[str, SimulatedHost] = {}
        #: What the nodes of other clusters report, by address.
        self.reports_of_strangers: dict[str, PeerReport] = {}
        self._breaks = context.stream("breaks")
        self._chance = context.stream("network")

    # --- machines --------------------------------------------------------------------------

    def connect(self, host: SimulatedHost) -> None:
        """Take a machine into the network, in the place of the one that had its address."""
        self.hosts[host.id] = host
        self._by_address[host.address] = host

    def host_at(self, address: str) -> SimulatedHost | None:
        """The machine with this address."""
        return self._by_address.get(address)

    def known_hosts(self) -> list[SimulatedHost]:
        """The machines at which clients try."""
        return [host for host in self.hosts.values() if not host.damaged]

    # --- links -----------------------------------------------------------------------------

    def reaches(self, source: str, target: str) -> bool:
        """Whether messages from ``source`` reach ``target``."""
        return (source, target) not in self.weather.cut

    def latency(self, source: str, target: str) -> int:
        """The latency of the next message, in microseconds."""
        weather = self.weather
        low, high = weather.latency
        delay = self._chance.skewed(low, high)
        if weather.slow:
            delay *= weather.slow.get((source, target), 1)
        if weather.held:
            delay = max(delay, weather.held.get((source, target), 0) - self.context.timeline.now)
        return delay + self.distance_us(source, target)

    def distance_us(self, source: str, target: str) -> int:
        """The part of the latency that is due to a wide area."""
        area = self._area_between(source, target)
        return 0 if area is None else area.delay_us

    def transfer_us(self, source: str, target: str, size_bytes: int) -> int:
        """For how long a message of this size occupies the link."""
        area = self._area_between(source, target)
        return 0 if area is None else size_bytes * SECOND // area.bytes_per_s

    def _area_between(self, source: str, target: str) -> WideArea | None:
        area = self.wide_area
        if area is None:
            return None
        are_nodes = source in self.hosts and target in self.hosts
        are_neighbours = source in area.main_site and target in area.main_site
        return area if are_nodes and not are_neighbours else None

    def breaks_snapshot(self) -> bool:
        """Whether the stream of a snapshot breaks at this piece."""
        breaks = self.weather.snapshot_breaks
        return bool(breaks) and self._breaks.happens(breaks)

    def is_lost(self, source: str, target: str) -> bool:
        """Whether the next message between two nodes is lost."""
        weather = self.weather
        if weather.cut and (source, target) in weather.cut:
            return True
        return bool(weather.loss) and self._chance.happens(weather.loss)


# --- weather -------------------------------------------------------------------------------

_USUAL_LATENCY: Final = (100, 1_500)


class Weather:
    """How the network behaves now.  Pairs are (from, to); ``slow`` multiplies a pair's latency."""

    def __init__(self) -> None:
        self.cut: set[tuple[str, str]] = set()
        self.slow: dict[tuple[str, str], int] = {}
        #: Until when nothing of this pair arrives; then all of it does.
        self.held: dict[tuple[str, str], int] = {}
        self.loss = 0.0
        self.duplication = 0.0
        self.reordering = False
        self.latency = _USUAL_LATENCY
        #: How often a piece of a snapshot is the last of its stream.
        self.snapshot_breaks = 0.0

    def calm(self) -> None:
        """End all faults of the network."""
        self.__init__()  # type: ignore[misc]  # all of it is its first state

    def calm_latency(self) -> None:
        """Give messages their usual latency."""
        self.latency = _USUAL_LATENCY

    def calm_loss(self) -> None:
        """Lose no messages."""
        self.loss = 0.0

    def calm_duplication(self) -> None:
        """Duplicate no messages."""
        self.duplication = 0.0

    def calm_reordering(self) -> None:
        """Keep appends in order."""
        self.reordering = False

    def calm_snapshots(self) -> None:
        """Break no streams of snapshots."""
        self.snapshot_breaks = 0.0

    def heal(self, pairs: set[tuple[str, str]]) -> None:
        """Restore the links of these pairs."""
        self.cut -= pairs

    def speed_up(self, pair: tuple[str, str]) -> None:
        """Give this pair its usual latency."""
        self.slow.pop(pair, None)
