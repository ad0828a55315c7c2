"""What a test can do to the market of a test venue.  ``testing.Venue``, routes and commands are fronts of this file.

Rules of this file.  The clock stands while a control acts, so no flow or other control comes in between.  A control
returns when its effects are visible on every route.
"""

import inspect
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, Literal, get_args

from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind, proxy_fault
from matchengine.errors import RefusedError
from matchengine.gateways.web.market.markets import PERPETUAL, futures_name
from matchengine.gateways.web.server.binance_ids import exchange_order_id
from matchengine.up.flows.clock import VenueClock
from matchengine.up.flows.contract_index import ContractIndex
from matchengine.up.flows.flows import InstrumentFlow, RecordedOrders, SimulatedTraders
from matchengine.up.flows.node_access import NodeAccess
from matchengine.up.flows.price_mover import PriceMover
from matchengine.up.venue_file.model import clock_time_ns
from matchengine.util.times import from_ns
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import phase_of, whole_number
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.rejections import unknown_symbol

if TYPE_CHECKING:
    # The command line lists the controls without the packages of the web gateway.
    from matchengine.bot_testing.embedded.faults.interference import Interference

_UNITS_S: Final = {"days": 86_400, "hours": 3600, "minutes": 60, "seconds": 1}
#: A longer advance is a mistake of units, and cannot be undone.
_MAX_ADVANCE_DAYS: Final = 3660
_ENDINGS: Final = {"2": "is filled", "4": "was cancelled", "8": "was rejected", "C": "has expired"}
_OTHER_FAULTS: Final[dict[str, str]] = {
    DrillFaultKind.HALT: "use the controls halt and resume",
    DrillFaultKind.REQUEST_WEIGHT: "the venue file sets that limit, with strict.weight_per_minute",
    DrillFaultKind.PRICE_GAP: "use move_price with a gap",
    DrillFaultKind.KILLED_LEADER: "a test venue has one node, and a bot sees a failover as slow-answers or lost-answer",
}

ResumedPhase = Literal["continuous", "pre-open", "opening-auction", "closing-auction", "closed"]


