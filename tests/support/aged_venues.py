"""Ages a venue in seconds: it gets delisted markets, a journal that has dropped all earlier entries, and a restart."""

import asyncio
import sys
from contextlib import aclosing

import pytest

from matchengine import BUY, SELL, ExchangeClient, ExchangeReader, GapError
from matchengine.exchange.codec import CommandRecord, CommandType, OrdType, Side, TimeInForce, pack_batch
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.testing import Venue

SMALL_JOURNAL = "venue.journal_size = 2\nvenue.feed_memory = 1"
SMALL_JOURNAL_OPTIONS = ("--journal-size", "2", "--feed-memory", "1")
#: The accounts that tests use.  The journal is complete for an account without a past, so each needs one.
ACCOUNTS = range(1, 11)
BUSY_ACCOUNT = 900
MAX_BATCHES = 1000

#: Runs a test once more at night, with ``is_aged``.
also_aged = pytest.mark.parametrize(
    "is_aged", [pytest.param(False, id="young"), pytest.param(True, id="aged", marks=pytest.mark.nightly)]
)


async def age(addresses):
    """Let the accounts trade in a market that is then delisted, and fill the journal until no node has that."""
    async with (
        ExchangeClient(addresses, account=BUSY_ACCOUNT, timeout_s=120) as client,
        ExchangeReader(addresses, timeout_s=120) as reader,
    ):
        await client.add_instrument("SETTLED", "1", "1")
        for account in ACCOUNTS:
            await client.new_order("SETTLED", SELL, "1", "5", cl_ord_id="long-ago")
            await client.new_order("SETTLED", BUY, "1", "5", cl_ord_id="long-ago", account=account)
        await client.delist_instrument("SETTLED", cancel_orders=True)
        await client.add_instrument("BUSY", "1", "1")
        await _fill_journal(client, reader)
        await client.delist_instrument("BUSY", cancel_orders=True)


async def _fill_journal(client, reader):
    instrument = (await reader.instrument_status("BUSY")).instrument.instrument
    terms = {"side": Side.BUY, "ord_type": OrdType.LIMIT, "time_in_force": TimeInForce.IOC, "account": BUSY_ACCOUNT}
    orders = [
        CommandRecord(CommandType.NEW, instrument=instrument, cl_ord_id=each, price=each**3, quantity=each, **terms)
        for each in range(1, 1001)
    ]
    batch = pack_batch(b"".join(order.pack() for order in orders))
    first = (await client.apply(batch)).index
    for _ in range(MAX_BATCHES):
        await client.apply(batch)
        try:
            async with aclosing(reader.drop_copy(after=first - 1, until=first)) as entries:
                await anext(entries)
        except GapError:
            return
    raise AssertionError(f"the journal has dropped nothing after {MAX_BATCHES} batches")


async def age_nodes(addresses):
    """Also take snapshots, or a restart would bring the dropped entries back from the log."""
    await age(addresses)
    channels = Channels("")
    try:
        for address in addresses:
            await Admin(channels).snapshot(address)
    finally:
        await channels.close()


async def age_cluster(cluster):
    """Age a cluster with :data:`SMALL_JOURNAL_OPTIONS`, and restart its nodes from snapshots."""
    await age_nodes(cluster.addresses)
    for node in cluster.nodes:
        node.kill()
    await cluster.start()
    async with ExchangeReader(cluster.addresses, timeout_s=120) as reader:
        assert (await reader.order(cl_ord_id="long-ago")).known_since > 1, "the restart has brought old orders back"


def aged_venue(directory, *texts, before=lambda _venue: None):
    """A test venue that is yet to be opened.  It has run before, and has forgotten what ``before`` did then."""
    with Venue(*texts, SMALL_JOURNAL, directory=directory) as venue:
        before(venue)
        asyncio.run(age_nodes([venue.address]))
        # A whole period of funding, so that countdowns are those of a young venue.
        venue.advance(hours=8)
    return Venue(*texts, SMALL_JOURNAL, directory=directory)


if __name__ == "__main__":
    asyncio.run(age_nodes(sys.argv[1:]))
