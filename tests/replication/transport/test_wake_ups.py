"""A burst of calls does not fill the socket through which gRPC wakes the event loop."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the size of that socket is Linux's")

#: In a process of its own, because gRPC adds its reader once.  It prints the most bytes that a turn has left unread.
BURST = """
import asyncio, contextlib, socket, sys, time
import grpc
from matchengine.replication.transport.grpc_endpoints import make_server

class Loop(asyncio.SelectorEventLoop):
    most_unread = 0

    def add_reader(self, source, callback, *args):
        def read():
            time.sleep(0.001)  # a busy loop
            unread = len(source.recv(9999, socket.MSG_PEEK))
            callback(*args)
            with contextlib.suppress(BlockingIOError):
                self.most_unread = max(self.most_unread, min(unread, len(source.recv(9999, socket.MSG_PEEK))))
        super().add_reader(source, read)

async def echo(request, context):
    return request

async def burst():
    server = make_server() if sys.argv[1] == "ours" else grpc.aio.server()
    methods = {"Echo": grpc.unary_unary_rpc_method_handler(echo)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Test", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
        call = channel.unary_unary("/Test/Echo")
        await call(b"")
        await asyncio.gather(*(call(b"") for _ in range(300)))
    await server.stop(0)
    print(asyncio.get_running_loop().most_unread)

asyncio.run(burst(), loop_factory=Loop)
"""
#: Linux blocks the poller at about 280.
NEARLY_FULL = 200


def most_unread(server):
    return int(subprocess.check_output([sys.executable, "-c", BURST, server]))


@pytest.mark.ci
def test_grpc_by_itself_still_lets_its_socket_fill():
    assert most_unread("plain") > NEARLY_FULL, "this gRPC does not need transport/wake_ups.py; delete that file"


@pytest.mark.ci
def test_our_endpoints_keep_it_from_filling():
    assert most_unread("ours") < NEARLY_FULL
