"""What is going on in an instrument: its phase, its rules, and what an auction would do."""

import asyncio
from collections.abc import Iterator
from contextvars import Context
from typing import TYPE_CHECKING, Final, cast

from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.types import Phase, Rule
from matchengine.util.shielding import shielded
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.instrument_rules import wire_rules
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of
from matchengine.venue.server.subscribers import QUIET_S

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.feeds.phase_changes import PhaseChanges

#: How often a node looks for changes, in seconds.
_LOOK_S: Final = 0.25
_MARKED_RULES: Final = [rule for rule in Rule if rule not in (Rule.TOP_BID, Rule.TOP_ASK)]

#: Numbers that change with the status of an instrument.
type Mark = tuple[int, ...]


class InstrumentStatuses:
    """Reads the status of instruments, for any number of clients that wait for changes."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._changes: dict[int, asyncio.Task[tuple[pb.InstrumentStatusResponse, Mark]]] = {}
        #: The marks of the statuses that the clients who wait have heard.
        self._heard: dict[int, set[Mark]] = {}

    async def now(self, instrument: Instrument) -> tuple[pb.InstrumentStatusResponse, Mark]:
        """The status after all that was committed before the call, and its mark for :meth:`change`."""
        return await self.at(instrument, await self._node.read_index())

    async def at(self, instrument: Instrument, index: int) -> tuple[pb.InstrumentStatusResponse, Mark]:
        """The same for a caller that has just got the ``index`` of a linearizable read."""
        engine = engine_of(self._node)
        if (exchange := recorded_exchange_of(self._node)) is not None:
            exchange.phases.reach(index)
        mark = self._mark(instrument)
        if engine.rule(instrument.number, Rule.PHASE) == Phase.CONTINUOUS:
            status = status_of(engine, instrument)
        else:
            # Any number of orders may cross the book.  Count them on a thread, while no entry is applied.
            index, status = await self._node.examine(lambda: status_of(engine, instrument))
        status.index = index
        return status, mark

    async def change(self, instrument: Instrument, heard: Mark) -> tuple[pb.InstrumentStatusResponse, Mark]:
        """The status that follows the one with the mark ``heard``, or the same again after some seconds.

        Clients of one instrument wait together.
        """
        number = instrument.number
        self._heard.setdefault(number, set()).add(heard)
        if number not in self._changes:
            # In a context of its own: otherwise the limits of the first client would apply, and it could fail for all.
            self._changes[number] = asyncio.create_task(self._next(instrument), context=Context())
            self._changes[number].add_done_callback(lambda _: self._answered(number))
        return await shielded(self._changes[number])

    def _answered(self, number: int) -> None:
        del self._changes[number], self._heard[number]

    async def _next(self, instrument: Instrument) -> tuple[pb.InstrumentStatusResponse, Mark]:
        for _ in range(round(QUIET_S / _LOOK_S)):
            await asyncio.sleep(_LOOK_S)
            if self._heard[instrument.number] != {self._mark(instrument)}:
                break
        return await self.now(instrument)

    def _mark(self, instrument: Instrument) -> Mark:
        """Outside of continuous trading, each order may change the status."""
        engine, exchange, number = engine_of(self._node), recorded_exchange_of(self._node), instrument.number
        rules = engine.rules(number, _MARKED_RULES)
        is_continuous = engine.rule(number, Rule.PHASE) == Phase.CONTINUOUS
        trading = engine.day_statistics(number).volume if is_continuous else engine.book_sequence(number)
        # A phase may have begun and ended between two looks.
        return (
            *rules,
            _phase_ends(engine, number),
            trading,
            0 if exchange is None else exchange.phases.newest(instrument.symbol),
        )


def with_phase_changes(
    status: pb.InstrumentStatusResponse, phases: PhaseChanges, after: int
) -> Iterator[pb.InstrumentStatusResponse]:
    """Copies of ``status`` for a client that knows the changes up to ``after``: one for a gap, one with the changes."""
    symbol = status.instrument.symbol
    known_after = phases.known_after(symbol, status.index)
    # Clients of an instrument share a status, which may be older than the first one of this client.
    first = pb.InstrumentStatusResponse(sequence=max(after, status.index))
    first.MergeFrom(status)
    for index, time, phase in phases.between(symbol, max(after, known_after), status.index):
        first.phase_changes.add(phase=cast("pb.Phase", phase), index=index, exchange_time=time)
    if after < known_after:
        gap = pb.InstrumentStatusResponse(sequence=known_after, gap=True)
        gap.MergeFrom(status)
        yield gap
    yield first


def wire_instrument(engine: MatchingEngine, instrument: Instrument) -> pb.Instrument:
    """The definition of an instrument."""
    market = engine.futures.markets.get(instrument.number)
    is_delisted = engine.is_delisted(instrument.number)
    final_price = engine.last_price(instrument.number) if is_delisted else 0
    return pb.Instrument(
        instrument=instrument.number,
        symbol=instrument.symbol,
        tick_size=format_price(instrument, 1),
        lot_size=format_quantity(instrument, 1),
        delisted=is_delisted,
        final_price=format_price(instrument, final_price) if final_price else "",
        final_median_price=wire_median(engine, instrument) if is_delisted else "",
        assets=_wire_assets(engine, instrument),
        contract_asset=market.contract.asset.symbol if market else "",
    )


def wire_median(engine: MatchingEngine, instrument: Instrument) -> str:
    """The median price of an instrument's latest trades; empty if it is unknown."""
    median = engine.median_price(instrument.number)
    return format_price(instrument, median) if median else ""


