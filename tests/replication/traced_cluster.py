"""Calls two nodes under OpenTelemetry and Sentry, which patch the process, and prints the names of their spans."""

import asyncio
import json
import sys

import grpc
import sentry_sdk
from opentelemetry.instrumentation.grpc import GrpcAioInstrumentorClient, GrpcAioInstrumentorServer
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind
from sentry_sdk.integrations.grpc import GRPCIntegration
from sentry_sdk.transport import Transport

from matchengine import Machine, Node, NodeConfig
from matchengine.client import channel_target, leader_options
from matchengine.cluster.processes import free_addresses
from matchengine.wire.example_pb2 import AddWordRequest, AddWordResponse
from matchengine.wire.example_pb2_grpc import ExampleServicer, ExampleStub

sentry_spans = []


class KeptSpans(Transport):
    def capture_envelope(self, envelope):
        for item in envelope.items:
            if item.type == "span":
                sentry_spans.extend(span["name"] for span in item.payload.json["items"])


class Lengths(Machine[str, int]):
    def execute(self, word: str) -> int:
        return len(word)


class Servicer(ExampleServicer):
    def __init__(self, node):
        self.node = node

    async def AddWord(self, request, context):
        async with self.node.client(timeout_s=60) as client:
            return AddWordResponse(commit_index=await client.apply(request.word))


async def call_cluster(directory):
    members = dict(zip("ab", free_addresses(2), strict=True))
    nodes = [
        Node(NodeConfig(name, members[name], f"{directory}/{name}", members=members), Lengths()) for name in members
    ]
    for node in nodes:
        node.add_service(Servicer(node))
    await asyncio.gather(*(node.start() for node in nodes))
    target = channel_target(",".join(members.values()))
    async with grpc.aio.insecure_channel(
        target, (*leader_options("Example"), ("grpc.enable_http_proxy", 0))
    ) as channel:
        response = await ExampleStub(channel).AddWord(AddWordRequest(word="abc"), wait_for_ready=True)
    await asyncio.gather(*(node.stop() for node in nodes))
    assert response.commit_index == 3


def main():
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    GrpcAioInstrumentorServer().instrument(tracer_provider=provider)
    GrpcAioInstrumentorClient().instrument(tracer_provider=provider)
    sentry_sdk.init(
        transport=KeptSpans(), traces_sample_rate=1, default_integrations=False, integrations=[GRPCIntegration()]
    )
    asyncio.run(call_cluster(sys.argv[1]))
    sentry_sdk.flush()
    served = [span.name for span in exporter.get_finished_spans() if span.kind is SpanKind.SERVER]
    json.dump({"opentelemetry": served, "sentry": sentry_spans}, sys.stdout)


if __name__ == "__main__":
    main()
