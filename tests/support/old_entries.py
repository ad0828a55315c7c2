"""Entries that only old logs have."""

from matchengine.replication.sessions.envelopes import ENVELOPE, VERSION, EnvelopeKind


def expire_envelope(idle_ns):
    """The entry that ends every session idle for longer than ``idle_ns`` of log time, at library level 0 only."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.EXPIRE, 0, 0, idle_ns, 0)
