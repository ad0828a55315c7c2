"""The memory of a FIX gateway does not wait for the garbage collector."""

import asyncio

from tests.gateways.fix.fix_desk import desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from reference_cycles import leaving_no_cycles


def subscribe(client, name, *entry_types, more=()):
    types = [(267, len(entry_types)), *((269, each) for each in entry_types)]
    client.send("V", (262, name), (263, 1), (264, 0), (265, 1), *more, *types, (146, 1), (55, "XYZ"))


async def hear(at, kind):
    while (await asyncio.to_thread(at.alice.expect, 1))[0].type != kind:
        pass


async def trade(at, name):
    subscribe(at.alice, "levels", 0, 1, 2, "B")
    await hear(at, "W")
    subscribe(at.alice, "orders", 0, 1, more=[(266, "N")])
    await hear(at, "W")
    at.alice.send("e", (324, "status"), (55, "XYZ"), (263, 1))
    await hear(at, "f")
    at.send("D", name)
    await hear(at, "8")
    await at.sell(4)
    await hear(at, "8")
    at.send("G", f"{name}-less", {41: name, 38: 8})
    await hear(at, "8")
    at.send("F", f"{name}-end", {41: f"{name}-less"})
    await hear(at, "8")
    at.send("F", f"{name}-late", {41: f"{name}-less"})
    await hear(at, "9")
    at.send("H", name)
    await hear(at, "8")
    at.send("D", f"{name}-unknown", {55: "NONE"})
    await hear(at, "8")


def log_out(client):
    client.send("5")
    while client.next() is not None:
        pass


async def test_sessions_with_orders_and_market_data_leave_no_cycles(desk):  # noqa: F811 - the fixture
    async with desk() as at:
        await asyncio.to_thread(log_out, at.alice)
        async with leaving_no_cycles():
            for name, leave in enumerate([log_out, type(at.alice).hang_up, log_out]):
                await log_on(at.alice)
                await trade(at, name)
                await asyncio.to_thread(leave, at.alice)
