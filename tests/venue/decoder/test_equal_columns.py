"""The decoder's columns have the values of the typed messages, whatever the records hold, compiled or not."""

import random
from decimal import Decimal

import pytest
from msgspec.structs import replace

from matchengine.cli.rows import REPORT_CSV
from matchengine.data.tables import column_table
from matchengine.exchange.codec import Attributes
from matchengine.exchange.full_reports import BalancePart, FullReport, FuturesPart, MovementPart, SettlementPart
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import BOOK_UPDATE, TRADE
from matchengine.exchange.queries import Asset
from matchengine.exchange.types import SHORTFALL_REASONS, ExecType, MovementKind, Reason, Side, UpdateAction
from matchengine.export.rows import ALL_BOOK_COLUMNS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import JournalBatch
from matchengine.venue.client.columns import FUTURES_COLUMNS, MOVEMENT_COLUMNS, REPORT_COLUMNS, TRADE_COLUMNS, Column
from matchengine.venue.decoder import plain_loops, reports, rows
from matchengine.venue.decoder.futures import MARGIN_EVENTS, futures_in
from matchengine.venue.decoder.movements import MovementRows
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.trades import TradeRows, UpdateRows
from matchengine.venue.decoder.words import position_side_name, word_of
from matchengine.venue.journal import plain_loops as plain_journal_loops
from matchengine.venue.journal.loops import loops as journal_loops
from matchengine.venue.typed_movements import symbols_of, wire_movements
from matchengine.venue.typed_records import full_rows, trade_rows

INSTRUMENTS = {
    1: Instrument(1, "ACME", 2, 0, 5, 1),
    2: Instrument(2, "WHOLE", 0, 0, 1, 1),
    3: Instrument(3, "FINE", 18, 18, 1, 1),
    # The same lowest byte as another number.
    257: Instrument(257, "COARSE", 9, 3, 2**63 - 1, 10**18),
}
ASSETS = {1: Asset(1, "USD", 2), 2: Asset(2, "SHARE", 0), 3: Asset(3, "COIN", 18)}
UNKNOWN = 9
SEEDS = range(4)


@pytest.fixture(params=["chosen", "plain"], autouse=True)
def chosen_loops(request, monkeypatch):
    if request.param == "plain":
        for module in ("matchengine.data.tables", reports.__name__, rows.__name__):
            monkeypatch.setattr(f"{module}.loops", plain_loops)


