"""The rule that a server which has lost its disk keeps the promises of its former self.

Two rules make room for such a server.  "Real majorities" lets a leader count an acknowledgement from a disk that is
gone, and "election safety" lets the server vote again in a term that nobody has won.  This rule closes both gaps: every
majority that a candidate could gather still has a voter that refuses it, unless it has all committed entries.
"""

from matchengine.replication.raft.messages import Request, RequestVote, RequestVoteResponse, Response
from matchengine.replication.raft.types import SPENT_VOTE, Position, ServerId
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.simulated_process import SimulatedProcess


class KeptPromises(Checker):
    """A wiped server holds or owes all that was committed before, and votes only in later terms, and for such logs."""

    name = "kept promises"

    def saved(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; with its first record of term and vote, the server begins to take part."""
        past = self.seen.pasts.get(process.id)
        if past is None:
            return
        claims = self.seen.claims[process.id]
        state = claims.hard_state
        if not claims.holds_or_owes(past.committed):
            self.broken(f"{process.id} neither holds nor owes {_entry(past.committed)}: its disk has {state}")
        is_vote_spent = state.term == past.won_term and state.voted_for == SPENT_VOTE
        if state.term <= past.won_term and not is_vote_spent:
            self.broken(f"{process.id} could vote again in term {past.won_term}, which was won: its disk has {state}")

    def sent(self, process: SimulatedProcess, request: Request) -> None:
        """See :class:`Checker`."""
        if isinstance(request, RequestVote):
            self._check_ballot(process, "stands", request)

    def answered(self, process: SimulatedProcess, sender: ServerId, request: Request, response: Response) -> None:
        """See :class:`Checker`."""
        is_granted = isinstance(response, RequestVoteResponse) and response.granted
        if is_granted and isinstance(request, RequestVote):
            self._check_ballot(process, f"votes for {sender}", request)

    def _check_ballot(self, process: SimulatedProcess, deed: str, request: RequestVote) -> None:
        past = self.seen.pasts.get(process.id)
        if past is not None and Position(request.last_log_term, request.last_log_index) < past.committed:
            self.broken(f"{process.id} {deed} in term {request.term} with a log that lacks {_entry(past.committed)}")


def _entry(position: Position) -> str:
    return f"the committed entry {position.index} of term {position.term}"
