"""A user's program that runs with 0.4.0 and with today's library: nodes of a machine and of the store, and a client.

As a process, it works until its standard input ends.
"""

import asyncio
import enum
import json
import sys
from contextlib import aclosing, asynccontextmanager

import msgspec

from matchengine import Machine, MachineClient, Node, NodeConfig, Timing, query
from matchengine.store import Store, StoreClient

TIMEOUT_S = 120
PATIENT = Timing("patient", 10, 100, 1500, 1500, 1500, 10)


class Status(enum.Enum):
    PAID = enum.auto()
    CANCELLED = enum.auto()


class Bill(msgspec.Struct):
    customer: str
    status: Status
    amount: float


class Account(msgspec.Struct):
    statuses: list[Status] = []
    paid: float = 0.0


class Bills(Machine[Bill, dict[str, float]]):
    accounts: dict[str, Account] = {}

    def execute(self, bill):
        account = self.accounts.setdefault(bill.customer, Account())
        account.statuses.append(bill.status)
        if bill.status is Status.PAID:
            account.paid += bill.amount
        return {"paid": account.paid, "bills": float(len(account.statuses))}

    @query
    def count(self, customer: str) -> int:
        return len(self.accounts.get(customer, Account()).statuses)


MACHINES = {"bills": Bills, "store": Store}


@asynccontextmanager
async def customer(name, clusters, tls):
    """Yields ``write(number)``, which writes to both clusters under one lock, and waits until its watches show that."""
    bills = MachineClient(Bills, list(clusters["bills"].values()), timeout_s=TIMEOUT_S, tls=tls)
    store = StoreClient(list(clusters["store"].values()), timeout_s=TIMEOUT_S, tls=tls)
    async with (
        bills,
        store,
        store.lock(name, ttl_s=3600) as held,
        aclosing(bills.watch(Bills.count, name)) as counts,
        aclosing(store.watch_prefix(f"{name}/")) as listings,
    ):

        async def write(number):
            """Every second bill is paid."""
            result = await bills.apply(Bill(name, Status.PAID if number % 2 else Status.CANCELLED, 0.5))
            revision = await store.put(f"{name}/last", str(number), fence=held.token)
            while await anext(counts) != number:
                pass
            while [(found.value, found.revision) for found in await anext(listings)] != [(str(number), revision)]:
                pass
            assert (await store.holder(name)).token == held.token
            assert not held.is_lost
            return result

        yield write


async def run_client(name, clusters, tls):
    async with customer(name, clusters, tls) as write:
        while line := await asyncio.to_thread(sys.stdin.readline):
            print(json.dumps(await write(int(line))), flush=True)


async def run_nodes(name, clusters, engine, tls):
    """One process has a node of each cluster, which halves the number of starts."""

    def node(kind):
        members = clusters[kind]
        config = NodeConfig(
            name, members[name], f"{kind}-{name}", members=members, engine=engine, timing=PATIENT, tls=tls
        )
        return Node(config, MACHINES[kind]())

    async with node("bills"), node("store"):
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    program = {"client": run_client, "nodes": run_nodes}[sys.argv[1]]
    asyncio.run(program(*json.loads(sys.argv[2])))
