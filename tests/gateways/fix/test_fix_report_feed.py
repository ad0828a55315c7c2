"""What a client is told when reports are lost, or come again."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from matchengine.gateways.fix.codec import BEGIN, Decoder, Message
from matchengine.gateways.fix.fix_session import FixSession
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.pending_requests import FixRequest
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.v1 import exchange_pb2 as pb

ORDER = {"order_id": 1, "symbol": "ACME", "side": 1, "ord_status": "0", "leaves_qty": "1", "cum_qty": "0"}


def feed_with_open_order(name):
    async def open_orders():
        return [pb.OrderResponse(text_id=name, **ORDER)]

    async def last_report():
        return 9

    async def executions(**_):
        return pb.ExecutionsResponse()

    session = FixSession("X", "ALICE", DICTIONARY)
    session.is_connected = True
    reader = SimpleNamespace(open_orders=open_orders, last_report=last_report, executions=executions)
    return ReportFeed(session, reader, None, "1", 0, 0, lambda: None), session


def test_an_order_whose_reports_are_lost_is_not_called_dead_by_an_earlier_name():
    feed, session = feed_with_open_order("c")
    for kind, values in (("D", {11: "a"}), ("D", {11: "x"}), ("G", {11: "b", 41: "a"}), ("G", {11: "c", 41: "b"})):
        feed.pending.add(FixRequest(Message(BEGIN, kind, {34: "2", **values}), is_held=False))
    asyncio.run(feed._skip_to(9))
    feed._restate(feed._gap[1])
    told = [(each.type, each.get(11) or each.get(379)) for each in Decoder().feed(bytes(session.output))]
    assert told == [("8", "c"), ("j", "x")]


def test_reports_that_came_again_are_forgotten_when_the_client_has_read_them():
    feed, _ = feed_with_open_order("a")
    for name in "abc":
        read = feed.position
        for _ in range(2):
            asyncio.run(feed.go_back(read))
            asyncio.run(feed._publish([pb.Report(exec_type="0", text_id=name, exchange_time=1, **ORDER)]))
    assert feed.heard == {("0", "c")}
