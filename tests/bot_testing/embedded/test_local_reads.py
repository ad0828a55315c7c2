"""A client in the event loop of a test venue reads without gRPC, and gets the usual results and errors."""

import pytest

from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.errors import RefusedError, WrongClusterError
from matchengine.replication.client.nodes.batching_channel import BatchingChannel
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.replication.transport.local_reads import local_channel
from matchengine.up.venue_file.reading import read_venue
from matchengine.venue.client.reader import ExchangeReader


async def test_reads_need_no_stream_while_the_node_runs(tmp_path, monkeypatch):
    file = read_venue("<venue>", 'extends = "binance"')
    async with embed_venue(file, tmp_path, lambda _event: None) as venue:
        await venue.controls.move_price("BTCUSDT", "60000.01")
        async with ExchangeReader(venue.address) as reader:
            with pytest.raises(RefusedError, match="ACME"):
                await reader.depth("ACME")
            await reader.assets()
            with monkeypatch.context() as patches:
                patches.delattr(BatchingChannel, "_open_stream")
                assert (await reader.depth("BTCUSDT")).last_price == "60000.01"
                assert (await reader.past_trades("BTCUSDT")).trades
            with pytest.raises(RefusedError, match="ACME"):
                await reader.depth("ACME")
        async with ExchangeReader(venue.address, cluster=ClusterIdentity("1" * 16)) as stranger:
            with pytest.raises(WrongClusterError):
                await stranger.depth("BTCUSDT")
    assert local_channel(venue.address, "") is None
