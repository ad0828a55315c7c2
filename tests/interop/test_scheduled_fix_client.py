"""QuickFIX/J with a daily schedule trades across its reset, a killed leader and a killed gateway."""

import asyncio
from asyncio.subprocess import PIPE
from collections import Counter
from datetime import datetime, timedelta
from decimal import Decimal
from zoneinfo import ZoneInfo

import pytest
from fix_gateway import FixGateway, fix_venue, history_of

from matchengine.gateways.fix.codec import Decoder
from matchengine.venue.client.exchange import SELL, ExchangeClient, ExchangeReader
from quickfixj import java_command

pytestmark = pytest.mark.ci

ZONE = "Asia/Kolkata"
#: Both sides read the real clock.  Within this time they have to start, and to exchange the first orders.
FIRST_PERIOD = timedelta(seconds=12)
#: What QuickFIX/J requires, the schedule, and a shorter pause between connections than its 30 s.
CLIENT = """
[DEFAULT]
FileLogPath={directory}/log
ReconnectInterval=1
[SESSION]
ConnectionType=initiator
BeginString=FIX.4.4
SenderCompID=CAROL
TargetCompID=MATCHENGINE
SocketConnectHost={host}
SocketConnectPort={port}
HeartBtInt=30
FileStorePath={directory}/store
StartTime={reset}
EndTime={reset}
TimeZone={zone}
"""
GATEWAY = """
[sessions.CAROL]
account = 3
recv_window = 600
start_time = {reset}
end_time = {reset}
time_zone = '{zone}'
"""


class Blotter:
    """The application of the client: it keeps the last report of each order, and counts each ExecID once."""

    def __init__(self, process):
        self._process = process
        self._seen = set()
        self.events = Counter()
        self.sent = []
        self.orders = {}
        self.bought = Counter()

    def say(self, line):
        self._process.stdin.write(f"{line}\n".encode())

    def buy(self, name, price):
        self.sent.append(name)
        self.say(f"D 11={name} 55=ACME 54=1 38=2 40=2 44={price} 59=1")

    def status(self, name):
        return name in self.orders and self.orders[name].get(39)

    async def until(self, is_done):
        while not is_done():
            line = await self._process.stdout.readline()
            assert line, "the client has ended"
            assert not line.startswith(b"REJECTS"), line
            if line.startswith(b"8="):
                self._take(*Decoder().feed(line.strip()))
            else:
                self.events[line.decode().strip()] += 1

    def _take(self, report):
        assert report.type == "8", report.fields
        if report.get(150) != "I" and report.get(17) in self._seen:
            assert report.get(97) == "Y", "a report that comes again says so"
            return
        self._seen.add(report.get(17))
        name = report.get(41) or report.get(11)
        self.orders[name] = report
        self.bought[name] += Decimal(report.get(32) or 0)


@pytest.mark.nightly
async def test_its_view_of_every_order_is_that_of_the_exchange(tmp_path):
    command = java_command("Blotter.java")

    async with fix_venue(tmp_path, 3, gateways=0) as (cluster,):
        process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
        gateway = FixGateway(cluster, tmp_path)
        carol = Blotter(process)
        try:
            async with asyncio.timeout(180), ExchangeClient(cluster.addresses, account=2, timeout_s=60) as seller:
                await carol.until(lambda: carol.events["ready"])
                start(carol, gateway, tmp_path)
                await trade(carol, seller, cluster, gateway)
                await compare(carol, cluster)
        finally:
            gateway.kill()
            process.kill()
            await process.wait()
    (log,) = (tmp_path / "log").glob("*CAROL*.messages.log")
    logons = [each for each in Decoder().feed(log.read_bytes().replace(b"\n", b"")) if each.type == "A"]
    assert [each.get(34) for each in logons if each.get(49) == "MATCHENGINE"][:2] == ["1", "1"]
    assert not any(each.get(141) == "Y" for each in logons)


def start(carol, gateway, directory):
    host, _, port = gateway.address.rpartition(":")
    schedule = {"reset": f"{datetime.now(ZoneInfo(ZONE)) + FIRST_PERIOD:%H:%M:%S}", "zone": ZONE}
    gateway.settings.write_text(GATEWAY.format(**schedule))
    (directory / "client.cfg").write_text(CLIENT.format(directory=directory, host=host, port=port, **schedule))
    gateway.start()
    carol.say(directory / "client.cfg")


async def trade(carol, seller, cluster, gateway):
    await carol.until(lambda: carol.events["logon"])
    for name, price in (("overnight", 100), ("stays", 50), ("canceled", 51), ("bad", "0.001")):
        carol.buy(name, price)
    await seller.new_order("ACME", SELL, "1", "100", cl_ord_id="evening")
    await carol.until(lambda: carol.status("overnight") == "1" and carol.status("bad"))
    await carol.until(lambda: carol.events["logout"])
    await seller.new_order("ACME", SELL, "80", "100", cl_ord_id="night")
    await carol.until(lambda: carol.events["logon"] == 2 and carol.status("overnight") == "2")

    leader = await cluster.leader()
    for victim, first in ((leader, 0), (gateway, 20)):
        for number in range(first, first + 10):
            carol.buy(f"order-{number}", 100)
        await carol.until(lambda first=first: carol.status(f"order-{first}"))
        victim.kill()
        for number in range(first + 10, first + 20):
            carol.buy(f"order-{number}", 100)
    gateway.start()
    carol.say("F 11=cancel 41=canceled 55=ACME 54=1 38=2")
    await carol.until(lambda: carol.status("canceled") == "4")


async def compare(carol, cluster):
    async with ExchangeReader(cluster.addresses, account=3) as reader:
        last = {each.text_id: each for each in await history_of(reader, all_reports=True)}
    assert Counter(each.ord_status for each in last.values()) == {"2": 40, "1": 1, "0": 1, "4": 1}
    assert carol.status("bad") == "8"
    assert {*carol.sent} == {*carol.orders} == {*last, "bad"}
    for name, there in last.items():
        here = carol.orders[name]
        assert [here.get(tag) for tag in (39, 14, 151)] == [there.ord_status, there.cum_qty, there.leaves_qty], name
        assert carol.bought[name] == Decimal(there.cum_qty), name
