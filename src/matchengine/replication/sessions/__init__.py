"""Client sessions around any state machine: every command takes effect exactly once.

A client that gets no answer must retry, but its command may already have been executed.  Sessions deduplicate such
retries, as in section 6.3 of Ongaro's thesis.  A client opens a session through the log and numbers its commands from
1, without gaps.  The session caches each answer until the client acknowledges it, so a retry gets the first answer
again, through any leader.  A command of an unknown or ended session is refused and not executed.  Log entries decide
which sessions end, so all replicas end the same sessions at the same entry.
"""

from matchengine.replication.sessions.bounded import Ending, EndReason
from matchengine.replication.sessions.envelopes import (
    ANSWER,
    ENVELOPE,
    LEVELS,
    MAX_CLIENT_NAME_BYTES,
    MAX_COMMAND_BYTES,
    MAX_SESSION_ID,
    SESSION_OK,
    EnvelopeKind,
    LastEntry,
    SessionAnswer,
    SessionCommand,
    SessionStatus,
    close_envelope,
    command_envelope,
    compressed_envelope,
    decode_answer,
    encode_answer,
    end_named_envelope,
    end_session_envelope,
    expire_sessions_envelope,
    keep_alive_envelope,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.grouped import COMMAND_ROW, commands_envelope, split_answers
from matchengine.replication.sessions.machine import SessionInfo, SessionMachine
from matchengine.replication.sessions.table import LIMITS, SessionLimits

__all__ = [
    "ANSWER",
    "COMMAND_ROW",
    "ENVELOPE",
    "LEVELS",
    "LIMITS",
    "MAX_CLIENT_NAME_BYTES",
    "MAX_COMMAND_BYTES",
    "MAX_SESSION_ID",
    "SESSION_OK",
    "EndReason",
    "Ending",
    "EnvelopeKind",
    "LastEntry",
    "SessionAnswer",
    "SessionCommand",
    "SessionInfo",
    "SessionLimits",
    "SessionMachine",
    "SessionStatus",
    "close_envelope",
    "command_envelope",
    "commands_envelope",
    "compressed_envelope",
    "decode_answer",
    "encode_answer",
    "end_named_envelope",
    "end_session_envelope",
    "expire_sessions_envelope",
    "keep_alive_envelope",
    "open_envelope",
    "raise_levels_envelope",
    "split_answers",
]