class Controls:
    """The controls of the test venue whose node is at ``address``.  Prices and quantities are decimal strings.

    The methods raise ValueError for a bad argument, and RefusedError if the state of the market is in the way.
    """

    def __init__(
        self,
        address: str,
        access: NodeAccess,
        clock: VenueClock,
        flows: Mapping[str, InstrumentFlow],
        index_of: Callable[[str], ContractIndex],
        interference: Interference,
        settle: Callable[[], Awaitable[None]],
        advance_to: Callable[[int], Awaitable[None]],
    ) -> None:
        self._address, self._clock, self._flows, self._interference = address, clock, flows, interference
        self._access = access
        self._index_of = index_of
        self._settle, self._advance_to = settle, advance_to

    # --- the market ------------------------------------------------------------------------

    async def set_book(
        self, symbol: str, bids: Sequence[tuple[str, str]] = (), asks: Sequence[tuple[str, str]] = ()
    ) -> None:
        """Replace the venue's own orders in a book.  Users' orders stay, and trade if the new orders cross them.

        Parameters
        ----------
        symbol
            The instrument, such as BTCUSDT.
        bids
            The price and quantity of each bid.
        asks
            The price and quantity of each ask.

        """
        async with self._acting():
            symbol = await self._listed(symbol)
            mover = await self._mover(symbol)
            if middle := await mover.set_book(bids, asks):
                self._lead_flow(symbol, middle)

    async def move_price(self, symbol: str, price: str, *, gap: bool = False) -> None:
        """Move the market to a price. Limit orders on the way are filled, and stop orders fill at their stop prices.

        Parameters
        ----------
        symbol
            The instrument, such as BTCUSDT.
        price
            The new last price. The venue's own orders are placed around it.
        gap
            Jump straight to the price, so that stop orders are filled, and positions liquidated, at the new price.

        """
        async with self._acting():
            symbol = await self._listed(symbol)
            mover = await self._mover(symbol)
            await mover.move([price], is_gap=gap)
            self._lead_flow(symbol, price)

    async def fill(self, order_id: int, quantity: str | None = None) -> None:
        """Move the price to a resting order, and fill the order.  Orders that are ahead of it are filled first.

        Parameters
        ----------
        order_id
            The order id assigned by the exchange.
        quantity
            The quantity to fill. The default is the whole remaining quantity.

        """
        if not whole_number("order_id", order_id, 64):
            raise ValueError("order_id: 0 is not above 0")
        exchange_id = exchange_order_id(order_id)
        async with self._acting():
            order = await self._access.open_order(exchange_id)
            if order is None:
                raise RefusedError(f"order_id: order {order_id} {await self._ending_of(exchange_id)}")
            mover = await self._mover(order.symbol)
            await mover.fill(order, quantity, self._access.lots_ahead)
            self._lead_flow(order.symbol, order.price)

    async def halt(self, symbol: str) -> None:
        """Halt trading. New orders are rejected; open orders stay in the book and can be cancelled.

        Parameters
        ----------
        symbol
            The instrument, such as BTCUSDT.

        """
        await self._begin_phase(symbol, pb.PHASE_HALTED)

    async def resume(self, symbol: str, phase: ResumedPhase = "continuous") -> None:
        """End a halt or a volatility auction.

        Parameters
        ----------
        symbol
            The instrument, such as BTCUSDT.
        phase
            The phase to switch to.

        """
        if phase not in (names := get_args(ResumedPhase)):
            raise ValueError(f"phase: {phase!r:.40} is not one of {', '.join(names)}")
        await self._begin_phase(symbol, phase_of(phase))

    async def _begin_phase(self, symbol: str, phase: pb.Phase) -> None:
        async with self._acting(), ExchangeClient(self._address, name="controls", recv_window_s=None) as client:
            await client.set_rules(await self._listed(symbol), phase=phase)

    @asynccontextmanager
    async def _acting(self) -> AsyncIterator[None]:
        async with self._clock.held():
            yield
        await self._settle()

    async def _ending_of(self, order_id: int) -> str:
        """What has become of an order that is not open.  Only the journal knows that."""
        async with ExchangeReader(self._address) as reader:
            return _ENDINGS.get((await reader.order(order_id=order_id)).ord_status, "does not exist")

    async def _listed(self, name: str) -> str:
        """The symbol of the instrument with this name."""
        instruments = await self._access.instruments()
        if symbol := _symbol_of(name, [each.symbol for each in instruments]):
            return symbol
        raise ValueError(unknown_symbol(str(name), instruments))

    async def _mover(self, symbol: str) -> PriceMover:
        if isinstance(self._flows.get(symbol), RecordedOrders):
            raise RefusedError(f"symbol: {symbol} plays a recording, whose orders have their own prices")
        is_contract = bool((await self._access.status(symbol)).instrument.contract_asset)
        return PriceMover(self._access, symbol, self._index_of(symbol) if is_contract else None)

    def _lead_flow(self, symbol: str, price: str) -> None:
        if isinstance(flow := self._flows.get(symbol), SimulatedTraders):
            flow.continue_from(price)

    # --- contracts -------------------------------------------------------------------------

    async def set_mark(self, symbol: str, price: str | None = None) -> None:
        """Pin a contract's mark price, which decides about liquidations.  The book and the last price stay.

        Parameters
        ----------
        symbol
            The contract, such as BTCUSDT.
        price
            The new mark, with up to 8 decimals. Without it, the mark follows the index again.

        """
        async with self._acting(), self._setting("price") as client:
            symbol = await self._contract(symbol)
            index = self._index_of(symbol)
            contract = instrument_of((await self._access.status(symbol)).instrument)
            await index.read(self._access, contract)
            if price is None or price == "":
                await index.release(self._access, contract)
            else:
                await client.set_mark(symbol, price)
                index.override()

    async def set_funding_rate(self, symbol: str, rate: str) -> None:
        """Set the rate that positions in a contract pay at each funding time from now on.

        Parameters
        ----------
        symbol
            The contract, such as BTCUSDT.
        rate
            A fraction from -0.05 to 0.05, such as 0.0001 for 0.01 %. If it is above 0, longs pay shorts.

        """
        async with self._acting(), self._setting("rate") as client:
            await client.set_funding_rate(await self._contract(symbol), rate)

    @asynccontextmanager
    async def _setting(self, parameter: str) -> AsyncIterator[ExchangeClient]:
        """A client for a setting that no state of the market prevents, so a refusal is about this parameter."""
        async with ExchangeClient(self._address, name="controls", recv_window_s=None) as client:
            try:
                yield client
            except RefusedError as error:
                raise ValueError(f"{parameter}: {str(error).partition(': ')[2]}") from None

    async def _contract(self, name: str) -> str:
        """The symbol of the contract with this name."""
        symbols = [each.symbol for each in await self._access.instruments() if each.contract_asset]
        if symbol := _symbol_of(name, symbols):
            return symbol
        names = ", ".join(map(futures_name, symbols))
        raise ValueError(f"symbol: {name!r:.40} is not a contract; the venue has {names or 'none'}")

    # --- the clock -------------------------------------------------------------------------

    async def now(self) -> datetime:
        """Return the market's current time, in UTC."""
        return from_ns(self._clock.now_ns())

    async def advance(
        self, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0, to: datetime | None = None
    ) -> datetime:
        """Advance the market's clock, and return the new time. Events that fall due on the way happen in order.

        Parameters
        ----------
        days
            Days to advance.  The four units are added up.
        hours
            Hours to advance.
        minutes
            Minutes to advance.
        seconds
            Seconds to advance.
        to
            The time to advance to, instead of a duration.  Without a time zone it is in UTC.

        """
        parts = {"days": days, "hours": hours, "minutes": minutes, "seconds": seconds}
        for unit, number in parts.items():
            if not isinstance(number, int | float):
                raise TypeError(f"{unit}: {number!r:.40} is {type(number).__name__}, not a number")
            if not 0 <= number < math.inf:
                raise ValueError(f"{unit}: {number} is not a finite number of 0 or more; the clock never goes back")
        if to is not None and any(parts.values()):
            raise ValueError(f"to: {to} is given together with a duration; give only one of the two")
        duration_s = sum(number * _UNITS_S[unit] for unit, number in parts.items())
        if duration_s > _MAX_ADVANCE_DAYS * _UNITS_S["days"]:
            given = ", ".join(f"{unit}: {number}" for unit, number in parts.items() if number)
            raise ValueError(f"{given} is more than {_MAX_ADVANCE_DAYS} days, the maximum of one advance")
        now_ns = self._clock.now_ns()
        goal_ns = now_ns + round(duration_s * 1e6) * 1000 if to is None else clock_time_ns("to", to)
        # In microseconds, as `now` returns it.
        if goal_ns // 1000 < now_ns // 1000:
            raise ValueError(f"to: {to} is before {await self.now()}, the market's time; the clock never goes back")
        await self._advance_to(goal_ns)
        return await self.now()

    # --- faults ----------------------------------------------------------------------------

    async def inject(self, fault: str, *, seconds: float | None = None, error: bool = False) -> None:
        """Inject one of the drill's faults into the Binance API, replacing any fault that is active.

        Parameters
        ----------
        fault
            The kind of fault: lost-answer, lost-request, lost-cancel, unknown-order, slow-answers, rate-limit,
            dropped-streams, silent-streams, clock-offset, fill-before-cancel or partial-fill-before-cancel.
        seconds
            The delay of slow-answers, the size of clock-offset, or the duration of unknown-order or rate-limit, in
            seconds. The default is 5 for rate-limit, and 2 for the others.
        error
            For a lost response, return the code -1007 instead of closing the connection.

        """
        if fault in _OTHER_FAULTS:
            raise ValueError(f"fault: {fault!r} cannot be injected; {_OTHER_FAULTS[fault]}")
        self._interference.begin(proxy_fault(fault, seconds=seconds, has_error=error))

    async def recover(self) -> None:
        """End the injected fault, if there is one."""
        self._interference.end()
        await self._settle()


def _symbol_of(name: str, symbols: Sequence[str]) -> str:
    """The name itself if it is one of the symbols, or else the contract that Binance would call so, or ""."""
    return next((each for each in (name, f"{name}{PERPETUAL}") if each in symbols), "")


def public_methods(kind: type) -> dict[str, Callable[..., Any]]:
    """The methods of a class by the names of their routes and commands."""
    return {
        name.replace("_", "-"): method
        for name, method in vars(kind).items()
        if inspect.iscoroutinefunction(method) and not name.startswith("_")
    }


CONTROLS: Final = public_methods(Controls)
