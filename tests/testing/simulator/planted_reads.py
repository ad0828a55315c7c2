"""Bugs in reads that share messages: in their confirmation, their grants, and the way of their results."""

from planting import ELECTIONS, F, Planted, around, calm, edited, like, never, replaced, settled, several, steady
from plants import join_round

from matchengine.replication.client.nodes.read_queue import ReadQueue
from matchengine.replication.ingress.linearizable_read import BatchedReads
from matchengine.replication.raft.reads import ReadRounds
from matchengine.venue.server import accounts, market_data

sharing = like(steady, shares_reads=True)
#: A message arrives while the one before it waits for its confirmation.
hurried = like(sharing, think_us=5000)

_ACCOUNT = market_data.MarketDataService.Account.__wrapped__
_CONFIRM = "index = await self._node.read_index()"
_REQUIRE = "require_account(self._node, request.account, request.trader)"


def check_only_the_first(original, node, account: int, trader: str) -> None:
    """The reads of a message have one index, and each stream has its own view of the node."""
    if vars(node).get("granted_at") != node._process.replica.applied:
        original(node, account, trader)
        node.granted_at = node._process.replica.applied


READS = (
    # --- confirmations ---
    Planted("a shared read is answered without a confirmation", "thesis 6.4", "linearizable reads",
            edited(_ACCOUNT, {_CONFIRM: "index = self._node._process.replica.applied"}), ELECTIONS, habits=sharing),
    Planted("a later message joins the leader's round that has begun", "thesis 6.4", "confirmed reads",
            around(ReadRounds, "add", join_round), (F.DELAY, F.SLOW_LINK), habits=hurried),
    Planted("a later message joins the follower's question that is in flight", "thesis 6.4", "linearizable reads",
            several(replaced(BatchedReads, "_limit_wait", never),
                    edited(BatchedReads._send, {"self._send(leader_address)": "reads.extend(self._take_waiting())"})),
            (F.DELAY, F.SLOW_LINK, F.SLOW_DISK), habits=hurried, seed=4),
    # --- grants ---
    Planted("only the first read of a message needs a grant", "", "granted accounts",
            around(market_data, "require_account", check_only_the_first), (F.KILL,), habits=sharing),
    Planted("a read's grant is checked before its confirmation", "", "granted accounts",
            edited(_ACCOUNT, {_REQUIRE: "pass", _CONFIRM: f"{_REQUIRE}; {_CONFIRM}"}), ELECTIONS, habits=sharing),
    Planted("a gateway reads for a trader without that trader's grant", "", "granted accounts",
            edited(accounts._without_grant, {"if trader and": "if False and"}), (F.KILL,), habits=sharing),
    Planted("a refused read fails the other reads of its stream", "", "granted accounts",
            edited(ReadQueue.settle, {"done(result)": "done(result); result.error and self.settle_all(result)"}),
            (F.KILL,), habits=sharing),
    # --- results ---
    Planted("results are matched to reads in the order of their arrival", "", "linearizable reads",
            edited(ReadQueue.settle, {
                "self._open.pop(number, None)": "self._open.pop(min(self._open, default=0), None)"}),
            (F.DELAY, F.SLOW_LINK, *ELECTIONS), habits=hurried, seed=7),
    Planted("the ids of reads that have ended are used again", "", "linearizable reads",
            edited(ReadQueue.add, {"self.last_id + 1": "max(self._open, default=0) + 1"}),
            (F.PAUSE,), 1, 4000, habits=like(sharing, calm, settled, client_count=4)),
)  # fmt: skip
