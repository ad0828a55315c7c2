"""A unary command of a session through every sequence of up to three failures."""

from itertools import product

import pytest

from matchengine.errors import RefusedError, UnknownOutcomeError
from matchengine.replication.client.commands.command_queue import CommandQueue, LoneCommand
from matchengine.replication.client.contracts import CallFailure

#: What the client sees, and whether the call has reached the log.
FAILURES = {
    "not the leader": (CallFailure("", is_refusal=True), False),
    "request lost": (CallFailure(""), False),
    "response lost": (CallFailure(""), True),
    "forbidden": (CallFailure("", may_retry=False), False),
}
SEQUENCES = [each for count in (1, 2, 3) for each in product(FAILURES, repeat=count)]


def fail_calls(commands, failures):
    """Call with the first command; returns the sequences in the log, and the error that has ended the attempts."""
    logged = set()
    for name in failures:
        failure, is_logged = FAILURES[name]
        numbered = commands.next_to_call()
        if is_logged:
            logged.add(numbered.sequence)
        try:
            LoneCommand(commands, numbered.sequence).failed(failure)
        except (RefusedError, UnknownOutcomeError) as error:
            return logged, error
        finally:
            commands.call_ended()
    return logged, None


@pytest.fixture
def commands():
    queue = CommandQueue()
    queue.add(b"first", "first", is_call=True)
    return queue


@pytest.mark.parametrize("failures", SEQUENCES, ids=", ".join)
def test_a_command_is_refused_or_withdrawn_only_if_it_is_in_no_log(commands, failures):
    logged, error = fail_calls(commands, failures)
    is_taken_back = isinstance(error, RefusedError) or commands.withdraw("first")
    assert not (is_taken_back and logged)
    assert commands.take_sequence() not in logged, "the next command would get the first one's answer"
    if not any("lost" in name for name in failures):
        assert is_taken_back
