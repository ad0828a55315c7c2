"""Connections for the streams of futures: under their own paths, and under those that they share with spot."""

from collections.abc import Callable, Sequence
from functools import partial

from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.stream_names import ALL_MARKET_DATA, MARK, parse_stream
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.market.market_streams import NO_SUCH_STREAM, MarketStreams, feed_of
from matchengine.gateways.web.market.stream_names import StreamName
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.binance_sockets import SocketRules
from matchengine.gateways.web.server.shared_feed import SharedFeed


class FuturesStreams(MarketStreams):
    """A client of the streams under one ``base``; ``names`` are those in its address."""

    def __init__(
        self,
        client: str,
        futures: Futures,
        base: str,
        names: Sequence[str],
        *,
        is_combined: bool,
        rules: SocketRules | None,
    ) -> None:
        super().__init__(client, futures.market_data, names, is_combined=is_combined, rules=rules)
        self._futures = futures
        self._base = base

    async def _find(self, name: str) -> tuple[SharedFeed, str]:
        return await _find_in_futures(self._futures, self._base, name, as_binance=self._rules is not None)


class RootStreams(MarketStreams):
    """A client of ``/ws`` or ``/stream``, which both of Binance's products have.

    A symbol that both products list is the pair.  A contract that stands in for its pair has the streams of both, and
    one that both have is in the form of futures, unless the address shows that the client ``prefers_spot``.
    """

    def __init__(
        self,
        client: str,
        spot_data: MarketData,
        futures: Futures,
        names: Sequence[str],
        *,
        is_combined: bool,
        prefers_spot: bool,
        rules: SocketRules | None,
    ) -> None:
        super().__init__(client, spot_data, names, is_combined=is_combined, rules=rules)
        self._futures = futures
        self._prefers_spot = prefers_spot
        self._base = base_of_root(as_binance=rules is not None)

    async def _find(self, name: str) -> tuple[SharedFeed, str]:
        if await self._is_of_futures(name):
            return await _find_in_futures(self._futures, self._base, name, as_binance=self._rules is not None)
        return await super()._find(name)

    async def _is_of_futures(self, name: str) -> bool:
        if not await self._names_only_a_contract(name):
            return False
        if not _has_stream(self._parse, name):
            return True
        return not self._prefers_spot and _has_stream(partial(parse_stream, base=self._base), name)

    async def _names_only_a_contract(self, name: str) -> bool:
        if name.startswith("!"):
            return False
        try:
            symbol = await self._market_data.symbol_of_stream(name.partition("@")[0].removesuffix("_perpetual"))
        except ApiError:
            return False
        return symbol in self._market_data.hidden


def base_of_root(*, as_binance: bool) -> str:
    """The base whose streams of futures are also served without one."""
    return "public" if as_binance else ALL_MARKET_DATA


def _has_stream(parse: Callable[[str], StreamName], name: str) -> bool:
    """Whether a product has a stream of this name at Binance, even if this gateway lacks it."""
    try:
        parse(name)
    except ApiError as error:
        return error.code not in NO_SUCH_STREAM
    return True


async def _find_in_futures(futures: Futures, base: str, name: str, *, as_binance: bool) -> tuple[SharedFeed, str]:
    wanted = parse_stream(name, base)
    if as_binance and wanted.symbol != wanted.symbol.lower():
        raise ApiError(2, f"Invalid request: the symbol in {name[:60]!r} is not in lower case")
    if base == "private":
        return await _user_feed(futures, wanted), wanted.stream
    if not wanted.stream.startswith(MARK):
        return await feed_of(futures.market_data, wanted), wanted.stream
    symbol = wanted.symbol and await futures.market_data.symbol_of_stream(wanted.symbol)
    return futures.marks.get(None), symbol + wanted.stream.removeprefix(MARK)


async def _user_feed(futures: Futures, wanted: StreamName) -> SharedFeed:
    key = await futures.listen_keys.find(wanted.stream.partition("@")[0])
    if key is None:
        raise ApiError(2, "Invalid request: this listen key is not valid; POST /fapi/v1/listenKey returns one")
    return futures.accounts.get((key.account, key.trader))
