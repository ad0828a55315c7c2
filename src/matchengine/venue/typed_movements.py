"""Movements of assets with decimal strings.  A node translates them for a page, and a client for a feed."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, cast

from matchengine.exchange.decimals import format_units
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.movements import Movement, movements
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import ANY, Match
from matchengine.venue.typed_records import Assets

if TYPE_CHECKING:
    from matchengine.v1.exchange_pb2 import ChangeKind


def movements_in(records: bytes) -> list[Movement]:
    """Those of packed full reports; ValueError for other bytes."""
    moving = loops.select(records, Match(key=ANY, asset=ANY))
    return [row for report in unpack_full_reports(moving) for row in movements(report)]


def wire_movements(
    rows: Iterable[Movement], find: Callable[[int], Instrument | None], assets: Assets
) -> list[pb.Movement]:
    """The rows as messages; LookupError for a missing asset."""
    return [
        pb.Movement(
            account=row.account,
            asset=(asset := assets[row.asset]).symbol,
            kind=cast("ChangeKind", row.kind),
            amount=format_units(row.amount, asset.decimals),
            balance=format_units(row.free + row.locked, asset.decimals),
            reserved=format_units(row.reserved, asset.decimals) if row.reserved else "",
            sequence=row.sequence,
            index=row.index,
            exchange_time=row.exchange_time,
            symbol=instrument.symbol if (instrument := find(row.instrument)) else "",
            order_id=row.order_id,
            trade_id=row.trade_id,
            other_account=row.other_account,
            source=row.source,
            number=row.number,
        )
        for row in rows
    ]
