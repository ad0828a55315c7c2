"""Nodes on loopback that answer with what a test has given them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import grpc

from matchengine.v1.exchange_pb2 import AssetsResponse, InstrumentsResponse
from matchengine.v1.journal_pb2 import CandleQuery, JournalStatus, ReportQuery, TradeQuery
from matchengine.v1.journal_pb2_grpc import JournalServicer, add_JournalServicer_to_server
from matchengine.v1.reads_pb2 import ReadResult, ReadsResponse
from matchengine.v1.reads_pb2_grpc import ReadsServicer, add_ReadsServicer_to_server

#: 2026-12-22T14:03:00Z
T = 1_797_948_180 * 10**9
QUERIES = {"Reports": ReportQuery, "Orders": ReportQuery, "Trades": TradeQuery, "Candles": CandleQuery}
#: For the probe of a quiet stream, and for the check that the log reaches a subscriber's position.
OTHER_READS = {"Assets": AssetsResponse(), "Instruments": InstrumentsResponse(index=2**62)}


class Node(JournalServicer, ReadsServicer):
    """Answers a query with the page for its token, and a stream with the responses for its ``after``.

    An exception among the responses breaks the stream.
    """

    def __init__(self, pages=None, streams=None, status=None):
        self.asked = []
        self._pages, self._streams, self._status = pages, streams, status or JournalStatus()

    def Stream(self, messages, _context):
        for message in messages:
            yield ReadsResponse(results=map(self._result, message.reads))

    def _result(self, read):
        method = read.method.rpartition("/")[2]
        if method in OTHER_READS:
            return ReadResult(id=read.id, response=OTHER_READS[method].SerializeToString())
        query = QUERIES[method].FromString(read.request)
        self.asked.append(query)
        return ReadResult(id=read.id, response=self._pages[query.paging.after].SerializeToString())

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
    """The addresses of the nodes."""
    with ExitStack() as stack:
        addresses = []
        for node in nodes:
            server = grpc.server(stack.enter_context(ThreadPoolExecutor(4)))
            add_JournalServicer_to_server(node, server)
            add_ReadsServicer_to_server(node, server)
            addresses.append(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
            server.start()
            stack.callback(server.stop, None)
        yield addresses
