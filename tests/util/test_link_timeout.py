"""A call that has timed out is not tried again with a limit that must fail again."""

import pytest

from matchengine.util.link_timeout import MAX_BACKOFF, SLOW_LINK_BYTES_PER_S, LinkTimeout


def attempts_until_answered(timeout, takes_s, size_bytes=0):
    for attempt in range(1, 10):
        if takes_s <= timeout.limit_s(size_bytes):
            timeout.answered(takes_s, size_bytes)
            return attempt
        timeout.expired()
    return None


def test_a_large_message_crosses_a_slow_link_at_the_first_attempt():
    assert attempts_until_answered(LinkTimeout(1), 16.5, 16 * SLOW_LINK_BYTES_PER_S) == 1


@pytest.mark.parametrize(("takes_s", "attempts"), [(1.5, 2), (3, 3), (15, 5)])
def test_a_slow_peer_costs_further_attempts_only_once(takes_s, attempts):
    timeout = LinkTimeout(1)
    assert [attempts_until_answered(timeout, takes_s) for _ in range(3)] == [attempts, 1, 1]


def test_one_quick_response_after_an_outage_restores_the_first_limit():
    timeout = LinkTimeout(1)
    for _ in range(1000):
        timeout.expired()
    assert timeout.limit_s() == MAX_BACKOFF
    timeout.answered(0.1)
    assert timeout.limit_s() == 1
