"""The state of the page and of the operator's methods."""

from collections import defaultdict
from functools import partial

from matchengine.gateways.web.desk.cluster_watch import ClusterWatch
from matchengine.gateways.web.desk.profit import Contest
from matchengine.gateways.web.desk.wallet_statement import WalletStatement
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.server.server import Server


class Desk:
    """What the methods of the page and of the operator work with."""

    def __init__(self, server: Server, market_data: MarketData) -> None:
        settings = server.settings
        self.server = server
        self.market_data = market_data
        self.cluster = ClusterWatch(settings.addresses, settings.tls, server.identity)
        self.contest = Contest(
            server.reader,
            settings.ranking,
            settings.ranking_asset,
            settings.quote,
            settings.keys.path,
            server.clock,
            partial(market_data.statuses, with_median=True),
        )
        #: By cluster and account.
        self.statements = defaultdict[tuple[str, int], WalletStatement](WalletStatement)
