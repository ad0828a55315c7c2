"""The compressed form of the responses that carry a journal to another node, or to a client.

gRPC's own compression is off at a node's port, because it would also apply to the requests of any client.  Here only
responses are compressed, and their reader knows the size before it expands them.
"""

from typing import Final

from google.protobuf.message import DecodeError

from matchengine.errors import MatchEngineError
from matchengine.util.compression import compress, decompress
from matchengine.v1 import journal_pb2 as pb

#: The most that a response may expand to.  A usual one has a few hundred KiB.
MAX_EXPANDED_BYTES: Final = 16 * 2**20


class UnreadableResponseError(MatchEngineError):
    """A node has sent a compressed response that is damaged, or too large."""


def compressed[R: (pb.BatchesResponse, pb.CheckpointResponse)](response: R) -> R:
    """The response in its compressed form; unchanged if it is too large for that."""
    data = response.SerializeToString()
    if len(data) > MAX_EXPANDED_BYTES:
        return response
    return type(response)(compressed=compress(data))


def expanded[R: (pb.BatchesResponse, pb.CheckpointResponse)](response: R) -> R:
    """The plain form of a response of either form; raises UnreadableResponseError."""
    if not response.compressed:
        return response
    try:
        return type(response).FromString(decompress(response.compressed, MAX_EXPANDED_BYTES))
    except (ValueError, DecodeError) as error:
        raise UnreadableResponseError(f"its response cannot be read: {error}") from error
