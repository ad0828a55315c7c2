"""What a drill does at the exchange itself: the faults that need an operator, and reading the journal."""

import contextlib
import time
from collections.abc import Collection
from decimal import Decimal

from matchengine.bot_testing.drill.record import DrillJournal
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.races import fill_target
from matchengine.bot_testing.embedded.faults.traffic import BotRequest
from matchengine.gateways.web.server.binance_ids import shown_report
from matchengine.up.flows.market_access import ClusterAccess
from matchengine.up.running import RunningVenue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.order_tracker import changes_order
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.typed_records import ReportType


async def strike_market(
    venue: RunningVenue, fault: DrillFault, symbols: Collection[str], undo: contextlib.AsyncExitStack
) -> str:
    """Inject a fault that is not the proxy's, until ``undo`` is closed.  Returns why it cannot strike, or ""."""
    if fault.kind is DrillFaultKind.HALT:
        await _halt(venue.cluster.addresses, symbols, undo)
    elif fault.kind is DrillFaultKind.KILLED_LEADER:
        (await venue.cluster.leader()).kill()
        undo.push_async_callback(venue.cluster.leader)
    elif not [symbol for symbol in symbols if venue.jump(symbol, 1 + fault.percent / 100)]:
        return "the bot trades no instrument with a simulated flow"
    return ""


async def fill_at_cluster(venue: RunningVenue, request: BotRequest, api_key: str, *, is_partial: bool) -> bool:
    """:func:`races.fill_target` in a session of its own."""
    access = ClusterAccess(venue.cluster.addresses)
    try:
        return await fill_target(venue, access, request, api_key, is_partial=is_partial)
    finally:
        await access.close()


async def _halt(addresses: list[str], symbols: Collection[str], undo: contextlib.AsyncExitStack) -> None:
    client = await undo.enter_async_context(ExchangeClient(addresses, name="drill", recv_window_s=None))
    async with ExchangeReader(addresses) as reader:
        for symbol in symbols:
            phase = (await reader.instrument_status(symbol)).rules.phase
            # A volatility auction that a command begins would not end by itself.
            resumed = pb.PHASE_CONTINUOUS if phase == pb.PHASE_VOLATILITY_AUCTION else phase
            undo.push_async_callback(client.set_rules, symbol, phase=resumed)
            await client.set_rules(symbol, phase=pb.PHASE_HALTED)


async def read_journal(reader: ExchangeReader, *, as_binance: bool) -> DrillJournal:
    """The journal of the account of ``reader``, with the order ids that its bot sees."""
    read_s = time.time()
    rows = [each async for page in reader.pages(reader.past_reports, packed=True) for each in page_rows(page)]
    reports = [each for each in rows if changes_order(each) and each.exec_type != ReportType.REJECTED]
    if as_binance:
        reports = [*map(shown_report, reports)]
    return DrillJournal(
        reports,
        {symbol: await reader.instrument_status(symbol) for symbol in {each.symbol for each in reports}},
        {each.asset: Decimal(each.free) + Decimal(each.locked) for each in (await reader.balances()).balances},
        read_s,
    )
