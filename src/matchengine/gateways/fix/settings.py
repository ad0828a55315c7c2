"""The settings of one client's FIX session, and its daily or weekly schedule by the clocks of a time zone."""

from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Final, NamedTuple

from matchengine.exchange.types import SelfTrade
from matchengine.gateways.fix.fix_session import SECOND

# --- schedule ------------------------------------------------------------------------------

DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")


class SessionSchedule(NamedTuple):
    """Periods from ``start_time`` up to the next ``end_time``; if both are equal, one begins when the other ends.

    A weekly schedule has ``days``: the positions in DAYS of those of the start and of the end.
    """

    start_time: time
    end_time: time
    time_zone: tzinfo = UTC
    days: tuple[int, int] | None = None

    def period_at(self, now: int) -> int | None:
        """The start of the period that has this time, both in nanoseconds since the epoch; None between periods."""
        start = datetime.fromtimestamp(now // SECOND, self.time_zone).date()
        step, length = timedelta(days=1), timedelta()
        if self.days is not None:
            start -= timedelta(days=(start.weekday() - self.days[0]) % 7)
            step, length = timedelta(days=7), timedelta(days=(self.days[1] - self.days[0]) % 7)
        if not length and self.end_time <= self.start_time:
            length = step
        while self._instant(start, self.start_time) > now:
            start -= step
        return self._instant(start, self.start_time) if now < self._instant(start + length, self.end_time) else None

    def _instant(self, day: date, clock: time) -> int:
        # On the days on which clocks are changed, a time can be read in two ways.  QuickFIX/J takes the later one, too.
        local = datetime.combine(day, clock, self.time_zone)
        return max(int(local.replace(fold=fold).timestamp()) for fold in (0, 1)) * SECOND

    def __str__(self) -> str:
        start, end = ("", "") if self.days is None else (f"{DAYS[day]} " for day in self.days)
        return f"from {start}{self.start_time} to {end}{self.end_time} {self.time_zone}"


# --- settings ------------------------------------------------------------------------------

MAX_ACCOUNT: Final = 2**32 - 1
DEFAULT_COMP_ID: Final = "MATCHENGINE"
DEFAULT_RECV_WINDOW_S: Final = 10


@dataclass(frozen=True)
class SessionSettings:
    """The session of a client that trades for ``account``."""

    account: int
    #: What the client has in Account (1) in the place of the number, or "".
    account_name: str = ""
    #: What a Logon must have in Username (553) and Password (554); "" accepts anything.
    username: str = ""
    password: str = field(default="", repr=False)
    #: Of all orders of the session, because FIX 4.4 has no field for it.
    self_trade: SelfTrade = SelfTrade.ALLOWED
    #: A drop copy: the client gets reports and may ask, but cannot send or change orders.
    is_read_only: bool = False
    #: The numbers begin again in each of its periods.  Without one, the session is always open.
    schedule: SessionSchedule | None = None
    #: An order, replacement or cancel is executed so soon after it was first sent, or never; 0 sets no limit.
    recv_window_s: float = DEFAULT_RECV_WINDOW_S
