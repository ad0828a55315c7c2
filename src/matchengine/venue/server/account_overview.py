"""What a gateway shows with an account, so that one read has all of it."""

from collections.abc import Collection
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.journal import queries
from matchengine.venue.journal.pages import Page, Paging, ReportQuery
from matchengine.venue.server.balances import account_balances, assets_of, wire_asset
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of
from matchengine.venue.server.packed_reports import named_in
from matchengine.venue.typed_records import full_rows

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Asset
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.journal.view import JournalView
    from matchengine.venue.server.work_share import WorkShare

#: The accounts whose last report is remembered.
_MAX_REMEMBERED: Final = 10_000
#: Up to this many assets, an overview has a row for each of them.
_MAX_SHOWN_ASSETS: Final = 4096


class AccountOverviews:
    """Makes overviews.  Its searches of the journal count against ``share``."""

    def __init__(self, node: RaftNode, share: WorkShare) -> None:
        self._node = node
        self._share = share
        #: The time of a report by its account and sequence.  The last one of a quiet account lies deep in the files.
        self._report_times: dict[tuple[int, int], int] = {}

    async def read(self, request: pb.AccountRequest, symbols: Collection[str], index: int) -> pb.AccountOverview:
        """The overview of an account with positions in ``symbols``, at the entry ``index`` that was just applied."""
        engine = engine_of(self._node)
        account = request.account
        fees = engine.highest_spot_fees(account)
        traded = [each for symbol in symbols for each in engine.instruments_with_symbol(symbol)]
        traded.sort(key=attrgetter("number"))
        overview = pb.AccountOverview(
            balances=account_balances(engine, account, index).balances,
            assets=() if request.omit_assets else map(wire_asset, _shown_assets(engine)),
            instruments=[wire_instrument(engine, each) for each in traded],
            max_maker_fee=fees.maker,
            max_taker_fee=fees.taker,
        )
        if (time := await self._last_report_time(account, engine.account_sequence(account))) is not None:
            overview.last_report_time = time
        return overview

    async def _last_report_time(self, account: int, sequence: int) -> int | None:
        """None if this node does not keep the report."""
        if not sequence:
            return 0
        exchange = recorded_exchange_of(self._node)
        if exchange is None or (account, sequence) in self._report_times:
            return self._report_times.get((account, sequence))
        query = ReportQuery(account=account, sequence=sequence)
        search = partial(_last_report, query, exchange.index)
        page = queries.from_memory(exchange.journal.view, query, search)
        if page is None:
            page = await self._share.on_thread(partial(exchange.journal.read, search))
        if page.complete_since or not page.rows:
            return None
        (report,) = full_rows(page.rows[0], *named_in(exchange.engine, page.rows[0]))
        if len(self._report_times) >= _MAX_REMEMBERED:
            self._report_times.clear()
        self._report_times[account, sequence] = report.exchange_time
        return report.exchange_time


def _shown_assets(engine: MatchingEngine) -> Collection[Asset]:
    """All listed assets, or if there are too many, the assets of the listed instruments."""
    assets = engine.listed_assets()
    if len(assets) <= _MAX_SHOWN_ASSETS:
        return assets
    numbers = {number for each in engine.listed_instruments() for number in assets_of(engine, each.number)}
    return [engine.assets[number - 1] for number in sorted(numbers)]


def _last_report(query: ReportQuery, until: int, view: JournalView) -> Page[bytes]:
    return queries.finish(queries.reports(view, query, Paging(limit=1, newest=True), until))
