"""Requests that wait for their first reports."""

import pytest

from matchengine.gateways.fix import pending_requests
from matchengine.gateways.fix.codec import BEGIN, Message
from matchengine.gateways.fix.pending_requests import FixRequest, PendingRequests


@pytest.mark.parametrize("names", ["abcde", "aaaaa", "ababa"])
def test_only_the_newest_requests_wait_for_a_client_that_reads_nothing(monkeypatch, names):
    """The ClOrdID of an order that has ended may be used again."""
    monkeypatch.setattr(pending_requests, "_MAX_PENDING", 3)
    pending, requests = PendingRequests(), [FixRequest(Message(BEGIN, "D", {11: name})) for name in names]
    for request in requests:
        pending.add(request)
    assert list(pending) == requests[2:]
    assert pending.first("0", names[2]) is requests[2]
