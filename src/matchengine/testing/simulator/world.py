"""All parts of a simulation: the cluster, its operator, its clients and its watchers."""

from collections.abc import Collection
from typing import Final

from matchengine.testing.simulator.back_office import BackOffice
from matchengine.testing.simulator.cashier import Cashier
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.context import Moment
from matchengine.testing.simulator.futures_desk import FuturesDesk
from matchengine.testing.simulator.gateway_requests import GATEWAYS
from matchengine.testing.simulator.gateways import Bots, SimulatedGateway
from matchengine.testing.simulator.issuer import Issuer
from matchengine.testing.simulator.journal_copying import JournalCopying
from matchengine.testing.simulator.operators import Operator
from matchengine.testing.simulator.routed_clients import RoutedReader, RoutedSubscriber
from matchengine.testing.simulator.watchers import SimulatedWatcher
from matchengine.testing.simulator.workloads import Workload

#: How many traps wait for a payout, for each that waits for another moment.
_PAYOUT_TRAPS: Final = 6


class World(Cluster):
    """One simulated cluster with its clients, made from ``seed``."""

    def __init__(
        self, seed: int, nodes: int, workload: Workload, *, traced: bool = False, without: Collection[str] = ()
    ) -> None:
        super().__init__(seed, nodes, workload, traced=traced, without=without)
        self.operator = Operator(self)
        if self.retention is not None:
            JournalCopying(self)
        self.clients += [
            SimulatedClient(self, self.checkers, self.network, number) for number in range(1, self.client_count + 1)
        ]
        if self.has_routed_clients:
            RoutedReader(self.clients[0], self.checkers)
            RoutedSubscriber(self.clients[1])
        if self.has_money:
            self.clients.append(BackOffice(self))
        if self.has_futures:
            self.clients.append(FuturesDesk(self))
        if self.has_issuer:
            self.clients.append(Issuer(self))
            self.moments += (Moment.PAYING_OUT,) * _PAYOUT_TRAPS
        if self.has_gateways:
            bots = Bots(self)
            self.clients += [SimulatedGateway(self, bots, number) for number in GATEWAYS]
            if self.has_money:  # the cashier's keys compete with those of the bots
                self.clients.append(Cashier(self))
        self.watchers = [
            SimulatedWatcher(self.checkers, self.network, self.clients[number % self.client_count].id, number + 1)
            for number in range(getattr(workload, "watchers", 0))
        ]
