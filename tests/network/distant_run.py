"""An exchange on distant hosts trades through bursts, a lost machine and a join: ``distant_run.py BACKEND DIRECTORY``.

It tells of its steps on standard error, and prints its findings as JSON.  It fails if a step does not end.
"""

import asyncio
import json
import sys
import time
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import grpc
from buyers import PRICE, SYMBOL, DirectBuyer, FixBuyer, WebBuyer, longest_gap_s
from distant_hosts import ADDRESSES, NEWCOMER, address_of, distant_hosts

from async_waiting import until
from matchengine.errors import MatchEngineError
from matchengine.gateways.web.server.keys import issue_key
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder
from matchengine.tools.chaos.gateway_clients import sender_comp_id
from matchengine.tools.chaos.gateway_commands import KEY_FILE, fix_command, web_command
from matchengine.tools.chaos.sandbox import run_inside
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from waiting import TIMEOUT_S

SELLER, FIX, WEB, DIRECT, BURSTS = range(1, 6)
#: About 2 MB in the log.
BURST_ORDERS = 40_000
#: So many orders of each steady buyer have to be acknowledged after each step.
STEADY_ORDERS = 10
FAILED_CALLS = (grpc.aio.AioRpcError, MatchEngineError)


class DistantRun:
    def __init__(self, hosts, stack):
        self._hosts = hosts
        self._stack = stack
        self._tls = hosts.certificates.operator
        self._channels = Channels(self._tls)
        stack.push_async_callback(self._channels.close)
        self._admin = Admin(self._channels)
        self._began_s = time.monotonic()
        self._steady = {}

    async def run(self):
        name_server = self._hosts.start_name_server()
        await self._open_exchange()
        self._bursts = DirectBuyer(await self._client(BURSTS, timeout_s=TIMEOUT_S))
        async with self._steady_load():
            await self._trades("the start")
            first_s = time.monotonic()
            for _ in range(2):
                await self._bursts.burst(BURST_ORDERS)
                await self._trades("a burst")

            leader = await self._leader()
            lost = next(node for node in self._hosts.node_hosts if address_of(node) == leader)
            name_server.freeze()
            self._hosts.power_off(lost)
            await self._trades(f"the loss of the leader {lost} and the name server")
            name_server.thaw()

            self._hosts.start_newcomer()
            await asyncio.gather(self._bursts.burst(BURST_ORDERS), self._until(self._has_joined, "the new node votes"))
            await self._trades("a join during a burst")
            last_s = time.monotonic()
        return await self._findings(first_s, last_s)

    async def _open_exchange(self):
        hosts = self._hosts
        certificates = hosts.certificates
        ip = hosts.gateway_host.ip
        hosts.start_founders()
        seller = await self._client(SELLER, timeout_s=TIMEOUT_S)
        await seller.add_instrument(SYMBOL, "1", "1")
        await seller.new_order(SYMBOL, pb.SIDE_SELL, "1000000", PRICE, cl_ord_id=1)

        self._steady["FIX"] = FixBuyer(FIX, ip, certificates.trader(sender_comp_id(FIX), [FIX]))
        self._steady["web"] = WebBuyer(issue_key(hosts.directory / KEY_FILE, WEB), ip)
        self._steady["direct"] = DirectBuyer(await self._client(DIRECT))
        fix = [*fix_command("fix", ip, certificates), f"--session={sender_comp_id(FIX)}={FIX}"]
        web = web_command("web", ip, certificates, [WEB], hosts.directory)
        await certificates.grant_all(ADDRESSES, TIMEOUT_S)
        hosts.start_gateway(fix)
        hosts.start_gateway(web)

    async def _client(self, account, **settings):
        client = ExchangeClient(ADDRESSES, account=account, tls=self._tls, **settings)
        return await self._stack.enter_async_context(client)

    @asynccontextmanager
    async def _steady_load(self):
        async with asyncio.TaskGroup() as group:
            buying = [group.create_task(buyer.run()) for buyer in self._steady.values()]
            yield
            for task in buying:
                task.cancel()

    async def _trades(self, step):
        """Wait until orders are acknowledged on every route."""
        goals = {buyer: len(buyer.acknowledged) + STEADY_ORDERS for buyer in self._steady.values()}
        for route, buyer in self._steady.items():
            await self._until(lambda each=buyer: len(each.acknowledged) >= goals[each], f"{route} trades after {step}")

    async def _leader(self):
        return await LeaderFinder([*ADDRESSES, address_of(NEWCOMER)], self._channels).find(TIMEOUT_S)

    async def _has_joined(self):
        members = (await self._admin.configuration(await self._leader())).servers
        return any(each.address == address_of(NEWCOMER) and each.suffrage == each.VOTER for each in members)

    async def _until(self, check, what):
        def check_while_all_run():
            for process in self._hosts.processes.values():
                assert process.running, f"{process.id} has ended"
            return check()

        await until(check_while_all_run, what, pause_s=0.1, despite=FAILED_CALLS)
        print(f"{time.monotonic() - self._began_s:6.1f} s  {what}", file=sys.stderr, flush=True)

    async def _findings(self, first_s, last_s):
        self._hosts.set_distance(None)
        buyers = {**self._steady, "bursts": self._bursts}
        times_s = {}
        found = {"lost": {}, "doubled": {}}
        for route, buyer in buyers.items():
            fills = await self._fills(buyer.account)
            found["lost"][route] = len(buyer.acknowledged.keys() - fills.keys())
            found["doubled"][route] = fills.total() - len(fills)
            times_s[route] = {first_s, last_s, *(each for each in buyer.acknowledged.values() if each > first_s)}
        return found | {
            "acknowledged": {route: len(buyer.acknowledged) for route, buyer in buyers.items()},
            "errors": {route: Counter(buyer.errors) for route, buyer in buyers.items()},
            "longest_gap_s": longest_gap_s(set().union(*times_s.values())),
            "longest_gaps_s": {route: longest_gap_s(times_s[route]) for route in self._steady},
        }

    async def _fills(self, account):
        """How often the journal has each client id."""
        fills = Counter()
        addresses = [await self._leader()]
        async with ExchangeReader(addresses, account=account, tls=self._tls, timeout_s=TIMEOUT_S) as reader:
            async for page in reader.pages(reader.past_reports, executions=True):
                fills.update(report.text_id for report in page.reports)
        return fills


async def main(backend, directory):
    async with distant_hosts(backend, directory) as hosts, AsyncExitStack() as stack:
        print(json.dumps(await DistantRun(hosts, stack).run()))


if __name__ == "__main__":
    if sys.argv[1] != "--inside":
        sys.exit(run_inside([sys.executable, __file__, "--inside", *sys.argv[1:]]))
    asyncio.run(main(sys.argv[2], Path(sys.argv[3])))
