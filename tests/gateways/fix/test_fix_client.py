"""A client of the gateway with its connection, and the exchange as the gateway sees it."""

import asyncio
import time

from feed_stand_ins import report_batch
from fix_client import LOGON, encode
from matchengine.gateways.fix import client_connection
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.fix_client import FixClient
from matchengine.gateways.fix.link import FixLink
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.v1 import exchange_pb2 as pb

REPORT = {"exec_type": "0", "ord_status": "0", "text_id": "a", "leaves_qty": "1", "cum_qty": "0"}


class Exchange:
    """Has one session, and so many reports of account 1."""

    account = 1
    cluster = ClusterIdentity()

    def __init__(self, reports):
        self.reports = reports
        self.session = pb.GatewaySession(name="X/ALICE", epoch=1, next_in=1, next_out=1, answered=1)

    async def claim(self, _name):
        return self.session

    read = claim

    async def store(self, session):
        self.session = session
        return True

    async def last_report(self):
        return self.reports

    async def order_pages(self, **_):
        yield pb.OpenOrdersResponse()

    async def batches(self, _account, after, _trader, _old_until):
        """As fast as the gateway takes them."""
        while True:
            await asyncio.sleep(0)
            found = [pb.Report(sequence=each + 1, **REPORT) for each in range(after, min(after + 10, self.reports))]
            after += len(found)
            yield report_batch(found, after)


class SlowReader(asyncio.Transport):
    """A client's end of ``link``.  It reads 1,000 bytes in a turn of the event loop."""

    def __init__(self, link):
        super().__init__()
        self.link = link
        self.unread = bytearray()
        self.decoder = Decoder()
        self.read = []
        self.is_aborted = False

    def write(self, data):
        self.unread += data
        if len(self.unread) > 4_000:
            self.link.pause_writing()

    def get_write_buffer_size(self):
        return len(self.unread)

    def is_closing(self):
        return self.is_aborted

    def pause_reading(self):
        """The client says nothing anyway."""

    resume_reading = pause_reading

    def abort(self):
        self.is_aborted = True

    async def run(self, count):
        """Read until there are so many reports, or the connection has ended."""
        while len(self.read) < count and not self.is_aborted:
            await asyncio.sleep(0)
            found = self.decoder.feed(bytes(self.unread[:1_000]))
            self.read += [message.get(17) for message in found if message.type == "8"]
            del self.unread[:1_000]
            if len(self.unread) < 1_000:
                self.link.resume_writing()


class Gateway:
    """Has ALICE as its only client."""

    def __init__(self, exchange, tasks):
        self.client = FixClient(
            "X", "ALICE", SessionSettings(1), exchange, exchange, exchange, exchange, exchange, tasks, self.changed
        )
        self.clients = {"ALICE": self.client}
        self.links = set()

    def free_links(self):
        return 1

    def changed(self, client):
        asyncio.get_running_loop().call_soon(client.flush)

    def log_on(self, link, logon):
        async def run():
            link.begin(self.client, await self.client.prepare(logon, link))

        self.client.start(run())


async def test_a_client_that_reads_slowly_gets_all_reports_that_it_has_missed(monkeypatch):
    monkeypatch.setattr(client_connection, "_MAX_UNREAD", 20_000)
    others = asyncio.all_tasks()
    async with asyncio.TaskGroup() as tasks:
        link = FixLink(Gateway(Exchange(1_000), tasks))
        reader = SlowReader(link)
        link.connection_made(reader)
        link.data_received(encode("A", 1, format_time(time.time_ns()), *LOGON))
        await reader.run(1_000)
        for task in asyncio.all_tasks() - others:
            task.cancel()
    assert not reader.is_aborted
    assert reader.read == [f"0-{number}-0" for number in range(1, 1_001)]
