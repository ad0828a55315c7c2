"""Looks up a market's terms after a client has changed them, and warns if rounding multiplies a fee.

Rules of this file.  A lookup begins only after the command's response, so it cannot reorder commands.  It asks the
leader once, and a failure means no warning.
"""

import asyncio
import sys
import warnings
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import grpc

from matchengine.errors import MatchEngineError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.venue.client.arguments import assets_of
from matchengine.venue.client.fee_rounding import SIZE_RULES, FeeTerms, rounding_warning

if TYPE_CHECKING:
    from types import FrameType

    from matchengine.replication.client.commands.session_client import SessionClient

#: The longest that a read delays a call whose command has succeeded.
_READ_TIMEOUT_S: Final = 1.0
#: For this long, one lookup serves the rates of all accounts in a market.
_FRESH_S: Final = 10.0
_MAX_LOOKUPS: Final = 1000
#: Not the caller.  A call that is a task of its own has only the event loop above it.
_LIBRARIES: Final = ("matchengine", "asyncio", "uvloop")

_collected: ContextVar[dict[str, str] | None] = ContextVar("fee_warnings", default=None)


@contextmanager
def collect_fee_warnings() -> Iterator[dict[str, str]]:
    """Yield the warnings by symbol instead of issuing them.  A later call that repairs the terms removes a warning."""
    found: dict[str, str] = {}
    token = _collected.set(found)
    try:
        yield found
    finally:
        _collected.reset(token)


def warn_caller(text: str) -> None:
    """Issue a warning at the nearest line of the program that uses the client."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001 - documented, in spite of its name
    level = 1
    while frame and frame.f_globals.get("__name__", "").partition(".")[0] in _LIBRARIES:
        level += 1
        frame = frame.f_back
    warnings.warn(text, stacklevel=level)


@dataclass
class _Lookup:
    """One reading of a market, which concurrent calls share."""

    stale_at_s: float
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    is_done: bool = False
    #: None without assets, and after a failure.
    terms: FeeTerms | None = None
    rates: tuple[int, ...] = ()


class FeeWarnings:
    """The warnings of one client."""

    def __init__(self) -> None:
        self._lookups: dict[str, _Lookup] = {}
        #: An asset's decimals never change.
        self._decimals: dict[str, int] = {}

    async def judge_market(self, client: SessionClient[Any, Any], symbol: str) -> None:
        """Judge an instrument's rates, after a change of those or of its other terms."""
        self._lookups.pop(symbol, None)
        found = await self._look_up(client, symbol)
        if found.terms:
            _tell(symbol, rounding_warning(found.terms, found.rates))

    async def judge_own_rates(self, client: SessionClient[Any, Any], symbol: str, rates: Iterable[int]) -> None:
        """Judge the rates that an account has got."""
        if charged := [each for each in rates if each > 0]:
            found = await self._look_up(client, symbol)
            if found.terms and (text := rounding_warning(found.terms, charged)):
                _tell(symbol, text)

    async def _look_up(self, client: SessionClient[Any, Any], symbol: str) -> _Lookup:
        now_s = asyncio.get_running_loop().time()
        lookup = self._lookups.get(symbol)
        if lookup is None or lookup.stale_at_s < now_s:
            if len(self._lookups) >= _MAX_LOOKUPS:
                self._lookups.clear()
            lookup = self._lookups[symbol] = _Lookup(now_s + _FRESH_S)
        async with lookup.lock:
            if not lookup.is_done:
                try:
                    await self._read(client, symbol, lookup)
                except grpc.RpcError, grpc.aio.BaseError, MatchEngineError:
                    pass
                except asyncio.CancelledError:
                    # gRPC also raises this when another task closes the client.
                    if (task := asyncio.current_task()) and task.cancelling():
                        raise
                lookup.is_done = True
        return lookup

    async def _read(self, client: SessionClient[Any, Any], symbol: str, lookup: _Lookup) -> None:
        if not (leader := client.session.leader):
            return
        stub = MarketDataStub(client.channels.get(leader))
        timeout_s = min(_READ_TIMEOUT_S, client.timeout_s)
        status = await stub.InstrumentStatus(pb.InstrumentStatusRequest(symbol=symbol), timeout=timeout_s)
        instrument = status.instrument
        if not (assets := assets_of(instrument)):
            return
        # A venue may have an asset for each of thousands of markets, so the list is read only if it is needed.
        paid_in = {assets["quote"], assets["base"]} if assets["fee_mode"] == "received" else {assets["quote"]}
        if not paid_in <= self._decimals.keys():
            listed = await stub.Assets(pb.AssetsRequest(), timeout=timeout_s)
            self._decimals.update((each.symbol, each.decimals) for each in listed.assets)
        if paid_in <= self._decimals.keys():
            rules = {name: getattr(status.rules, name) for name in SIZE_RULES}
            price = status.last_price or status.rules.reference_price
            sizes = instrument.tick_size, instrument.lot_size
            lookup.terms = FeeTerms(symbol, *sizes, assets, self._decimals, rules, price)
            lookup.rates = status.rules.maker_fee, status.rules.taker_fee


def _tell(symbol: str, text: str) -> None:
    collected = _collected.get()
    if collected is None:
        if text:
            warn_caller(text)
    elif text:
        collected[symbol] = text
    else:
        collected.pop(symbol, None)
