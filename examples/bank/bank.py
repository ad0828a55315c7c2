"""A bank on three nodes, with a gRPC service of its own: python bank.py a"""

import asyncio
import os
import sys

import msgspec
from bank_pb2 import Balance
from bank_pb2_grpc import BankServicer

from matchengine import Machine, Node, NodeConfig, RejectedError, query

MEMBERS = {"a": "127.0.0.1:7001", "b": "127.0.0.1:7002", "c": "127.0.0.1:7003"}


class Booking(msgspec.Struct):
    account: str
    cents: int


class Ledger(Machine[Booking, int]):
    balances: dict[str, int] = {}

    def execute(self, booking: Booking) -> int:
        balance = self.balance(booking.account)
        if balance + booking.cents < 0:
            raise RejectedError(f"{booking.account} has only {balance} cents")
        self.balances[booking.account] = balance + booking.cents
        return self.balances[booking.account]

    @query
    def balance(self, account: str) -> int:
        return self.balances.get(account, 0)

    @query
    def total(self) -> int:
        return sum(self.balances.values())


class Bank(BankServicer):
    def __init__(self, node):
        self.node = node

    async def Deposit(self, request, context):
        booking = Booking(request.account, request.cents)
        return Balance(cents=await self.node.apply(booking, request_id=request.request_id, forward=True))

    async def Withdraw(self, request, context):
        booking = Booking(request.account, -request.cents)
        return Balance(cents=await self.node.apply(booking, request_id=request.request_id, forward=True))

    async def GetBalance(self, request, context):
        return Balance(cents=await self.node.query(Ledger.balance, request.account))

    async def WatchBalance(self, request, context):
        async for cents in self.node.watch(Ledger.balance, request.account):
            yield Balance(cents=cents)


async def report(leading):
    while leading:
        total = await node.query(Ledger.total)
        print(f"process {os.getpid()} leads, and the bank holds {total} cents", flush=True)
        await asyncio.sleep(60)


if __name__ == "__main__":
    name = sys.argv[1]
    node = Node(NodeConfig(name, MEMBERS[name], f"data-{name}", members=MEMBERS), Ledger())
    node.add_service(Bank(node))
    node.on_leadership(report, restart=True)
    asyncio.run(node.run())
