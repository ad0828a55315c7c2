"""A channel that fails is made anew, under stubs that exist already; one that works is kept."""

import asyncio
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.replication.transport import renewed_channel
from matchengine.replication.transport.grpc_endpoints import peer_channel, service_channel
from matchengine.replication.transport.renewed_channel import RenewedChannel


async def test_a_stub_reaches_the_host_that_the_name_has_now():
    gone, there = free_addresses(2)
    server = grpc.aio.server()
    server.add_insecure_port(there)
    await server.start()
    old, new = service_channel(gone), service_channel(there)
    now, codes = [0], []
    async with RenewedChannel(iter([old, new]).__next__, lambda: now[0], name=Mock(target="n2:1")) as channel:
        method = channel.unary_unary("/no/method")
        for now[0] in (0, 4, 5, 100):
            with pytest.raises(grpc.aio.AioRpcError) as failure:
                await method(b"")
            codes.append(failure.value.code().name)
        assert old.get_state() is grpc.ChannelConnectivity.SHUTDOWN
    await server.stop(None)
    assert codes == ["UNAVAILABLE", "UNAVAILABLE", "UNIMPLEMENTED", "UNIMPLEMENTED"]
    assert new.get_state() is grpc.ChannelConnectivity.SHUTDOWN


@pytest.mark.parametrize(("address", "is_name"), [("localhost:1", True), ("127.0.0.1:1", False), ("[::1]:1", False)])
async def test_only_names_are_looked_up_again(address, is_name):
    async with peer_channel(address) as peer, service_channel(address) as channel:
        assert peer.has_name is is_name
        assert channel.has_name is is_name


async def test_a_node_that_is_down_is_dialed_only_while_somebody_waits_for_it(monkeypatch):
    monkeypatch.setattr(renewed_channel, "_UNUSED_S", 0.01)
    (address,) = free_addresses(1)
    async with service_channel(address) as unused, service_channel(address) as awaited:
        dialing = unused.newest
        ready = asyncio.create_task(awaited.channel_ready())
        for channel in (awaited, unused):
            with pytest.raises(grpc.aio.AioRpcError, match="UNAVAILABLE"):
                await channel.unary_unary("/no/method")(b"")
        await until(lambda: dialing.get_state() is grpc.ChannelConnectivity.SHUTDOWN)
        assert unused.get_state() is grpc.ChannelConnectivity.IDLE

        server = grpc.aio.server()
        server.add_insecure_port(address)
        await server.start()
        await ready
        assert awaited.get_state() is grpc.ChannelConnectivity.READY
        with pytest.raises(grpc.aio.AioRpcError, match="UNIMPLEMENTED"):
            await unused.unary_unary("/no/method")(b"")
    await server.stop(None)


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_channel_that_begins_to_dial_late_is_replaced_too(is_cancelled):
    """In a process that has stood still, the check comes before gRPC has begun the call."""
    call = asyncio.get_running_loop().create_future()
    late = Mock(close=AsyncMock(), unary_unary=lambda _method: lambda: call)
    late.get_state.return_value = grpc.ChannelConnectivity.IDLE
    fresh = Mock(close=AsyncMock())

    def run_due_check():
        if channel._dialing_check is not None:
            channel._dialing_check.cancel()
            channel._check_dialing()

    async with RenewedChannel(iter([late, fresh]).__next__) as channel:
        channel.unary_unary("/no/method")()
        if is_cancelled:
            call.cancel()
        for _ in range(1 if is_cancelled else 3):
            run_due_check()
        late.get_state.return_value = grpc.ChannelConnectivity.TRANSIENT_FAILURE
        call.cancel()
        run_due_check()
        assert channel.newest is fresh


async def test_a_call_after_the_close_does_not_reach_grpc():
    """gRPC would register the method in the memory of the channel, which it has freed."""
    plain = Mock(close=AsyncMock())
    channel = RenewedChannel(lambda: plain)
    call = channel.unary_unary("/service/method")
    await channel.close()
    with pytest.raises(grpc.aio.UsageError, match="closed"):
        call(b"")
    plain.unary_unary.assert_not_called()
