"""A subscriber notices a position that does not follow from the trades."""

from matchengine.tools.chaos.subscribers import _Reports
from matchengine.v1 import exchange_pb2 as pb


def fill(side, quantity, position):
    same = {"exec_type": "F", "ord_status": "1", "symbol": "I1", "last_px": "1.00"}
    return pb.Report(**same, side=side, last_qty=quantity, position=position)


def test_positions_follow_from_the_trades():
    reports = _Reports()
    for report in (fill(pb.SIDE_BUY, "5", "7"), fill(pb.SIDE_SELL, "9", "-2"), fill(pb.SIDE_BUY, "1", "")):
        reports.add(report)
    assert reports.problems == []
    reports.add(fill(pb.SIDE_SELL, "1", "-2"))
    assert reports.problems == ["account 0 has -2 of I1 after it had -2 and traded -1"]
