"""Library level 3: a compressed command takes effect as the same command would without compression."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from journal import GatheringLog

from matchengine.replication.contracts.levels import COMPRESSED_COMMANDS, Levels
from matchengine.replication.sessions import (
    ENVELOPE,
    MAX_COMMAND_BYTES,
    EnvelopeKind,
    SessionCommand,
    SessionStatus,
    compressed_envelope,
    raise_levels_envelope,
)
from matchengine.util.compression import compress, decompress

LARGE = b"an order " * 500


def compressing():
    """A log at that level, and an open session."""
    log = GatheringLog()
    log.put(raise_levels_envelope(Levels(COMPRESSED_COMMANDS, 0)))
    return log, log.open()


def entry_with(session, block):
    return ENVELOPE.pack(1, EnvelopeKind.COMPRESSED_COMMAND, 0, session, 1, 0) + block


@given(st.binary(max_size=200), st.integers(1, 50))
def test_a_block_gives_its_data_back(piece, times):
    assert decompress(compress(piece * times), len(piece) * times) == piece * times


def test_the_format_of_a_block_is_fixed():
    """Logs hold such blocks: 2 bytes, 23 more from 2 bytes back, and 5 to end with."""
    assert decompress(b"\x1e\0\0\0" + b"\x2fab\x02\0\x04" + b"\x50vwxyz", 30) == (b"ab" * 13)[:25] + b"vwxyz"


def test_a_block_cannot_read_memory_that_it_has_not_written():
    """A match at the distance 0 is invalid.  The library may take it, but only for zeros."""
    block = b"\x19\x01\0\0" + b"\x1fa\0\0\xff\x01" + b"\x50vwxyz"
    decompress(compress(b"secret" * 47), 300)
    try:
        data = decompress(block, 300)
    except ValueError:
        return
    assert data == b"a" + bytes(275) + b"vwxyz"


def test_the_machine_gets_the_command_and_a_retry_in_either_form_gets_the_first_answer():
    log, session = compressing()
    command = SessionCommand(session, 1, 0, LARGE)
    data = compressed_envelope(command)
    assert len(data) < len(LARGE) // 10
    first = log.put(data)
    assert (first.status, first.payload) == (SessionStatus.OK, b"1:" + LARGE)
    assert log.put(data) == log.put(command.envelope()) == first
    assert len(log.journal.seen) == 1


def test_a_command_that_does_not_shrink_stays_as_it_is():
    """With its block, the largest one would not fit an entry."""
    command = SessionCommand(1, 1, 0, Random(1).randbytes(MAX_COMMAND_BYTES))
    assert compressed_envelope(command) == command.envelope()


def test_a_command_that_is_too_large_stays_as_it_is():
    """The backend then refuses it.  Its block would get into the log, and be malformed there."""
    command = SessionCommand(1, 1, 0, bytes(MAX_COMMAND_BYTES + 1))
    assert compressed_envelope(command) == command.envelope()


def test_below_level_3_the_entry_is_malformed():
    log = GatheringLog()
    assert log.put(entry_with(log.open(), compress(LARGE))).status is SessionStatus.MALFORMED
    assert log.journal.seen == []


@pytest.mark.parametrize(
    "block",
    [
        b"",
        b"\1\0\0",
        compress(LARGE)[:-1],
        compress(LARGE) + b"\0",
        (len(LARGE) + 1).to_bytes(4, "little") + compress(LARGE)[4:],
        (len(LARGE) - 1).to_bytes(4, "little") + compress(LARGE)[4:],
        compress(bytes(MAX_COMMAND_BYTES + 1)),
        b"\xff\xff\xff\xff\0",
    ],
    ids=["empty", "no size", "cut", "too long", "size above", "size below", "above a command", "4 GiB"],
)
def test_an_entry_without_the_block_of_a_command_is_malformed_and_changes_nothing(block):
    log, session = compressing()
    assert log.put(entry_with(session, block)).status is SessionStatus.MALFORMED
    assert log.journal.seen == []
    assert log.put(entry_with(session, compress(bytes(MAX_COMMAND_BYTES)))).status is SessionStatus.OK
