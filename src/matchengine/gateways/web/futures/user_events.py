"""The events of the user data stream for the reports about contracts and the futures wallet."""

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web.futures import order_answers as answers
from matchengine.gateways.web.futures.order_answers import POSITION_SIDE_NAMES, terms_of
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.numbers import milliseconds
from matchengine.gateways.web.server.order_terms import is_rejected
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportType, is_open

#: The reason of the ``ACCOUNT_UPDATE`` for each event, except for transfers, whose reason depends on the direction.
_REASONS: Final[dict[int, str]] = {
    pb.FUTURES_EVENT_FUNDING: "FUNDING_FEE",
    pb.FUTURES_EVENT_FEE: "ADJUSTMENT",
    pb.FUTURES_EVENT_INSURANCE_CLEAR: "INSURANCE_CLEAR",
    pb.FUTURES_EVENT_MARGIN_MOVED: "MARGIN_TRANSFER",
    pb.FUTURES_EVENT_MARGIN_TYPE: "MARGIN_TYPE_CHANGE",
}
#: The fields of a fill's ``ORDER_TRADE_UPDATE`` that its ``TRADE_LITE`` has too.
_LITE_FIELDS: Final = ("s", "q", "p", "m", "c", "S", "L", "l", "t", "i")
#: The events whose amount has changed the wallet.
_PAYMENTS: Final = (
    pb.FUTURES_EVENT_TRANSFER,
    pb.FUTURES_EVENT_FUNDING,
    pb.FUTURES_EVENT_FEE,
    pb.FUTURES_EVENT_INSURANCE_CLEAR,
)


def finished_conditional_id(report: ReportRow) -> int:
    """The id of the conditional order whose actual order ends with this report, or 0."""
    if answers.is_conditional(report) or is_open(report):
        return 0
    return terms_of(report).linked_order_id


def events_of(reports: Sequence[ReportRow], conditionals: Mapping[int, ReportRow]) -> Iterator[dict[str, Any]]:
    """The events of some reports.  ``conditionals`` has the last report of each conditional order that they finish."""
    unrecorded = {report.order_id for report in reports if not answers.is_recorded(report)}
    for report in reports:
        if report.exec_type == ReportType.MOVEMENT:
            yield from _of_movement(report)
        elif answers.is_conditional(report):
            yield from _of_conditional(report)
        elif report.order_id not in unrecorded:
            update = answers.order_update(report)
            if report.trade_id:
                yield _trade_lite(update)
                yield _account_update(report, "ORDER")
            yield update
            if finished := conditionals.get(finished_conditional_id(report)):
                yield answers.conditional_update(finished, report)


def _trade_lite(update: Mapping[str, Any]) -> dict[str, Any]:
    fields = {letter: update["o"][letter] for letter in _LITE_FIELDS}
    return {"e": "TRADE_LITE", "E": update["E"], "T": update["T"], **fields}


def _of_conditional(report: ReportRow) -> Iterator[dict[str, Any]]:
    has_entered = report.exec_type == ReportType.TRIGGERED
    if has_entered or is_rejected(report):
        yield answers.conditional_update(report, status="TRIGGERING")
    yield answers.conditional_update(report, status="TRIGGERED" if has_entered else "")


def _of_movement(report: ReportRow) -> Iterator[dict[str, Any]]:
    terms = terms_of(report)
    time_ms = milliseconds(report.exchange_time)
    if terms.event == pb.FUTURES_EVENT_TRANSFER:
        yield _account_update(report, "DEPOSIT" if Decimal(terms.amount) > 0 else "WITHDRAW")
    elif terms.event in _REASONS:
        yield _account_update(report, _REASONS[terms.event])
    elif terms.event == pb.FUTURES_EVENT_LEVERAGE:
        setting = {"s": futures_name(report.symbol), "l": terms.leverage}
        yield {"e": "ACCOUNT_CONFIG_UPDATE", "T": time_ms, "E": time_ms, "ac": setting}
    elif terms.event == pb.FUTURES_EVENT_MARGIN_CALL:
        yield _margin_call(report)


def _account_update(report: ReportRow, reason: str) -> dict[str, Any]:
    terms = terms_of(report)
    time_ms = milliseconds(report.exchange_time)
    change = terms.amount if terms.event in _PAYMENTS else "0"
    balance = {"a": terms.asset, "wb": terms.wallet, "cw": terms.cross_wallet, "bc": change}
    is_funding = terms.event == pb.FUTURES_EVENT_FUNDING
    # Binance leaves out a position that an event has not changed.
    is_only_of_wallet = terms.event == pb.FUTURES_EVENT_FEE or (is_funding and not terms.isolated)
    positions = [_position(report)] if report.symbol and not is_only_of_wallet else []
    content = {"m": reason, "B": [balance], "P": positions}
    if is_funding:
        content["S"] = futures_name(report.symbol)
    return {"e": "ACCOUNT_UPDATE", "T": time_ms, "E": time_ms, "a": content}


def _position(report: ReportRow) -> dict[str, str]:
    terms = terms_of(report)
    return {
        "s": futures_name(report.symbol),
        "pa": terms.position,
        "ep": terms.entry_price,
        "bep": terms.break_even_price,
        "cr": terms.realized_profit,
        "up": terms.unrealized_profit,
        "mt": "isolated" if terms.isolated else "cross",
        "iw": terms.isolated_wallet,
        "ps": POSITION_SIDE_NAMES[terms.position_side],
        "ma": terms.asset,
    }


def _margin_call(report: ReportRow) -> dict[str, Any]:
    terms = terms_of(report)
    position = {
        "s": futures_name(report.symbol),
        "ps": POSITION_SIDE_NAMES[terms.position_side],
        "pa": terms.position,
        "mt": "ISOLATED" if terms.isolated else "CROSSED",
        "iw": terms.isolated_wallet,
        "mp": terms.mark_price,
        "up": terms.unrealized_profit,
        "mm": terms.amount,
    }
    return {"e": "MARGIN_CALL", "E": milliseconds(report.exchange_time), "cw": terms.cross_wallet, "p": [position]}
