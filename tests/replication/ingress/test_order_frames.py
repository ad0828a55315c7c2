"""The frames of binary order entry: what is taken, and what is refused in which words."""

import struct
import sys

import pytest

from matchengine.replication.ingress.order_frames import (
    MAX_REQUEST_LENGTH,
    MAX_RESPONSE_LENGTH,
    Close,
    ErrorFrame,
    FrameReader,
    KeepAlive,
    Open,
    Orders,
    ReportsFrame,
    Resume,
    SessionReply,
    decode_request,
    decode_response,
)
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.slices import SLICE_BYTES
from matchengine.replication.sessions import MAX_COMMAND_BYTES

LARGEST = 2**64 - 1
REQUESTS = (
    Open("desk-7"),
    Open(""),
    Resume(LARGEST),
    Orders(3, 2, 1, b"batch"),
    Orders(LARGEST, LARGEST, LARGEST, bytes(MAX_COMMAND_BYTES)),
    KeepAlive(),
    Close(),
)
RESPONSES = (
    SessionReply(LARGEST, 1),
    SessionReply(0, 9, "too many"),
    ReportsFrame(1, 1, 7, 3, 0, False, b"packed"),
    ReportsFrame(1, 1, 7, 0, 5, True, bytes(SLICE_BYTES)),
    ErrorFrame(2, "host:1", "not here"),
    ErrorFrame(1, "", ""),
)


def frames(data, limit, step):
    """What a reader finds in ``data``, which comes in pieces of ``step`` bytes."""
    reader = FrameReader(limit)
    for at in range(0, len(data), step):
        reader.feed(data[at : at + step])
        while (frame := reader.next()) is not None:
            yield frame


@pytest.mark.parametrize("step", [1, 2, 3, 7, 50_000, 10**9])
def test_frames_come_out_as_they_went_in_wherever_the_bytes_are_cut(step):
    small = [request for request in REQUESTS if step > 7 or len(request.encode()) < 100]
    data = b"".join(request.encode() for request in small)
    assert [decode_request(*frame) for frame in frames(data, MAX_REQUEST_LENGTH, step)] == small
    small = [response for response in RESPONSES if step > 7 or len(response.encode()) < 100]
    data = b"".join(response.encode() for response in small)
    assert [decode_response(*frame) for frame in frames(data, MAX_RESPONSE_LENGTH, step)] == small


@pytest.mark.parametrize("rest", [b"", b"\1", KeepAlive().encode()[:-1]])
def test_nothing_is_kept_of_a_read_whose_frames_have_been_taken(rest):
    reader = FrameReader(MAX_REQUEST_LENGTH)
    data = b"".join([KeepAlive().encode()] * 1000 + [rest])
    references = sys.getrefcount(data)
    reader.feed(data)
    while reader.next() is not None:
        pass
    assert sys.getrefcount(data) == references


@pytest.mark.parametrize("length", [0, MAX_REQUEST_LENGTH + 1, 2**32 - 1])
def test_a_length_out_of_range_is_refused_before_anything_is_kept(length):
    reader = FrameReader(MAX_REQUEST_LENGTH)
    reader.feed(struct.pack("<I", length))
    with pytest.raises(InvalidArgumentError, match=f"^length: {length} is not from 1 to {MAX_REQUEST_LENGTH}$"):
        reader.next()


@pytest.mark.parametrize(
    ("kind", "body", "text"),
    [
        (0, b"", "type: 0 is not one that clients send, from 1 to 5"),
        (6, b"", "type: 6 is not one that clients send, from 1 to 5"),
        (130, b"", "type: 130 is not one that clients send, from 1 to 5"),
        (1, b"\1", "OPEN: 1 bytes are fewer than the 2 of its fields"),
        (1, b"\2\0name", "version: 2 is not 1, the one that this node speaks"),
        (1, b"\1\0" + b"x" * 65, "client_name: 65 bytes are above the limit of 64"),
        (1, b"\1\0\xff", r"client_name: b'\xff' is not UTF-8"),
        (2, b"\2\0with other fields", "version: 2 is not 1, the one that this node speaks"),
        (2, b"\1\0" + bytes(7), "RESUME: 9 bytes are not the 10 of its fields"),
        (2, b"\1\0" + bytes(8), "session_id: 0 is not above 0"),
        (3, bytes(23), "ORDERS: 23 bytes are fewer than the 24 of its fields"),
        (4, b"x", "KEEP_ALIVE: 1 bytes are not the 0 of its fields"),
        (5, b"x", "CLOSE: 1 bytes are not the 0 of its fields"),
    ],
)
def test_a_bad_request_is_refused_by_field_value_and_rule(kind, body, text):
    with pytest.raises(InvalidArgumentError) as caught:
        decode_request(kind, body)
    assert str(caught.value) == text


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        (1, b""),
        (129, bytes(8)),
        (130, bytes(25)),
        (130, bytes(25) + b"\2"),
        (255, b"\1"),
        (255, b"\1\5host"),
        (255, b"\1\0\xff"),
    ],
)
def test_a_bad_response_is_refused(kind, body):
    with pytest.raises(InvalidArgumentError):
        decode_response(kind, body)
