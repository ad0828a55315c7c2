"""The journal: what a node has applied, by log index, in memory and in segments on disk.

Feeds, queries and exports read it; docs/specifications/files.md describes its files.  Nothing here has a clock, a
thread or an event loop, and the disk is a :class:`~matchengine.replication.storage.files.FileSystem`, so a simulator
can drive all of it.
"""
