"""Commands in flight on HashiCorp Raft: each ends once, whatever the other half says of it."""

import pytest

from matchengine.errors import BusyError, EngineError, UnknownOutcomeError
from matchengine.replication.backends.hashicorp.pending_proposals import PendingProposals
from matchengine.replication.contracts.backend import Failure, Outcome
from matchengine.replication.raft.types import Entry


class Ends:
    """How commands ended, by their numbers."""

    def __init__(self) -> None:
        self.seen: list[tuple[int, Outcome | Failure]] = []

    def begin(self, proposals: PendingProposals, *numbers: int) -> None:
        for number in numbers:
            proposals.begin(number, 1, 1, lambda outcome, number=number: self.seen.append((number, outcome)))


def test_answers_go_to_their_commands_and_not_those_of_others() -> None:
    proposals, ends = PendingProposals(), Ends()
    ends.begin(proposals, 1, 2)
    proposals.keep((Entry(5, 1), Entry(6, 1), Entry(7, 1)), [b"5", b"6", b"7"])
    refused = BusyError("full")
    proposals.settle(1, 0, refused)
    proposals.settle(2, 7, None)
    assert ends.seen == [(1, Failure(refused)), (2, Outcome(7, b"7"))]


def test_a_command_whose_answer_is_missing_ends_with_the_others() -> None:
    """That stops the node, and whoever stops it gives up what is in flight: nobody may be left out."""
    proposals, ends = PendingProposals(), Ends()
    ends.begin(proposals, 1, 2)
    proposals.keep((Entry(5, 1),), [b"5"])
    with pytest.raises(EngineError, match="entry 6 was committed, but not applied here"):
        proposals.settle(1, 6, None)
    lost = UnknownOutcomeError("node stopped")
    proposals.give_up(lost)
    assert ends.seen == [(1, Failure(lost)), (2, Failure(lost))]
