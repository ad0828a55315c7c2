"""The Raft core: pure, single-threaded and deterministic.  ``raft.Raft`` is its only interface.

"Section" and "figure" refer to the Raft paper (Ongaro and Ousterhout, 2014), "thesis" to Ongaro's dissertation.

A reading order for newcomers:

1. ``types``, ``messages``, ``proposals`` and ``ready``: the data that goes in and out.
2. ``raft``: ``step``, ``tick``, ``propose`` and ``ready``, and which file handles what.
3. ``core``: the state that all roles share.  ``terms``: what the term of a message does, in one table.
4. ``candidacy`` and ``voting``: an election, from both sides.
5. ``leadership``: how entries are appended, and when a leader steps down.  ``quorum`` has the rule that commits
   them; ``replication`` sends them;
   ``progress`` and ``match_search`` have the state tables of one follower.
6. ``follower`` and ``install``: how a follower takes entries and snapshots.
7. ``log``, ``writes`` and ``outbox``: what is durable, and what has to wait for that.

The others are about one thing each: ``membership`` with ``membership_rules`` and ``configuration``, ``reads``,
``transfer``, ``removed_servers``, ``pace``, ``disk_comparison``.
"""
