"""gRPC's standard services: health and reflection.

The process is always healthy, the application's services on the leader only, so load balancers and gRPC clients with a
health-check configuration find the leader by themselves.  Reflection lets generic tools list and call every service.
"""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import grpc
from google.protobuf import descriptor_pool
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from grpc_health.v1 import health
from grpc_health.v1.health_pb2 import HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import add_HealthServicer_to_server
from grpc_reflection.v1alpha import reflection, reflection_pb2
from grpc_reflection.v1alpha.reflection_pb2_grpc import add_ServerReflectionServicer_to_server

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: Name under which HashiCorp Raft nodes report leadership.
LEADER: Final = "quis.RaftLeader"


class LeaderHealth:
    """Keeps the health of ``names`` equal to the node's leadership."""

    def __init__(self, node: RaftNode, servicer: health.aio.HealthServicer, names: Sequence[str]) -> None:
        self._node = node
        self._servicer = servicer
        self._names = (LEADER, *names)
        self._turn = asyncio.Lock()
        self._updates: set[asyncio.Task[None]] = set()
        node.on_leadership(self._changed)
        self._changed(node.is_leader)

    def _changed(self, _leading: bool) -> None:
        update = asyncio.create_task(self._update())
        self._updates.add(update)
        update.add_done_callback(self._updates.discard)

    async def _update(self) -> None:
        # Read leadership here and not in _changed: it may have changed while earlier updates ran.
        async with self._turn:
            leading = self._node.is_leader
            status = HealthCheckResponse.SERVING if leading else HealthCheckResponse.NOT_SERVING
            for name in self._names:
                await self._servicer.set(name, status)


def add_health(node: RaftNode, server: grpc.aio.Server, names: Sequence[str]) -> Sequence[str]:
    """Serve the health of this process and of ``names``."""
    servicer = health.aio.HealthServicer()
    add_HealthServicer_to_server(servicer, server)
    LeaderHealth(node, servicer, names)
    return (health.SERVICE_NAME,)


#: The same protocol under its later name, which newer tools ask for first.
_ALPHA: Final = "grpc.reflection.v1alpha"
_V1: Final = "grpc.reflection.v1"
_V1_SERVICE: Final = f"{_V1}.ServerReflection"


def add_reflection(server: grpc.aio.Server, names: Sequence[str]) -> None:
    """Describe the services ``names`` and reflection itself, in both of its versions."""
    _describe_v1()
    servicer = reflection.aio.ReflectionServicer((*names, reflection.SERVICE_NAME, _V1_SERVICE))
    add_ServerReflectionServicer_to_server(servicer, server)
    answer = grpc.stream_stream_rpc_method_handler(
        servicer.ServerReflectionInfo,
        request_deserializer=reflection_pb2.ServerReflectionRequest.FromString,
        response_serializer=reflection_pb2.ServerReflectionResponse.SerializeToString,
    )
    handlers = grpc.method_handlers_generic_handler(_V1_SERVICE, {"ServerReflectionInfo": answer})
    server.add_generic_rpc_handlers((handlers,))


def _describe_v1() -> None:
    """Register the description of version 1: that of v1alpha under the other name, because no package has it."""
    pool = descriptor_pool.Default()
    try:
        pool.FindServiceByName(_V1_SERVICE)
    except KeyError:
        file = FileDescriptorProto()
        reflection_pb2.DESCRIPTOR.CopyToProto(file)
        pool.Add(_renamed(file))


def _renamed(file: FileDescriptorProto) -> FileDescriptorProto:
    file.name = "grpc/reflection/v1/reflection.proto"
    file.package = _V1
    file.ClearField("options")
    alpha, v1 = f".{_ALPHA}.", f".{_V1}."
    for message in file.message_type:
        for field in message.field:
            if field.type_name:
                field.type_name = field.type_name.replace(alpha, v1)
    for service in file.service:
        for method in service.method:
            method.input_type = method.input_type.replace(alpha, v1)
            method.output_type = method.output_type.replace(alpha, v1)
    return file
