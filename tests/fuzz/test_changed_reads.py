"""Whatever a client sends on a stream of reads, a node answers it or refuses it with a reason."""

from random import Random

import grpc
import msgspec
import pytest
from decoders import DECODERS
from mutations import mutated
from read_messages import CALLS

from matchengine.testing import Venue
from matchengine.v1.reads_pb2 import ReadCall, ReadsRequest, ReadsResponse

pytestmark = pytest.mark.ci

DECODER = DECODERS["shared reads"]
OK, UNKNOWN = grpc.StatusCode.OK.value[0], grpc.StatusCode.UNKNOWN.value[0]
GOOD = next(call for call in CALLS if call.method.endswith("/Depth"))


@pytest.fixture
async def send():
    """Sends one message on a stream of its own, and returns the results."""
    async with Venue("instruments.ACME = {}") as venue, grpc.aio.insecure_channel(venue.address) as channel:
        stream = channel.stream_stream("/matchengine.v1.Reads/Stream", None, ReadsResponse.FromString)

        async def results_of(data):
            return [result async for response in stream(iter([data]), timeout=60) for result in response.results]

        yield results_of


async def test_a_changed_message_is_refused_or_each_of_its_reads_gets_a_result(send):
    for seed in range(200):
        data = mutated(DECODER, Random(seed))
        if not DECODER.check(data):
            with pytest.raises(grpc.aio.AioRpcError, match="INVALID_ARGUMENT"):
                await send(data)
        elif (message := ReadsRequest.FromString(data)).cluster_id:
            with pytest.raises(grpc.aio.AioRpcError, match="belongs to cluster"):
                await send(data)
        else:
            results = await send(data)
            assert sorted(each.id for each in results) == sorted(each.id for each in message.reads), data
            assert UNKNOWN not in [each.code for each in results], data


async def test_changed_requests_fail_no_handler_and_no_other_read(send):
    requests = msgspec.structs.replace(DECODER, seeds=tuple(call.request for call in CALLS))
    for call in CALLS:
        chance = Random(call.method)
        changed = [ReadCall(id=100 + n, method=call.method, request=mutated(requests, chance)) for n in range(100)]
        results = await send(ReadsRequest(reads=[*changed, GOOD]).SerializeToString())
        assert len(results) == len(changed) + 1
        assert [(each.id, each.details) for each in results if each.code == UNKNOWN] == [], call.method
        assert [each.code for each in results if each.id == GOOD.id] == [OK], call.method
