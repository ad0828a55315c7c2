"""Why a Logon is refused before it touches a session, and the Logout that says so.

Rules of this file.  No text repeats a password, or says whether it was the name or the password that was wrong.
"""

from hmac import compare_digest

from matchengine.errors import RefusedError
from matchengine.gateways.fix.codec import Fields, Message, frame, pack
from matchengine.gateways.fix.fix_session import LOGOUT, logon_fault
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time, parse_time


class LogonRefusedError(RefusedError):
    """The client gets the text in a Logout that has ``number``, and counts in no session; with 0 it gets nothing."""

    def __init__(self, text: str, number: int = 1) -> None:
        super().__init__(text)
        self.number = number


def check_logon(logon: Message, own_id: str, settings: SessionSettings, now: int) -> None:
    """Raise LogonRefusedError unless a known client may log on now with this message."""
    if logon.get(Tag.TargetCompID) != own_id:
        # FIX wants no answer to a message for another firm.
        raise LogonRefusedError(f"TargetCompID(56) {logon.get(Tag.TargetCompID)[:40]!r} is not {own_id}", 0)
    if fault := logon_fault(logon, DICTIONARY, now):
        raise LogonRefusedError(fault)
    # Both are compared, so that the time does not tell which one is wrong.
    if not _has(logon, 553, settings.username) & _has(logon, 554, settings.password):
        raise LogonRefusedError("Username(553) or Password(554) is missing or wrong")
    if settings.schedule is None:
        return
    period = settings.schedule.period_at(now)
    if period is None:
        raise LogonRefusedError(f"the session is closed; it is open {settings.schedule}")
    # By its own clock, the client has not begun its numbers again yet, or has done so already.
    if settings.schedule.period_at(parse_time(logon.get(Tag.SendingTime))) != period:
        raise LogonRefusedError(f"SendingTime(52) {logon.get(Tag.SendingTime)} is not in the present period; try again")


def _has(logon: Message, tag: int, wanted: str) -> bool:
    return not wanted or compare_digest(logon.get(tag).encode(), wanted.encode())


def logout_for(logon: Message, refusal: LogonRefusedError, now: int) -> bytes:
    """The answer to a refused Logon, in the client's version of FIX, because its library drops any other."""
    if not refusal.number:
        return b""
    # Before FIX 4.2, times have no milliseconds.
    sending_time = format_time(now).partition(".")[0]
    header: Fields = [(49, logon.get(56)), (56, logon.get(49)), (34, refusal.number), (52, sending_time)]
    return frame(LOGOUT, pack(header) + pack([(58, str(refusal))]), logon.begin)
