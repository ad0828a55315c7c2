"""The word tracker's service on a bare ``grpc.aio`` server, without Raft or words: what gRPC alone allows."""

import sys

import grpc

from matchengine.cli.serving import run
from matchengine.wire.example_pb2 import AddWordResponse, GetWordsResponse
from matchengine.wire.example_pb2_grpc import ExampleServicer, add_ExampleServicer_to_server


class Empty(ExampleServicer):
    async def AddWord(self, request, context):
        return AddWordResponse()

    async def GetWords(self, request, context):
        return GetWordsResponse()


async def serve(address):
    server = grpc.aio.server()
    add_ExampleServicer_to_server(Empty(), server)
    server.add_insecure_port(address)
    await server.start()
    await server.wait_for_termination()


if __name__ == "__main__":
    run(serve(sys.argv[1]))
