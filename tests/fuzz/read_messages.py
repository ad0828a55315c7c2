"""Messages of Reads.Stream, with a read of every method that it carries."""

from google.protobuf import descriptor_pool, message_factory

from matchengine.replication.auth.method_roles import READS
from matchengine.replication.contracts.reads import MAX_READS
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.server.reads import _parse
from matchengine.v1 import exchange_pb2, journal_pb2, machine_pb2, trading_time_pb2  # noqa: F401 - they fill the pool
from matchengine.v1.reads_pb2 import ReadCall, ReadsRequest

ALLOWED = (InvalidArgumentError,)
_FIELDS = {"symbol": "ACME", "account": 1, "cl_ord_id": 1, "trade_id": 1, "side": 1, "quantity": "1", "limit": 5}


def _request(method: str) -> bytes:
    kind = descriptor_pool.Default().FindMethodByName(method[1:].replace("/", ".")).input_type
    fields = {name: value for name, value in _FIELDS.items() if name in kind.fields_by_name}
    return message_factory.GetMessageClass(kind)(**fields).SerializeToString()


CALLS = tuple(ReadCall(id=n, method=method, request=_request(method)) for n, method in enumerate(sorted(READS), 1))
MESSAGES = tuple(ReadsRequest(reads=CALLS[first : first + 3]).SerializeToString() for first in range(0, len(CALLS), 3))


def run(data: bytes) -> None:
    """What a node does with a message before it serves the reads."""
    assert 0 < len(_parse(data).reads) <= MAX_READS
