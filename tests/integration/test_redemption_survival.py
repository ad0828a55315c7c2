"""A redemption outlives its caller, two leaders and a snapshot in its middle, on both backends."""

import asyncio
import sys
from collections import Counter
from contextlib import aclosing
from pathlib import Path

import pytest
from running_nodes import SOURCES, TIMEOUT_S, cluster_of, started

from async_waiting import until
from matchengine import BUY, ExchangeClient, ExchangeReader, RefusedError, fundings
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import PROGRAM, ChildProcess
from matchengine.exchange.redemptions import HOLDERS_PER_ENTRY
from matchengine.v1 import exchange_pb2 as pb

pytestmark = pytest.mark.ci

PAYER, TRADER = 9000, 9001
#: The shares of each holder.
SHARES = {account: 1 + account % 7 for account in range(1, 3001)}
TOTAL = sum(SHARES.values())


def ticketed_cluster(directory, tickets):
    cluster = cluster_of(SOURCES, 3, directory, ClusterEngine.MIXED)
    for node in cluster.nodes:
        node.words[: len(PROGRAM)] = sys.executable, str(Path(__file__).with_name("ticketed_node.py")), str(tickets)
    return cluster


async def open_markets(client):
    await client.add_asset("USD", 2)
    for symbol in "YES", "OTHER":
        await client.add_asset(symbol, 0)
        await client.add_instrument(symbol, "0.01", "1", base=symbol, quote="USD")
    await client.fund([fundings.deposit(account, "YES", shares) for account, shares in SHARES.items()])
    await client.fund([fundings.deposit(PAYER, "USD", 2 * TOTAL), fundings.deposit(TRADER, "USD", 10)])
    await client.new_order("YES", BUY, "1", "0.90", cl_ord_id=2)
    await client.freeze(2)


async def redeemed(reader, asset):
    """How many movements of a redemption each account has in an asset, and their sums."""
    counts, sums = Counter(), Counter()
    async with aclosing(reader.pages(reader.past_movements, asset=asset, all_accounts=True)) as pages:
        async for page in pages:
            for row in (each for each in page.movements if each.kind == pb.CHANGE_KIND_REDEMPTION):
                counts[row.account] += 1
                sums[row.account] += int(row.amount.removesuffix(".00"))
    return set(counts.values()), sums


async def test_each_of_3000_holders_is_paid_once_whoever_dies(tmp_path, go_programs, matchengine_process):
    tickets = tmp_path / "tickets"
    tickets.mkdir()
    cluster = ticketed_cluster(tmp_path, tickets)
    native, hashicorp, _ = cluster.nodes
    at_cluster = "--addresses", ",".join(cluster.addresses)
    words = "asset", "redeem", "YES", "2", "USD", "--payer", str(PAYER), *at_cluster
    caller = ChildProcess("caller", [*PROGRAM, *words], tmp_path / "caller.log")

    async with (
        started(cluster),
        ExchangeClient(cluster.addresses, account=TRADER, timeout_s=TIMEOUT_S) as client,
        ExchangeReader(cluster.addresses, timeout_s=TIMEOUT_S) as reader,
    ):

        async def until_paid(pages):
            async def are_paid():
                return (await reader.redemption("YES")).holders == pages * HOLDERS_PER_ENTRY

            await until(are_paid, f"{pages} pages are paid", despite=RefusedError)

        await open_markets(client)
        await cluster.let_lead(native)
        caller.start()
        try:
            await until_paid(1)
            assert caller.running, caller.last_words()
        finally:
            caller.kill()

        (tickets / "2").touch()
        await until_paid(2)
        (accepted,) = await client.new_order("OTHER", BUY, "1", "0.50", cl_ord_id=1)
        assert accepted.exec_type == "0"
        # This caller waits through the deaths of both leaders.
        repetition = asyncio.create_task(client.redeem("YES", 2, "USD", PAYER))

        for pages, leader, heir in (3, native, hashicorp), (4, hashicorp, native):
            await cluster.admin.snapshot(leader.address)
            leader.kill()
            await cluster.leader()
            (tickets / str(pages)).touch()
            await until_paid(pages)
            leader.start()
            await cluster.caught_up(leader)
            await cluster.let_lead(heir)

        # The node that leads has started from a snapshot with an unfinished redemption.
        for ticket in range(5, 20):
            (tickets / str(ticket)).touch()
        done = await repetition
        assert (done.holders, done.paid, done.finished, done.repeated) == (len(SHARES), f"{2 * TOTAL}.00", True, True)
        payments = {account: 2 * shares for account, shares in SHARES.items()}
        assert await redeemed(reader, "USD") == ({1}, {**payments, PAYER: -2 * TOTAL})
        assert await redeemed(reader, "YES") == ({1}, {account: -shares for account, shares in SHARES.items()})
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
        audit = await asyncio.to_thread(matchengine_process, "audit", "--json", *at_cluster)
        assert audit.code == 0, audit.out + audit.err
        assert audit.last["totals"] == {"USD": f"{2 * TOTAL + 10}.00", "OTHER": "0"}
