"""What a subscriber knows of orders that end by time while it misses reports."""

import time

from matchengine.tools.chaos.call_history import Expiry, Record
from matchengine.tools.chaos.subscribers import _Reports
from matchengine.v1 import exchange_pb2 as pb

A_SECOND = 10**9


def test_the_reports_around_a_gap_tell_which_orders_have_ended_in_it():
    now = time.time_ns()
    before, within, after = (Record("A", 1, Expiry(now + seconds * A_SECOND)) for seconds in (-5, -3, 5))
    reports = _Reports()
    reports.add(pb.Report(exec_type="0", ord_status="0", exchange_time=now - 4 * A_SECOND))
    assert reports.are_complete([before, within, after])
    reports.miss()
    assert reports.are_complete([before])
    assert not reports.are_complete([within]) and not reports.are_complete([after])
    reports.add(pb.Report(exec_type="0", ord_status="0", exchange_time=now))
    assert reports.are_complete([before, after]) and not reports.are_complete([within])
