"""The answers to a recording of flash1-dev's benchmark, as that benchmark's report lines and their hash."""

import hashlib
from collections.abc import Iterable, Iterator
from itertools import batched
from typing import Final

import msgspec

from matchengine.errors import InputError
from matchengine.exchange.types import ExecType, Reason
from matchengine.readers.recordings.flash import CANCEL, FlashRecording
from matchengine.readers.recordings.workload import MAX_UINT64
from matchengine.tools.replay.files import ReportsFile
from matchengine.tools.replay.recorded_answers import RecordedAnswer, reports_of

_LINES_PER_WRITE: Final = 4096


class FlashOutcome(msgspec.Struct, frozen=True):
    """Number of trades, and the SHA-256 of the report stream."""

    trades: int
    sha256: str


def report_lines(recording: FlashRecording, answers: Iterable[RecordedAnswer]) -> Iterator[str]:
    """The report stream in its canonical order: by seq, then by line type, then in order of execution.

    Reports arrive in this order, except that the line of a modify has to follow its trades.
    """
    held: list[str] = []
    held_command = -1
    taker = 0
    sequences, types = recording.sequences, recording.types
    for command, report in reports_of(answers):
        if held and command != held_command:
            yield held.pop()
        seq, exec_type = sequences[command], report.exec_type
        if exec_type == ExecType.TRADE:
            if taker:
                yield f"1,{seq},{report.last_px},{report.last_qty},{report.cl_ord_id - 1},{taker - 1}"
                taker = 0
            else:
                taker = report.cl_ord_id
        elif exec_type == ExecType.NEW:
            yield f"0,{seq},{report.side - 1},{report.cl_ord_id - 1},{report.price},{report.leaves_qty}"
        elif exec_type == ExecType.CANCELED:
            yield f"2,{seq},{report.side - 1},{report.cl_ord_id - 1},{report.price}"
        elif exec_type == ExecType.REPLACED:
            held.append(f"3,{seq},{report.side - 1},{report.cl_ord_id - 1},{report.price},{report.leaves_qty}")
            held_command = command
        elif exec_type == ExecType.CANCEL_REJECTED:
            yield f"{4 if types[command] == CANCEL else 5},{seq},{report.orig_cl_ord_id - 1 & MAX_UINT64}"
        else:
            raise InputError(f"seq {seq}: rejected ({Reason(report.reason).name}); the format has no line for this")
    yield from held


def judge_flash(
    recording: FlashRecording, answers: Iterable[RecordedAnswer], reports: ReportsFile | None
) -> FlashOutcome:
    """Count the trades, hash the report stream, and write it to ``reports`` if given."""
    digest, trades, first = hashlib.sha256(), 0, True
    for lines in batched(report_lines(recording, answers), _LINES_PER_WRITE, strict=False):
        trades += sum(line.startswith("1,") for line in lines)
        text = ("" if first else "\n") + "\n".join(lines)
        first = False
        digest.update(text.encode())
        if reports is not None:
            reports.write(text)
    return FlashOutcome(trades, digest.hexdigest())
