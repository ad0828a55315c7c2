"""Lets the markets of a backtest rest while its bot neither reads nor trades in them.

A resting market trades each candle at once, and has no book.  It wakes before the gateway gets the first request or
subscription that could show it, and then has the same price as if it had never rested.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from matchengine.bot_testing.embedded.faults.traffic import BotRequest
from matchengine.gateways.web.market.markets import futures_name
from matchengine.up.flows.candle_flow import FollowedCandles
from matchengine.up.flows.clock import VenueClock

#: Parts of the operations that tell the prices of all markets, unless the request names some.
_OF_ALL_MARKETS: Final = ("ticker", "premiumindex", "v2/positionrisk", "ws-fapi account.position", "/asset/")


class UnusedMarkets:
    """Its coroutines are for the venue's thread."""

    def __init__(self, flows: Sequence[FollowedCandles], clock: VenueClock) -> None:
        self._clock = clock
        # A bot uses its only market.
        self._resting = [*flows] if len(flows) > 1 else []
        for flow in self._resting:
            flow.rest()

    async def before_request(self, request: BotRequest) -> None:
        """Wake the markets that a request is about."""
        if not self._resting:
            return
        names_markets = "symbol" in request.terms or "symbols" in request.terms
        if not names_markets and any(part in request.operation.lower() for part in _OF_ALL_MARKETS):
            await self.wake_all()
        else:
            await self._wake_named(request.terms.values())

    async def before_streams(self, names: Sequence[str]) -> None:
        """Wake the markets that these streams are about."""
        if any(name.startswith("!") for name in names):
            await self.wake_all()
        else:
            await self._wake_named(names)

    async def wake_all(self) -> None:
        """Bring every market to the present."""
        await self._wake(self._resting)

    async def _wake_named(self, texts: Iterable[str]) -> None:
        text = " ".join(texts).upper()
        await self._wake([flow for flow in self._resting if futures_name(flow.symbol).upper() in text])

    async def _wake(self, flows: Sequence[FollowedCandles]) -> None:
        if not flows:
            return
        for flow in flows:
            flow.wake()
        await self._clock.advance_to(self._clock.now_ns())
        # Only now, so that a second request waits for them too.
        self._resting = [flow for flow in self._resting if flow not in flows]
