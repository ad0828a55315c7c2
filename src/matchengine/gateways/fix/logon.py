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
    """The client gets the text in a Logout that has the MsgSeqNum ``number``, and counts in no session."""

    def __init__(self, text: str, number: int = 1) -> None:
        super().__init__(text)
        self.number = number


class LogonIgnoredError(RefusedError):
    """The connection ends without a Logout."""


def check_logon(logon: Message, own_id: str, settings: SessionSettings, now: int) -> None:
    """Raise LogonRefusedError or LogonIgnoredError unless a known client may log on now with this message."""
    if (target := logon.get(Tag.TargetCompID)) != own_id:
        # FIX wants no answer to a message for another firm.
        raise LogonIgnoredError(f"TargetCompID(56) {target[:40]!r} is not {own_id}")
    if fault := logon_fault(logon, DICTIONARY, now):
        raise LogonRefusedError(fault)
    # Both are compared, so that the time does not tell which one is wrong.
    has_username = _has(logon, Tag.Username, settings.username)
    has_password = _has(logon, Tag.Password, settings.password)
    if not (has_username and has_password):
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


def logout_for(logon: Message, refusal: RefusedError, now: int) -> bytes:
    """The answer to a refused Logon, in the client's version of FIX, because its library drops any other."""
    if isinstance(refusal, LogonIgnoredError):
        return b""
    number = refusal.number if isinstance(refusal, LogonRefusedError) else 1
    # Before FIX 4.2, times have no milliseconds.
    sending_time = format_time(now).partition(".")[0]
    fields: Fields = [
        (Tag.SenderCompID, logon.get(Tag.TargetCompID)),
        (Tag.TargetCompID, logon.get(Tag.SenderCompID)),
        (Tag.MsgSeqNum, number),
        (Tag.SendingTime, sending_time),
        (Tag.Text, str(refusal)),
    ]
    return frame(LOGOUT, pack(fields), logon.begin)
