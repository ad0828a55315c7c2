"""Stand-ins for the batches of a feed, made of messages.  Real batches hold packed records."""

from types import SimpleNamespace

from matchengine.venue.typed_records import TradeRow, row_of


def trade_batch(trades, sequence):
    rows = [
        TradeRow(each.trade_id, each.price, each.quantity, each.taker_side, each.index, each.exchange_time)
        for each in trades
    ]
    return SimpleNamespace(trades=rows, count=len(rows), sequence=sequence, gap=False, more=False)


def report_batch(reports, sequence):
    rows = [*map(row_of, reports)]
    return SimpleNamespace(
        reports=reports, rows=lambda: rows, count=len(rows), sequence=sequence, gap=False, positions=()
    )
