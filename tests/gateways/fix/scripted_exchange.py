"""An exchange in memory for one FIX session, which counts round trips.  Nothing trades there."""

import asyncio
import time
from types import SimpleNamespace

from matchengine.errors import DeadlineError
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.full_reports import ReportType
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.execution import MessageExecutor
from matchengine.gateways.fix.first_reports import FirstReports
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import journal_pb2
from matchengine.venue.typed_records import ReportRow, row_of

WINDOW_S = 1_000
LATE_S = 2_000
POSS_RESEND = {97: "Y"}


def request(kind, name, fields=None, *, age_s=0, is_known=False):
    """A message about buying 10 XYZ at 50, unless ``fields`` differ."""
    age_ns = round(age_s * SECOND)
    sent = time.time_ns() - age_ns
    values = {34: "1", 52: format_time(time.time_ns()), 60: format_time(sent), 11: name, 55: "XYZ", 54: "1"}
    values |= {38: "10", 40: "2", 44: "50"} if kind in "DG" else {}
    times = {"first_sent": sent, "first_sent_monotonic": time.monotonic_ns() - age_ns}
    return Message("FIX.4.4", kind, values | (fields or {}), is_known=is_known, **times)


def cancel(name, fields=None, **options):
    return request("F", f"cancel-{name}", {41: name} | (fields or {}), **options)


class ScriptedExchange:
    """Also the reader of account 1.  ``trips`` lists commits, and reads that have begun together."""

    account = 1

    def __init__(self):
        self.reports = []
        self.trips = []
        self.windows = []
        self.order_reads = 0
        self.known_since = 1
        self.skew_ns = 0
        self._is_reading = False

    def record(self, name, exec_type="0", **fields):
        sequence = len(self.reports) + 1
        usual = {"account": 1, "sequence": sequence, "order_id": sequence, "exchange_time": time.time_ns()}
        usual |= {"symbol": "XYZ", "side": 1, "ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_DAY}
        usual |= {"order_qty": "10", "leaves_qty": "10", "cum_qty": "0", "price": "50", "ord_status": "0"}
        self.reports.append(pb.Report(exec_type=exec_type, text_id=name, cl_ord_id=number_of(name), **usual | fields))

    def record_cancel(self, name):
        order_id = self._newest(name).order_id
        self.record(name, "4", order_id=order_id, ord_status="4", leaves_qty="0", orig_cl_ord_id=number_of(name))

    def _newest(self, key):
        return next((each for each in reversed(self.reports) if key in (each.text_id, each.order_id)), None)

    async def submit(self, commands, window):
        if window is not None and window.has_ended():
            raise DeadlineError
        self.trips.append("commit")
        self.windows.append(window)
        for command in commands:
            if command.HasField("new_order"):
                self.record(command.new_order.text_id)
            elif command.HasField("cancel_all"):
                return [ReportRow(exec_type=ReportType.ALL_CANCELED)]
            else:
                self.record_cancel(command.cancel.orig_text_id)
        return [ReportRow(account=1, sequence=len(self.reports))]

    async def pass_over(self):
        self.trips.append("numbers")

    async def _read(self):
        if not self._is_reading:
            self.trips.append("read")
        self._is_reading = True
        await asyncio.sleep(0)
        asyncio.get_running_loop().call_soon(setattr, self, "_is_reading", False)
        await asyncio.sleep(0)

    async def last_report(self):
        await self._read()
        return len(self.reports)

    async def order(self, *, order_id, cl_ord_id, symbol):
        await self._read()
        self.order_reads += 1
        last = self._newest(order_id or cl_ord_id)
        if last is None or symbol not in ("", last.symbol):
            return pb.OrderResponse(known_since=self.known_since)
        state = {name: getattr(last, name) for name in ("order_id", "account", "symbol", "cl_ord_id", "ord_status")}
        return pb.OrderResponse(found=last.leaves_qty != "0", last_report=last, **state)

    async def executions(self, *, first, all_reports):
        await self._read()
        page = self.reports[first - 1 : first + 99] if all_reports else []
        return pb.ExecutionsResponse(
            known_from=int(self.known_since > 1), reports=page, next=first + 100, more=first + 100 <= len(self.reports)
        )

    async def past_reports(self, *, order_id):
        await self._read()
        return journal_pb2.ReportPage(reports=[each for each in self.reports if each.order_id == order_id])

    async def pages(self, read, **query):
        yield await read(**query)

    async def instrument_status(self, _symbol):
        await self._read()
        return pb.InstrumentStatusResponse(exchange_time=time.time_ns() + self.skew_ns)


async def answers_to(exchange, *arrivals, reported=None, window_s=WINDOW_S, is_connected=True):
    """What a new session sends for lists of messages; a function among them is called in its turn.

    Each answer has its ExecType or else its type, ClOrdID, OrdStatus, and the beginning of its text.
    """
    answers = []

    def send(kind, fields, *_, **__):
        values = {int(tag): str(value) for tag, value in fields}
        shown = [values.get(150, kind), values.get(11), values.get(39), values.get(58, "").partition(":")[0]]
        answers.append(" ".join(filter(None, shown)))

    def send_packed(kind, bodies, *_, **__):
        for body in bodies:
            send(kind, (field.split("=") for field in body.split("\x01")[:-1]))

    async def follow():
        while is_connected:
            await feed._publish([*map(row_of, exchange.reports[feed.position :])])
            await asyncio.sleep(0)

    session = SimpleNamespace(is_connected=is_connected, send=send, send_packed=send_packed)
    known = len(exchange.reports)
    reported = known if reported is None else reported
    feed = ReportFeed(session, exchange, None, "1", reported, known, lambda: None, time.time_ns)
    for report in exchange.reports:
        feed.orders.update(row_of(report))
    settings = SessionSettings(1, recv_window_s=window_s)
    first_reports = FirstReports(exchange, reported, known)
    executor = MessageExecutor(exchange.submit, exchange.pass_over, exchange, feed, first_reports, settings)
    async with asyncio.TaskGroup() as tasks:
        following = tasks.create_task(follow())
        for arrival in arrivals:
            if callable(arrival):
                arrival()
                continue
            waiting = arrival
            while waiting:
                size, run = await executor.next_round(waiting)
                await run()
                waiting = waiting[size:]
            await feed.reach(len(exchange.reports))
        following.cancel()
    return answers
