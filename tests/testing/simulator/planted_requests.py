"""Bugs in the batches of gateways: in the keys, the deadlines and the grants of their requests."""

from planting import LAGGING, Planted, edited, like, short_logs, steady

from matchengine.exchange import batch_parts
from matchengine.exchange.grants import Grants
from matchengine.replication.raft.settings import FAST
from matchengine.replication.sessions import SessionLimits, deadlines, snapshot
from matchengine.replication.sessions.keyed import FirstAnswers
from matchengine.replication.sessions.machine import SessionMachine
from matchengine.testing.simulator.timeline import MS

batching = like(
    steady, has_gateways=True, client_count=2, sleeps=False, timing=FAST, learners=0, burst=4,
    disk_latency=(60, 3 * MS), session_limits=SessionLimits(),
)  # fmt: skip
forgetful = like(batching, session_limits=SessionLimits(first_answers_bytes=3000))
#: The answers to most batches are too large to be kept whole.
dividing = like(batching, session_limits=SessionLimits(first_answer_bytes=500))
RULE = "requests of gateways"


def bug(name, function, changes, *, caught_by=RULE, habits=batching, faults=(), nodes=1, seed=0):
    return Planted(name, "", caught_by, edited(function, changes), faults, nodes, 6000, habits=habits, seed=seed)


REQUESTS = (
    # --- keys ---
    bug("the keys of a batch are missing in a snapshot", snapshot.snapshot_chunks,
        {"list(first_answers.in_order)": "[each for each in first_answers.in_order if type(each) is FirstAnswer]"},
        habits=like(batching, short_logs), faults=LAGGING, nodes=3, seed=9),
    bug("a request that is twice in a batch is executed twice", SessionMachine._statuses,
        {"executed.update(names)": "pass"}),
    bug("the keys of a batch are forgotten by the time of its oldest request", FirstAnswers.remember_all,
        {"max(table.made_times)": "min(table.made_times)"}, habits=forgetful),
    bug("a late request uses up its key", SessionMachine._statuses,
        {"statuses.append(SessionStatus.LATE)": "statuses.append(SessionStatus.LATE); executed.update(names)"},
        seed=1),
    bug("a repetition gets the reports of its neighbour", FirstAnswers.kept_for,
        {"parts_of(kept.sizes)[request]": "parts_of(kept.sizes)[request - 1]"}),
    bug("the keys of a batch with a large answer are not kept", FirstAnswers.remember_all,
        {"self.remember(IdempotencyKey(name, made_ns), _owner(owner), now_ns, own, is_split=is_split)": "pass"},
        habits=dividing),
    # --- deadlines ---
    bug("the latest deadline of a batch counts for all", SessionMachine._statuses,
        {"min(table.deadlines)": "max(table.deadlines)"}),
    bug("the earliest deadline of a batch counts for all", SessionMachine._statuses,
        {"stamp > deadline_ns": "stamp > min(table.deadlines)"}),
    bug("a late repetition of an executed request is told that it is late", SessionMachine._statuses,
        {"if names and not": "if stamp <= deadline_ns and names and not"}),
    bug("reads wait only after the latest deadline of a batch", deadlines.earliest_deadline,
        {"min(table.deadlines)": "max(table.deadlines)"},
        habits=like(batching, disk_latency=(5 * MS, 60 * MS)), nodes=3, seed=1),
    # --- grants and accounts ---
    bug("the traders of a batch move up when a request is taken out", batch_parts.only_commands,
        {"pack_traders(kept_shares,":
         "pack_traders([(t, n) for (t, _), n in zip(shares, filter(None, (n for _, n in kept_shares)))],"},
        caught_by="granted accounts"),
    bug("a batch loses its traders when a request is taken out", batch_parts.only_commands,
        {"append((trader,": "append(('',"}, caught_by="granted accounts", seed=1),
    bug("each trader's grants are applied to the first orders of a batch", Grants._screened_for_traders,
        {"first += count": "pass"}, caught_by="granted accounts"),
    bug("a trader's gateway needs no grants of its own", Grants.screened,
        {"batch = self._screened_for_traders(batch)": "return self._screened_for_traders(batch)"},
        caught_by="granted accounts", seed=1),
    bug("the batches of a trader's gateway are malformed", Grants.screened,
        {"batch.startswith(_FOR_TRADERS)": "batch.startswith(_FOR_TRADERS) and not client.startswith(TRADER)"}),
    bug("a trader's gateway gets the reports of all its accounts", Grants.visible_to,
        {"batch.startswith(_FOR_TRADERS)": "batch.startswith(_FOR_TRADERS) and not client.startswith(TRADER)"}),
    bug("a batch gets the reports of counterparties", Grants.visible_to, {"return []": "return None"}),
    bug("the keys of a batch have no owners", FirstAnswers.kept_for, {"_owner(kept.owners[request])": "None"}),
)  # fmt: skip