def _wire_assets(engine: MatchingEngine, instrument: Instrument) -> pb.InstrumentAssets | None:
    named = engine.instrument_assets(instrument.number)
    if named is None:
        return None
    base, quote = engine.assets[named.base - 1], engine.assets[named.quote - 1]
    return pb.InstrumentAssets(
        base=base.symbol,
        quote=quote.symbol,
        fee_mode=pb.FEE_MODE_RECEIVED if named.is_fee_received else pb.FEE_MODE_QUOTE,
        max_fee=named.max_fee,
        fee_account=named.fee_account,
        base_decimals=base.decimals,
        quote_decimals=quote.decimals,
    )


def _phase_ends(engine: MatchingEngine, number: int) -> int:
    due = engine.rule(number, Rule.DUE)
    # A halt goes on after the closing time.
    if engine.rule(number, Rule.PHASE) == Phase.HALTED and due == engine.rule(number, Rule.CLOSES_AT):
        due = 0
    return min(filter(None, (due, engine.calendars.next_phase(number))), default=0)


def status_mark(engine: MatchingEngine, number: int) -> object:
    """All that can change in a listed instrument's :func:`status_of`, apart from the exchange's time."""
    is_continuous = engine.rule(number, Rule.PHASE) == Phase.CONTINUOUS
    return (
        engine.rules(number, _MARKED_RULES),
        engine.price_steps(number),
        engine.calendars.next_phase(number),
        engine.instrument_assets(number),
        engine.last_price(number),
        engine.day_statistics(number),
        0 if is_continuous else engine.book_sequence(number),
    )


def status_of(engine: MatchingEngine, instrument: Instrument) -> pb.InstrumentStatusResponse:
    """The status without its index.  In an auction, this takes time for each order that crosses the book."""
    number, last = instrument.number, engine.last_price(instrument.number)
    status = pb.InstrumentStatusResponse(
        rules=wire_rules(engine, instrument),
        phase_ends=_phase_ends(engine, number),
        last_price=format_price(instrument, last) if last else "",
        exchange_time=engine.time,
        instrument=wire_instrument(engine, instrument),
    )
    day = engine.day_statistics(number)
    if day.volume:
        status.open, status.high, status.low = (format_price(instrument, p) for p in (day.open, day.high, day.low))
        status.volume = format_quantity(instrument, day.volume)
    if engine.rule(number, Rule.PHASE) != Phase.CONTINUOUS:
        result = engine.auction_result(number)
        if result.price:
            status.auction_price = format_price(instrument, result.price)
            status.auction_quantity = format_quantity(instrument, result.quantity)
            status.surplus = format_quantity(instrument, result.surplus)
            status.surplus_side = cast("pb.Side", result.surplus_side)
    return status
