"""Packed answers.  They are decoded after the replay, so that decoding does not count in the measured time."""

from collections import Counter
from collections.abc import Iterable, Iterator

import msgspec

from matchengine.errors import MatchEngineError
from matchengine.exchange.codec import ReportRecord, unpack_answer
from matchengine.exchange.types import ExecType, Reason


class AnswerError(MatchEngineError):
    """An answer of the exchange does not have the documented layout."""


class RecordedAnswer(msgspec.Struct, frozen=True, gc=False):
    """The answer to one batch; ``start`` is the position of the batch's first message."""

    start: int
    packed: bytes


def reports_of(answers: Iterable[RecordedAnswer]) -> Iterator[tuple[int, ReportRecord]]:
    """All reports in execution order, each with the position of its message."""
    for answer in answers:
        try:
            reports = unpack_answer(answer.packed)
        except ValueError as error:
            raise AnswerError(str(error)) from error
        for report in reports:
            yield answer.start + report.command, report


def rejections_of(answers: Iterable[RecordedAnswer]) -> dict[str, int]:
    """How many commands were rejected, by reason."""
    kinds = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
    return dict(Counter(Reason(report.reason).name for _, report in reports_of(answers) if report.exec_type in kinds))


class RecordedTrade(msgspec.Struct, frozen=True, gc=False):
    """One fill: the position of the message that caused it, and the client order ids of both sides."""

    command: int
    taker: int
    maker: int
    price: int
    quantity: int


def trades_of(answers: Iterable[RecordedAnswer]) -> Iterator[RecordedTrade]:
    """All fills, from pairs of reports with the same trade id: the taker's, then the maker's."""
    taker: ReportRecord | None = None
    for command, report in reports_of(answers):
        if report.exec_type != ExecType.TRADE:
            continue
        if taker is None:
            taker = report
        elif taker.trade_id != report.trade_id:
            raise AnswerError(f"answer: trade {taker.trade_id} has no maker's report")
        else:
            yield RecordedTrade(command, taker.cl_ord_id, report.cl_ord_id, report.last_px, report.last_qty)
            taker = None
