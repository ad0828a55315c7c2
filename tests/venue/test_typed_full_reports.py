"""Full reports as rows and messages, with exact decimals."""

from decimal import ROUND_HALF_EVEN, Decimal, localcontext

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import Attributes, ExecType, OrdStatus, Reason
from matchengine.exchange.decimals import format_avg_px
from matchengine.exchange.full_reports import FullReport, count_full_reports, unpack_full_report, unpack_full_reports
from matchengine.exchange.instruments import Instrument
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, add_reports, full_rows

ACME = Instrument(1, "ACME", 2, 1, 5, 2)
FILL = FullReport(
    *(ExecType.TRADE, OrdStatus.PARTIALLY_FILLED, 2, 0, 4, 1, 7, 11, FIRST_TEXT, 8, 13, 20, 21, 1, 7, 3),
    *(99, 1234, 10**18, 10, 10**17, 4, 0, 1 + 8 + 32, 1, 64, 2, -3),
    Attributes(0, 13, -2, 19, 5, 1, 77, 6),
    "mine",
)


def message(report):
    page = pb.ReportsResponse()
    add_reports(page.reports, full_rows(report.pack(), [ACME]))
    assert [row.message() for row in full_rows(report.pack(), [ACME])] == list(page.reports)
    return page.reports[0]


def test_an_empty_row_is_an_empty_message_and_shares_no_list():
    ReportRow().balances.append(pb.Balance(asset="USD"))
    assert ReportRow().message() == pb.Report()
    assert ReportRow.__struct_fields__ == tuple(field.name for field in pb.Report.DESCRIPTOR.fields)


def test_every_field_is_translated():
    assert message(FILL) == pb.Report(
        exec_type="F", ord_status="1", side=pb.SIDE_SELL, command=4, symbol="ACME", account=7, order_id=11,
        cl_ord_id=FIRST_TEXT, orig_cl_ord_id=8, text_id="mine", orig_text_id="8", trade_id=13, price="1.00",
        last_px="1.05", last_qty="0.2", leaves_qty="1.4", cum_qty="0.6", sequence=99, index=1234, exchange_time=10**18,
        order_qty="2.0", entry_time=10**17, ord_type=pb.ORD_TYPE_STOP_LIMIT, time_in_force=pb.TIME_IN_FORCE_DAY,
        waiting=True, self_trade=pb.SELF_TRADE_CANCEL_OLDEST, post_only=True, liquidity=pb.LIQUIDITY_MAKER,
        cum_notional="0.640", avg_px="1.0666666667", fee="0.020", position="-0.6", peg=pb.PEG_PRIMARY, floating=True,
        peg_offset="-0.10", stop_price="0.95", display_quantity="1.0", min_quantity="0.2", expire_time=77, partner=6,
    )  # fmt: skip


@pytest.mark.parametrize(("trail", "text"), [(1, "7.50"), (2, "1.50%")])
def test_a_trailing_stop_has_its_distance(trail, text):
    typed = message(replace(FILL, attributes=Attributes(trail=trail, stop_price=150)))
    assert (typed.trail, typed.stop_price) == (text, "")


def test_what_is_not_known_is_empty_and_a_fee_of_zero_is_known():
    unknown = message(replace(FILL, cum_notional=None, fee=None, position=None))
    assert (unknown.cum_notional, unknown.avg_px, unknown.fee, unknown.position) == ("", "", "", "")
    free = message(replace(FILL, fee=0, position=0))
    assert (free.fee, free.position) == ("0.000", "0.0")


def test_reports_without_an_order_need_no_instrument():
    ended = message(FullReport(ExecType.ALL_CANCELED, OrdStatus.CANCELED, cum_qty=3))
    assert ended == pb.Report(exec_type="r", ord_status="4", canceled_orders=3)
    # The instrument was added behind the rejection.
    early = FullReport(ExecType.REJECTED, OrdStatus.REJECTED, reason=Reason.UNKNOWN_INSTRUMENT, instrument=1)
    assert message(early).symbol == ""
    with pytest.raises(LookupError):
        full_rows(FILL.pack(), [])


def test_records_are_unpacked_as_they_were_packed_and_not_in_part():
    short = FullReport(ExecType.NEW, OrdStatus.NEW)
    packed = short.pack() + FILL.pack()
    assert (list(unpack_full_reports(packed)), count_full_reports(packed)) == ([short, FILL], 2)
    assert unpack_full_report(packed, 136) == FILL
    for damaged in (packed[:-8], packed[:130] + b"\x0f" + packed[131:], bytes(136)):
        with pytest.raises(ValueError, match="full reports: "):
            list(unpack_full_reports(damaged))


@given(st.integers(1, 2**126), st.integers(1, 2**63), st.integers(0, 18))
@example(1, 2**11, 0)
@example(3, 2**11, 0)
def test_an_average_is_rounded_half_to_even(notional, lots, decimals):
    text = format_avg_px(Instrument(1, "X", decimals, 0, 1, 1), notional, lots)
    with localcontext(prec=200, rounding=ROUND_HALF_EVEN):
        assert Decimal(text) == round(Decimal(notional).scaleb(-decimals) / lots, max(10, decimals + 2))
    fraction = text.partition(".")[2]
    assert len(fraction) == max(decimals, len(fraction.rstrip("0")))
