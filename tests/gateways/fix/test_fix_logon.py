"""A Logon at the turn of a period, from a client whose clock differs."""

from datetime import time

import pytest

from fix_client import LOGON, encode
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.logon import LogonRefusedError, check_logon
from matchengine.gateways.fix.settings import SessionSchedule, SessionSettings
from matchengine.gateways.fix.times import parse_time

BEFORE, AFTER = "20270105-16:59:59", "20270105-17:00:00"


@pytest.mark.parametrize(("there", "here"), [(BEFORE, AFTER), (AFTER, BEFORE)])
def test_both_sides_have_to_be_in_the_same_period(there, here):
    settings = SessionSettings(1, schedule=SessionSchedule(time(17), time(17)))
    (logon,) = Decoder().feed(encode("A", 1, there, *LOGON))
    check_logon(logon, "X", settings, parse_time(there))
    with pytest.raises(LogonRefusedError, match="is not in the present period"):
        check_logon(logon, "X", settings, parse_time(here))
