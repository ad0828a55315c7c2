"""The Raft core: pure, single-threaded and deterministic.  It is driven only through ``raft.Raft``.

"Section" and "figure" refer to the Raft paper (Ongaro and Ousterhout, 2014), "thesis" to Ongaro's dissertation.

A reading order for newcomers:

1. ``types``, ``messages``, ``proposals`` and ``ready``: the data that goes in and out.
2. ``raft``: ``step``, ``tick``, ``propose`` and ``ready``, and which file handles what.
3. ``core``: the state that all roles share.  ``terms``: how a server reacts to the term of a message.
4. ``candidacy`` and ``voting``: an election, from both sides.
5. ``leadership``: how entries are appended, and when a leader steps down.  ``quorum`` has the commit rule, and
   ``replication`` sends the entries.  ``progress`` and ``match_search`` have the state tables for one follower.
6. ``follower`` and ``install``: how a follower takes entries and snapshots.
7. ``log``, ``writes`` and ``outbox``: which state is durable, and which messages wait for the disk.

``settings`` has the timeouts and limits, and ``status`` the state that observers see.  The remaining modules cover
single features: membership changes (``membership``, ``membership_rules`` and ``configuration``), linearizable reads
(``reads``), leadership transfer (``transfer``), telling servers of their removal (``removed_servers``), adaptive
timeouts (``pace``), and detecting a leader's slow disk (``disk_comparison``).
"""
