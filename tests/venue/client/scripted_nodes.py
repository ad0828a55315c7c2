"""Nodes on loopback that answer with what a test has given them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import grpc

from matchengine.v1.journal_pb2 import JournalStatus
from matchengine.v1.journal_pb2_grpc import JournalServicer, add_JournalServicer_to_server

#: 2026-12-22T14:03:00Z
T = 1_797_948_180 * 10**9


class Node(JournalServicer):
    """Answers a query with the page for its token, and a stream with the responses for its ``after``.

    An exception among the responses breaks the stream.
    """

    def __init__(self, pages=None, streams=None, status=None):
        self.asked = []
        self._pages, self._streams, self._status = pages, streams, status or JournalStatus()

    def _page(self, query, _context):
        self.asked.append(query)
        return self._pages[query.paging.after]

    Reports = Orders = Trades = Candles = _page

    def Batches(self, request, context):
        self.asked.append(request)
        for response in self._streams[request.after]:
            if isinstance(response, Exception):
                context.abort(grpc.StatusCode.UNAVAILABLE, str(response))
            yield response

    def Status(self, _request, _context):
        return self._status


@contextmanager
def serving(*nodes):
    """The addresses of the nodes; None stands for one of a version without a journal."""
    with ExitStack() as stack:
        addresses = []
        for node in nodes:
            server = grpc.server(stack.enter_context(ThreadPoolExecutor(2)))
            if node is not None:
                add_JournalServicer_to_server(node, server)
            addresses.append(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
            server.start()
            stack.callback(server.stop, None)
        yield addresses
