"""The exchange's part in batching: how many commands fit into a batch, and which reports belong to which caller.

Rules of this file.  The commands of one call stay together, so no others are executed between them.  Reports come in
the order of commands: the first report of a later caller completes all earlier ones.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from matchengine.exchange.client_ids import MAX_TEXT_ID, pack_text
from matchengine.exchange.codec import COMMAND_BYTES
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.replication.client.batching import Call
from matchengine.replication.client.pace import TooLateError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.windows import Window
from matchengine.venue.typed_records import ReportRow

#: Some commands take two records and a text.  The numbers of a gateway's session take less, and so do a trader and
#: conditions.
_MAX_COMMAND_BYTES: Final = 2 * COMMAND_BYTES + len(pack_text(0, MAX_TEXT_ID * "x"))
#: Commands of one batch, together with one session.
MAX_BATCHED: Final = MAX_BATCH_BYTES // _MAX_COMMAND_BYTES - 1


class Caller[R: (pb.Report, ReportRow)](Call[list[R]]):
    """A caller that waits for the reports of its ``commands``, which it numbers from ``first``.

    They must be executed within the ``window``.  Its ``future`` gets TimeoutError when no report has come for
    ``timeout_s``.
    """

    __slots__ = ("commands", "first", "reports", "window")

    def __init__(self, commands: Sequence[pb.Command], window: Window | None, timeout_s: float, first: int = 0) -> None:
        super().__init__(timeout_s, room=len(commands))
        self.commands = commands
        self.first = first
        self.window = window
        self.reports: list[R] = []
        for command in commands:
            self.room += command.HasField("session") + command.HasField("conditions") + bool(command.trader)
            self.room += command.HasField("futures")

    def is_late(self) -> bool:
        """Whether its window has ended."""
        return self.window is not None and self.window.has_ended()

    def go_on(self, now_s: float) -> None:
        """Start the time limit again, because more reports are on their way."""
        self.deadline_s = now_s + self.timeout_s
        if self.future.done():
            self.reports.clear()

    def note_overload(self) -> None:
        """Tell the caller that the leader was too busy for its commands, which have no effect."""
        self.is_sent = False
        self.fail(TooLateError())

    def complete(self) -> None:
        """Pass the reports on, unless the caller has given up."""
        self.succeed(self.reports)


class UntimedCaller(Caller[pb.Report]):
    """A caller that shares no batch with orders, because it must neither be late nor be overtaken."""

    __slots__ = ()


class Recipients[R: (pb.Report, ReportRow)]:
    """The callers whose commands were executed in one batch; those that have their reports are removed."""

    def __init__(self, callers: Iterable[Caller[R]]) -> None:
        self.callers: deque[Caller[R]] = deque(callers)
        #: The position of the first caller's first command.
        self._start = 0

    def are_for_one(self, reports: Sequence[R]) -> bool:
        """Whether the next reports all go to the same caller."""
        return not reports or reports[-1].command < self._start + len(self.callers[0].commands)

    def deliver(self, reports: Sequence[R], *, has_more: bool) -> None:
        """Pass the next reports on, and complete every caller that has all of its own."""
        callers = self.callers
        start = self._start
        for report in reports:
            position = report.command
            while position >= start + len(callers[0].commands) and len(callers) > 1:
                start += len(callers[0].commands)
                callers.popleft().complete()
            report.command = callers[0].first + position - start
            callers[0].reports.append(report)
        self._start = start
        if has_more:
            callers[0].go_on(asyncio.get_running_loop().time())
            return
        while callers:
            callers.popleft().complete()


def copies(reports: Sequence[pb.Report]) -> list[pb.Report]:
    """A report keeps its whole response in memory, so a caller that keeps one would keep the reports of others."""
    copied = [pb.Report() for _ in reports]
    for copy, report in zip(copied, reports, strict=True):
        copy.CopyFrom(report)
    return copied
