"""The machines of one simulation: the first members, those that come later, and the rules that watch all of them."""

from collections.abc import Collection

from matchengine.replication.raft.raft import bootstrap
from matchengine.replication.raft.types import UNKNOWN_DEBT, Configuration, Restored, Server, ServerId, Suffrage
from matchengine.testing.simulator.checkers import Checkers
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.context import Context, Moment
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.rules import RULES
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.strangers import Stranger
from matchengine.testing.simulator.timeline import MS
from matchengine.testing.simulator.workloads import Workload


class Cluster(Context):
    """The context with machines in it, ``nodes`` of which are voters (0: the seed says how many)."""

    def __init__(
        self, seed: int, nodes: int, workload: Workload, *, traced: bool = False, without: Collection[str] = ()
    ) -> None:
        super().__init__(seed, nodes, workload, traced=traced, without=without)
        # The rules of a workload see the simulator's private parts, so only this project's own tests bring any.
        self.checkers = Checkers(self, (*RULES, *getattr(workload, "checkers", ())), without, self._elected)
        self.network = SimulatedNetwork(self, self.checkers)
        self.hosts = self.network.hosts
        #: Those who use the cluster; there are none while it is built.
        self.clients: list[SimulatedClient] = []
        self._haste = self.stream("haste")
        self._found()

    def _found(self) -> None:
        """The first members; those behind the voters hold everything and have no vote.

        A cluster that grows has one member; the other machines wait until an operator adds them.
        """
        suffrages = [Suffrage.VOTER] * self.wanted_voters + [Suffrage.NONVOTER] * self.learners
        servers = tuple(Server(f"n{i}", f"n{i}:1", suffrage) for i, suffrage in enumerate(suffrages, 1))
        founding = Configuration(servers[:1] if self.grows else servers)
        #: The voters of the first configuration.
        self.founders = founding.voters()
        first = bootstrap(founding)
        for server in servers:
            is_member = not self.grows or server is servers[0]
            self._add_host(server.id, first if is_member else None)

    def start(self) -> None:
        """Start all nodes."""
        for host in self.hosts.values():
            host.start()

    def started(self, server: ServerId) -> None:
        """See :class:`Context`; in some clusters, a node of another cluster calls a server that starts empty."""
        super().started(server)
        process = self.hosts[server].process
        if self.has_strangers and process is not None and process.core.debt == UNKNOWN_DEBT:
            Stranger(self.network, process).begin()

    def new_host(self, address: str = "") -> SimulatedHost:
        """Add a machine with an empty disk that belongs to no cluster, at a new address unless one is given."""
        return self._add_host(f"n{len(self.hosts) + 1}", None, address)

    def _add_host(self, server: ServerId, first: Restored | None, address: str = "") -> SimulatedHost:
        host = SimulatedHost(self, self.checkers, self.network, server, first, address)
        self.network.connect(host)
        return host

    def leader(self) -> SimulatedHost | None:
        """The leader of the newest term, as far as any node knows it."""
        leading = [h for h in self.hosts.values() if h.process is not None and h.process.leads and not h.paused]
        return max(leading, key=lambda h: h.process.replica.soft_state.term if h.process else 0, default=None)

    def _elected(self, server: ServerId) -> None:
        """Let some clients read from the new leader at once, as clients do that have waited for one.

        And some read where another one still takes itself for the leader.
        """
        host = self.hosts[server]
        self.traps.comes(Moment.ELECTED, server)
        deposed = [h for h in self.hosts.values() if h is not host and h.process is not None and h.process.leads]
        for other in deposed:
            self.traps.comes(Moment.DEPOSED, other.id)
            for client in self.clients:
                self.timeline.after(self._haste.skewed(0, 200 * MS), client.read_at, other)
        for client in self.clients[:2]:
            self.timeline.after(self._haste.skewed(0, 20 * MS), client.read_at, host)
