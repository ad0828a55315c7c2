"""A read or a feed above a quota raises BusyError, with the quota's name."""

from contextlib import AsyncExitStack, aclosing

import pytest

from matchengine import BusyError, ExchangeClient, ExchangeReader, NoLeaderError, fundings
from matchengine.cluster.local import LocalCluster

OPEN_CALLS = 8


@pytest.mark.ci
async def test_every_kind_of_read_names_the_quota(tmp_path):
    cluster = LocalCluster(1, tmp_path, options=("--client-open-calls", str(OPEN_CALLS)))
    try:
        await cluster.start()
        async with ExchangeClient(cluster.addresses, timeout_s=30) as client:
            await client.add_asset("USD", 2)
            await client.fund([fundings.deposit(1, "USD", 1)])
        async with ExchangeReader(cluster.addresses, account=1, timeout_s=2) as reader, AsyncExitStack() as feeds:

            async def open_too_many_feeds():
                for _ in range(OPEN_CALLS + 1):
                    await anext(await feeds.enter_async_context(aclosing(reader.report_batches())))

            for read in (open_too_many_feeds, reader.balances, reader.shared_reports(lambda: "").run):
                with pytest.raises(BusyError, match="open calls") as raised:
                    await read()
                assert isinstance(raised.value, NoLeaderError)
    finally:
        await cluster.stop()
