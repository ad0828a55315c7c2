"""Bugs in calls that travel together, which only clients with many callers reach."""

from planting import F, Planted, around, edited, like, several

from matchengine.replication.client.batching import Batcher
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.machine_commands import BatchedCommands, BatchingStream
from matchengine.replication.client.reads.queries import BatchedQueries, _Query
from matchengine.replication.ingress.grouped_commands import GroupLimits
from matchengine.replication.raft.settings import FAST
from matchengine.replication.server.applied_commands import _answers_that_join
from matchengine.replication.sessions import SessionLimits
from matchengine.testing.simulator.timeline import MS

FAILOVERS = (F.SUCCESSION, F.TRANSFER, F.KILL)
#: The disks are slow, so that a change of the leader mostly meets a batch in flight.  The entries are small, so that
#: a part of a batch can be committed without the rest.
failing_over = like(
    client_count=1, sleeps=False, burst=1, timing=FAST, learners=0, grows=False,
    fault_gap_us=400 * MS, think_us=150 * MS, disk_latency=(10 * MS, 60 * MS), session_limits=SessionLimits(),
    group_limits=GroupLimits(large_bytes=200, entry_bytes=400),
)  # fmt: skip


def repeat_second_half(original, driver):
    """The later commands of the batches that have lost their stream get second sequences too.

    That happens a little later: two executions in a row mostly look like one to the callers.
    """
    has_batches = isinstance(driver._stream, BatchingStream)
    unanswered = [*driver.commands._queue][: driver.commands.in_flight] if has_batches else []
    for numbered in unanswered[(len(unanswered) + 1) // 2 :]:
        driver._stream._client.context.timeline.after(300 * MS, add_again, driver, numbered)
    return original(driver)


def add_again(driver, numbered):
    if not driver.is_over:
        driver.add(numbered.command, numbered.ticket)


def join_equal_query(original, batcher, caller):
    """A query takes the answer of an equal one, whose request has already left."""
    sent = (each for batch in batcher._in_flight.values() for each in batch.calls if isinstance(each, _Query))
    equal = next((each for each in sent if each.data == caller.data and not each.future.done()), None)
    if equal is None:
        original(batcher, caller)
    else:
        caller.future = equal.future


def bug(name, caught_by, plant, saying="", seed=0):
    return Planted(name, "", caught_by, plant, FAILOVERS, steps=5000, habits=failing_over, seed=seed, saying=saying)


PARTLY_REPEATED = bug("a batch is partly repeated after a failover", "exactly once",
                      around(SessionDriver, "_turn", repeat_second_half))  # fmt: skip
LATE_READ = bug("a read joins a request that was sent before it began", "linearizable reads",
                around(Batcher, "add", join_equal_query), "was known")  # fmt: skip

BATCHING = (
    PARTLY_REPEATED,
    LATE_READ,
    bug("the newest caller is sent first", "own calls",
        edited(Batcher.add, {"_waiting.append(": "_waiting.appendleft("}), "after call"),
    bug("a command that was given up in the queue is sent", "own calls",
        several(edited(Batcher._next_batch, {"not call.future.done()": "True"}),
                edited(BatchedCommands._send_in_session, {" if not call.future.done()": ""})), "not sent", seed=7),
    bug("answers from two entries share a position", "acknowledged commands kept",
        edited(_answers_that_join, {"not is_next_in_entry": "False"}), "stands at"),
    bug("the answers to a part of a request go to its last queries", "linearizable reads",
        edited(BatchedQueries._deliver, {"zip(queries,": "zip(queries[-len(answers) :],"}),
        "rightly|another query"),
)  # fmt: skip
