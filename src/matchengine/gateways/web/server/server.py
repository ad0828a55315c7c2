"""What all products of the gateway share: its settings, its connections to the cluster, and its limits."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import lru_cache, partial
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple

from matchengine.errors import BusyError, RefusedError
from matchengine.gateways.measurements import RequestCounts
from matchengine.gateways.web.server.binance_sockets import BinanceSockets
from matchengine.gateways.web.server.binance_weights import AddressWeights, Values, Weight
from matchengine.gateways.web.server.call import Call, random_name
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK, GatewayClock
from matchengine.gateways.web.server.connection import Backlog, WebConnection
from matchengine.gateways.web.server.distant_past import DistantPast
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.limits import DEFAULT_LIMITS, RequestLimiter, WebLimits
from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.gateways.web.server.page_limits import PageRequests, is_page
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.gateways.web.server.turns import RequestTurns
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity, TlsPath
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import GATEWAY_UNREAD_BYTES
from matchengine.venue.client.gateway_reader import GatewayReader
from matchengine.venue.client.reader import ExchangeReader

logger = logging.getLogger(__name__)

#: Their feeds share one call, but each counts for the 5,000 subscriptions that a node allows a client by default.
MAX_ACCOUNTS: Final = 2000
#: Markets that are read at the same time for one request about several, and for all such requests.
_AT_ONCE: Final = 8
_AT_ONCE_FOR_ALL: Final = 32


class Settings(NamedTuple):
    """The settings of a gateway.  ``quote`` is the asset of prices where a symbol does not name one.

    The profits of the accounts in ``ranking`` are public; see :class:`profit.Contest`.  With ``strict`` rules, it
    refuses what Binance refuses.  A test venue gives ``local_status``, which tells the present status of a market
    without a call, so that no result depends on how fast a feed is.
    """

    addresses: Sequence[str]
    keys: KeyFile
    tls: TlsPath = ""
    quote: str = "USD"
    limits: WebLimits = DEFAULT_LIMITS
    ranking: Sequence[int] = ()
    ranking_asset: str = ""
    strict: StrictRules | None = None
    clock: GatewayClock = MACHINE_CLOCK
    local_status: Callable[[str], Awaitable[pb.InstrumentStatusResponse]] | None = None
    #: Where the flows of a venue record the marks and the sums of candles that they take from files.
    mark_directory: Path | None = None
    #: By the exchange's symbols.  Only a backtest has any.
    distant_pasts: Mapping[str, DistantPast] = {}

    @property
    def is_idempotent(self) -> bool:
        """Whether the same bytes, sent again, are the same request."""
        return self.strict is None or self.strict.is_idempotent


class Server:
    """Connects to the cluster when the first request needs it."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.clock = clock = settings.clock
        self.as_binance = settings.strict is not None and settings.strict.as_binance
        #: One for all connections, also for later ones.
        self.identity = cluster = ClusterIdentity()
        new_reader = partial(
            GatewayReader,
            settings.addresses,
            tls=settings.tls,
            max_unread_bytes=GATEWAY_UNREAD_BYTES,
            must_keep_up=True,
            cluster=cluster,
        )
        self.reader = new_reader()
        #: Accounts have connections of their own, so that the public cannot take all calls that nodes allow on one.
        self.accounts_reader = new_reader()
        self.reader_for = lru_cache(MAX_ACCOUNTS)(self.accounts_reader.for_account)
        self.orders = OrderSession(settings.addresses, settings.tls, cluster, clock)
        self.backlog = Backlog()
        self.requests = RequestCounts()
        self.sockets: set[WebConnection] = set()
        #: It gets connections only with ``as_binance``.
        self.binance_sockets = BinanceSockets(clock)
        #: Each is called when an operator has revoked a key.
        self.on_revoked: set[Callable[[], None]] = set()
        self.limiter = RequestLimiter(settings.limits, clock.limits_s)
        self.page_requests = PageRequests(clock.limits_s)
        #: By account, at a strict gateway.
        self.turns = defaultdict[int, RequestTurns](RequestTurns)
        self._reading = asyncio.Semaphore(_AT_ONCE_FOR_ALL)
        self.new_name: Callable[[], bytes] = random_name
        #: Gets the arguments of :meth:`note_withheld`.
        self.on_withheld: Callable[[int, str], None] = lambda _code, _reason: None

    def note_withheld(self, code: int, reason: str) -> None:
        """Log what a client does not get, although no error tells it so.  ``code`` is the error that would fit."""
        logger.warning("%(reason)s", {"reason": reason})
        self.on_withheld(code, reason)

    def count_new_names(self) -> None:
        """Make the client ids that the gateway chooses the same in every run; only for a new cluster's only gateway."""
        numbers = count()
        self.new_name = lambda: b"%d" % next(numbers)

    async def close(self) -> None:
        """Close the connections for reads."""
        await asyncio.gather(self.reader.close(), self.accounts_reader.close())

    def counting(
        self, weights: AddressWeights, client: str, weight: Weight | None, values: Values
    ) -> AbstractContextManager[None]:
        """Count the request that the block handles: for a product's ``weights``, or for the limit of a page."""
        if is_page(client):
            self.page_requests.count(client)
            return nullcontext()
        return weights.counting(client, weight, values)

    def used_weight(self, weights: AddressWeights, address: str, client: str) -> int:
        """The weight that a response reports: a product's ``weights`` if they are limited, and else the gateway's."""
        return weights.used_weight(address) if weights.limit else self.limiter.used_weight(client)

    def weight_limits(self, weights: AddressWeights, address: str = "", client: str = "") -> list[dict[str, Any]]:
        """The limit of that weight as rows of ``rateLimits``, with its use by the sender of a request."""
        return weights.rate_limits(address) if weights.limit else self.limiter.rate_limits(client)

    def reader_of(self, call: Call) -> ExchangeReader:
        """The reader of a signed call's account."""
        return self.reader_for(call.account, call.trader)

    async def require_grant(self, call: Call) -> None:
        """Raise ForbiddenError unless the account is granted, for a method that reads nothing else of it."""
        await self.reader_of(call).last_report()

    async def read_each[K, T](self, keys: Sequence[K], read: Callable[[K], Awaitable[T]]) -> list[T]:
        """``read(key)`` of each market or account, a few at a time.  A request about one does not wait for others."""
        if len(keys) == 1:
            return [await read(keys[0])]

        async def in_turn(key: K) -> T:
            async with self._reading:
                return await read(key)

        found: list[T] = []
        for start in range(0, len(keys), _AT_ONCE):
            reads = [asyncio.create_task(in_turn(key)) for key in keys[start : start + _AT_ONCE]]
            try:
                found += await asyncio.gather(*reads)
            finally:
                for each in reads:
                    each.cancel()  # after a failure, the others would keep their places in the queue
        return found

    async def with_each[K](self, feeds: Sequence[K], act: Callable[[K], Awaitable[None]]) -> None:
        """``act(feed)`` for each feed that the cluster still serves, a few at a time."""

        async def unless_refused(feed: K) -> None:
            try:
                await act(feed)
            except BusyError:
                raise
            except RefusedError:  # its market was delisted, or its account revoked
                return

        await self.read_each(feeds, unless_refused)
