"""Services are added as a whole: gRPC spends time at every call on each method that is registered by itself."""

import pytest

from matchengine.replication.server.checks import strict
from matchengine.replication.transport.grpc_endpoints import services_of
from matchengine.v1.machine_pb2_grpc import SessionsServicer, add_SessionsServicer_to_server


class Server:
    """Notes what is added."""

    def __init__(self):
        self.services = []

    def add_generic_rpc_handlers(self, handlers):
        self.services += [handler.service_name() for handler in handlers]

    def add_registered_method_handlers(self, service, handlers):
        raise AssertionError(f"{service}: {len(handlers)} methods are registered one by one")


def test_everything_else_is_the_servers_own():
    server = Server()
    assert services_of(server).services is server.services


@pytest.mark.parametrize("wrap", [services_of, strict, lambda server: strict(services_of(server))])
def test_generated_code_adds_a_service_once(wrap):
    server = Server()
    add_SessionsServicer_to_server(SessionsServicer(), wrap(server))
    assert server.services == ["matchengine.v1.Sessions"]
