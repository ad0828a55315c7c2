"""The machines of a simulation and the links between them."""

from __future__ import annotations

from matchengine.replication.raft.types import ServerId
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.host import Host
from matchengine.testing.simulator.weather import Weather


class Links:
    """The machines, and the state and latency of the links between them."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.weather = Weather()
        self.hosts: dict[ServerId, Host] = {}
        self._by_address: dict[str, Host] = {}
        self._breaks = context.stream("breaks")
        self._chance = context.stream("network")

    # --- machines --------------------------------------------------------------------------

    def connect(self, host: Host) -> None:
        """Take a machine into the network, in the place of the one that had its address."""
        self.hosts[host.id] = host
        self._by_address[host.address] = host

    def host_at(self, address: str) -> Host | None:
        """The machine with this address."""
        return self._by_address.get(address)

    def known_hosts(self) -> list[Host]:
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
        return delay

    def breaks_snapshot(self) -> bool:
        """Whether the stream of a snapshot breaks at this piece."""
        breaks = self.weather.snapshot_breaks
        return bool(breaks) and self._breaks.happens(breaks)

    def _is_lost(self, source: str, target: str) -> bool:
        weather = self.weather
        if weather.cut and (source, target) in weather.cut:
            return True
        return bool(weather.loss) and self._chance.happens(weather.loss)