class Chance(random.Random):
    def size(self, bits):
        """Mostly 0, small, or at a limit of some type."""
        some_bits = self.choice([each for each in (0, 3, 12, 30, 63, 64, 100, 127, bits) if each <= bits])
        return self.choice([self.getrandbits(some_bits), 2**some_bits - 1, 10 ** (some_bits * 3 // 10)])

    def signed(self, bits):
        return self.size(bits) if self.random() < 0.8 else ~self.size(bits)

    def maybe(self, value, otherwise=None):
        return value if self.random() < 0.5 else otherwise

    def client_id(self):
        number = self.size(64)
        return number, self.maybe("text-" * self.randint(1, 7), "") if number >> 63 else ""

    def attributes(self):
        numbers = [self.signed(63) for _ in range(4)]
        trail = self.choice([0, 0, 1, 2, 7])
        return Attributes(trail, self.randrange(16), self.signed(31), *numbers, self.size(64), self.randrange(16))

    def money(self):
        paid, received = self.sample([*ASSETS], 2)
        amounts = self.size(124), self.size(124), self.signed(124)
        fee_asset = self.choice([paid, received])
        settled = SettlementPart(*amounts, fee_asset, received, self.size(124), self.size(124))
        kind = self.choice([*MovementKind])
        moved = MovementPart(self.signed(126), kind, self.size(32), self.size(64), "b" * self.randint(0, 16))
        balance = BalancePart(paid, self.size(124), self.size(124))
        return self.choice([{}, {"settlement": settled}, {"movement": moved}]) | {"balance": balance}

    def futures(self, instrument):
        numbers = self.getrandbits(10), self.randrange(3), self.size(16), 1 + instrument % 3, self.size(64)
        return {"futures": FuturesPart(*numbers, self.signed(63), *(self.signed(127) for _ in range(10)))}

    def report(self):
        instrument = self.choice([*INSTRUMENTS, *INSTRUMENTS, 0, UNKNOWN])
        cl_ord_id, text_id = self.client_id()
        orig_cl_ord_id, orig_text_id = self.client_id()
        report = FullReport(
            exec_type=self.choice([*ExecType, ExecType.TRADE, ExecType.TRADE_CANCEL, ExecType.MOVEMENT]),
            ord_status=self.choice([*range(11), ord("0"), ord("2")]),
            side=self.randrange(4),
            reason=self.maybe(self.choice([*SHORTFALL_REASONS, Reason.UNKNOWN_INSTRUMENT, 255]), 0),
            instrument=instrument,
            account=self.size(32),
            order_id=self.size(64) if instrument in INSTRUMENTS else 0,
            cl_ord_id=cl_ord_id,
            orig_cl_ord_id=orig_cl_ord_id,
            text_id=text_id,
            orig_text_id=orig_text_id,
            ord_type=self.randrange(9),
            time_in_force=self.randrange(9),
            flags=self.size(8),
            liquidity=self.randrange(5),
            cum_notional=self.maybe(self.size(128)),
            attributes=self.maybe(self.attributes()),
            **{name: self.size(64) for name in ("trade_id", "sequence", "index")},
            **{name: self.size(63) for name in ("exchange_time", "entry_time")},
            **{
                name: self.signed(63) for name in ("price", "last_px", "last_qty", "leaves_qty", "cum_qty", "order_qty")
            },
            **self.maybe({"fee": self.size(128), "position": self.signed(191), "fee_rounding": self.size(19)}, {}),
            **self.choice([{}, self.money(), self.futures(instrument)]),
        )
        # The journal has no longer records.
        return report if len(report.pack()) <= 512 else self.report()


def some_reports(seed, count=400):
    chance = Chance(seed)
    return b"".join(chance.report().pack() for _ in range(count))


def assert_equal(columns, packed, objects, expected_columns=None):
    expected_columns = expected_columns or columns
    for name, column in columns.items():
        assert column.values(packed) == expected_columns[name].values(objects), name
    assert column_table(columns, packed).equals(column_table(expected_columns, objects))


@pytest.mark.parametrize("seed", SEEDS)
def test_reports(seed):
    records = some_reports(seed)
    typed = full_rows(records, INSTRUMENTS.values(), ASSETS)
    for row in typed:
        row.busted = row.exec_type == "F" and row.trade_id in (1, 7)
    packed = ReportRows(records, INSTRUMENTS, ASSETS, [1, 7])
    assert_equal(REPORT_COLUMNS, packed, typed)
    for column in REPORT_CSV:
        assert column.values(packed) == column.values(typed), column.name
    assert_equal(REPORT_COLUMNS, packed.accepted(), [row for row in typed if row.sequence])
    assert_equal(REPORT_COLUMNS, packed.take([7, 3]), [typed[7], typed[3]])
    assert_equal(REPORT_COLUMNS, packed.take([]), [])


def test_averages_are_rounded_half_to_even():
    fill = FullReport(ExecType.TRADE, 0, instrument=2, order_id=1, cum_qty=2 * 10**10)
    records = b"".join(replace(fill, cum_notional=notional).pack() for notional in (1, 3, 5, 2 * 10**10 - 1))
    assert ReportRows(records, INSTRUMENTS, ASSETS).values("avg_px") == ["0", "0.0000000002", "0.0000000002", "1"]


def typed_futures_column(column):
    """The same column of messages."""

    def kind(report):
        return word_of(pb.FuturesEvent)(report.futures.event) or ("fill" if report.exec_type == "F" else "order")

    def field(report):
        return getattr(report.futures, column.name)

    own = {
        "kind": kind,
        "amount": lambda report: None if report.futures.event in MARGIN_EVENTS else report.futures.amount,
        "margin": lambda report: report.futures.amount if report.futures.event in MARGIN_EVENTS else None,
        "leverage": lambda report: field(report) if report.symbol else None,
        "isolated": lambda report: field(report) if report.symbol else None,
        "position_side": lambda report: position_side_name(field(report)) if report.symbol else None,
    }
    if column.name not in own and column.name not in pb.FuturesReport.DESCRIPTOR.fields_by_name:
        return column
    return Column(column.name, column.kind, own.get(column.name, field))


@pytest.mark.parametrize("seed", SEEDS)
def test_futures(seed):
    records = some_reports(seed)
    typed = [row for row in full_rows(records, INSTRUMENTS.values(), ASSETS) if row.futures is not None]
    expected = {name: typed_futures_column(column) for name, column in FUTURES_COLUMNS.items()}
    assert_equal(FUTURES_COLUMNS, futures_in(records, INSTRUMENTS, ASSETS), typed, expected)


@pytest.mark.parametrize("seed", SEEDS)
def test_movements(seed):
    reported = some_reports(seed)
    assert journal_loops.movements(reported, 2) == plain_journal_loops.movements(reported, 2)
    records = journal_loops.movements(reported)
    assert records == plain_journal_loops.movements(reported)
    names = symbols_of(INSTRUMENTS), ASSETS
    assert_equal(MOVEMENT_COLUMNS, MovementRows(records, *names), wire_movements(records, *names))


def test_trades():
    chance = Chance(0)

    def trade():
        return TRADE.pack(chance.size(64), chance.size(63), chance.size(63), 1, chance.size(63), chance.randrange(3))

    parts = [(b"".join(trade() for _ in range(50)), instrument) for instrument in INSTRUMENTS.values()]
    typed = [row for part in parts for row in trade_rows(*part)]
    assert_equal(TRADE_COLUMNS, TradeRows(parts), typed)
    assert TradeRows(parts, [7]).values("busted") == [row.trade_id == 7 for row in typed]


def test_book_updates_have_the_place_of_their_batch():
    added = BOOK_UPDATE.pack(UpdateAction.ADDED, Side.SELL, 0, 1, 5, 200, 3, 0)
    traded = BOOK_UPDATE.pack(UpdateAction.TRADED, Side.SELL, 0, 2, 6, 7, 1, 11)
    crossed = BOOK_UPDATE.pack(UpdateAction.CROSSED, Side.BUY, 0, 2, 0, 7, 1, 12)
    batches = [JournalBatch(index=8, updates=added + traded), JournalBatch(index=9, updates=crossed)]
    updates = UpdateRows(batches, INSTRUMENTS)
    assert updates.take([1, 2]).values("taker") == ["buy", None]
    assert [tuple(row.values()) for row in column_table(ALL_BOOK_COLUMNS, updates).to_pylist()] == [
        (None, 8, "ACME", "added", "sell", 5, Decimal(10), 3, None),
        (None, 8, "WHOLE", "traded", "sell", 6, 7, 1, 11),
        (None, 9, "WHOLE", "crossed", "buy", None, 7, 1, 12),
    ]


def test_records_that_are_not_whole_are_refused():
    record = FullReport(ExecType.NEW, 0, instrument=1, order_id=1, cl_ord_id=2**63, text_id="abc").pack()
    texts_at = len(record) - 8
    too_long = record[:texts_at] + b"\x30" + record[texts_at + 1 :]
    for damaged in (record[:-8], record + b"\0" * 8, too_long, record.replace(b"abc", b"a\xffc")):
        with pytest.raises(ValueError, match="not whole records"):
            ReportRows(damaged, INSTRUMENTS, ASSETS).cells("text_id")
    with pytest.raises(ValueError, match="not whole records"):
        MovementRows(b"\0" * 8, symbols_of({}), ASSETS)
    with pytest.raises(LookupError, match="instrument 1"):
        ReportRows(record, {}, ASSETS)
