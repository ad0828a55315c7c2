"""A FIX client that keeps quoting at half of its gateway's capacity trades again after an outage.

It needs the machine to itself: a neighbour would lower the capacity after it has been measured.
"""

import asyncio
import time
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest
from fix_gateway import fix_venue

from fix_client import LOGON, FixClient

pytestmark = pytest.mark.nightly

OUTAGE_S = 20
#: A quote is cancelled so many quotes later, without a wait for its report.
RESTING = 100
#: The client has recovered when it waits for no more quotes than saturate the gateway.
IN_FLIGHT = 500
#: So many quotes measure the capacity, and so many have to pass after the recovery.
QUOTES = 10_000


class Quoter(FixClient):
    """Never blocks: as a FIX engine does, it queues its messages, reconnects, and resends what it is asked for."""

    def __init__(self, address):
        super().__init__(address, "ALICE")
        # With the checks, the client would be slower than the gateway.
        self._checker = SimpleNamespace(sent=lambda *_: None, check=lambda _: None)
        self.quoted = 0
        #: OrderIDs by the numbers of the quotes.
        self.accepted = {}
        self.rejected = set()
        self.last_accepted = 0

    async def stay_connected(self):
        while True:
            with suppress(ConnectionError):
                reader, writer = await asyncio.open_connection(*self.address.split(":"))
                with closing(writer):
                    await self._converse(reader, writer)
            self._socket = None
            await asyncio.sleep(0.2)

    async def _converse(self, reader, writer):
        # Each write makes asyncio add up the sizes of all that wait, so a turn's messages are written together.
        unsent = []

        def flush():
            writer.write(b"".join(unsent))
            unsent.clear()

        def sendall(data):
            if not unsent:
                asyncio.get_running_loop().call_soon(flush)
            unsent.append(data)

        self._socket = SimpleNamespace(sendall=sendall, recv=lambda _: b"")
        self._unread = bytearray()
        self._asked = 0
        self.send("A", *LOGON)
        while data := await reader.read(2**20):
            self._unread += data
            while message := self.next():
                self._note(message)

    def _note(self, message):
        if message.get(150) == "0":
            self.last_accepted = number = int(message.get(11))
            assert self.accepted.setdefault(number, message.get(37)) == message.get(37), "executed twice"
        elif message.type == "8" and message.get(39) == "8":
            self.rejected.add(int(message.get(11)))
        elif message.type == "5":
            assert "sends faster" not in message.get(58), "taken for a flood"

    async def quote(self, due, until):
        """Keep the number of quotes at ``due()``."""
        while not until():
            for _ in range(int(due()) - self.quoted):
                self.quoted += 1
                self.order(str(self.quoted), 1, 1, "1")
                if self.quoted > RESTING:
                    self.cancel(f"c{self.quoted}", str(self.quoted - RESTING), 1)
            await asyncio.sleep(0.01)

    async def capacity(self):
        """Quotes per second."""
        await self.quote(lambda: 1, until=lambda: self.accepted)
        began_s = time.monotonic()
        await self.quote(lambda: self.last_accepted + IN_FLIGHT, until=lambda: self.last_accepted >= QUOTES)
        return QUOTES / (time.monotonic() - began_s)


@pytest.mark.parametrize("victim", ["cluster", "gateway"])
async def test_a_quoter_recovers_without_slowing_down(tmp_path, victim):
    async with fix_venue(tmp_path, 1) as (cluster, gateway), asyncio.timeout(240), asyncio.TaskGroup() as tasks:
        gateway.kill()
        gateway.settings.write_text("[sessions.ALICE]\naccount = 1\n")
        gateway.start()
        (node,) = cluster.nodes
        fail, repair = (node.freeze, node.thaw) if victim == "cluster" else (gateway.kill, gateway.start)
        alice = Quoter(gateway.address)
        connection = tasks.create_task(alice.stay_connected())
        await alice.quote(lambda: 0, until=lambda: alice.next_in > 1)
        rate = await alice.capacity() / 2
        before = alice.quoted
        failed_s = time.monotonic()

        def due():
            return before + rate * (time.monotonic() - failed_s)

        fail()
        await alice.quote(due, until=lambda: time.monotonic() >= failed_s + OUTAGE_S)
        repair()
        await alice.quote(due, until=lambda: alice.last_accepted >= due() - IN_FLIGHT)
        print(f"{2 * rate:.0f} messages a second: no backlog after {time.monotonic() - failed_s - OUTAGE_S:.1f} s")
        recovered = alice.quoted
        await alice.quote(due, until=lambda: alice.last_accepted >= recovered + QUOTES)
        connection.cancel()
    assert max(alice.rejected) <= recovered
    assert sorted([*alice.accepted, *alice.rejected]) == [*range(1, alice.last_accepted + 1)]
