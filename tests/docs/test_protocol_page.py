"""docs/specifications/protocol.md against the program: the worked example, and the types, codes and limits."""

import re
from pathlib import Path

import pytest

from manual_scheduler import ManualScheduler
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.contracts.state_machine import finish
from matchengine.replication.ingress import order_connection
from matchengine.replication.ingress.grouped_commands import GroupedCommands
from matchengine.replication.ingress.order_connection import OrderConnection
from matchengine.replication.ingress.order_frames import (
    MAX_REQUEST_LENGTH,
    MAX_RESPONSE_LENGTH,
    PROTOCOL_VERSION,
    ErrorCode,
    ErrorFrame,
    FrameType,
    Open,
    SessionReply,
)
from matchengine.replication.ingress.session_requests import propose_checked
from matchengine.replication.ingress.slices import SLICE_BYTES
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import (
    SessionCommand,
    SessionMachine,
    SessionStatus,
    command_envelope,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.util.answers import from_chunks
from matchengine.venue.exchange_machine import ExchangeStateMachine
from matchengine.venue.server.instrument_rules import pack_instrument

PAGE = (Path(__file__).resolve().parents[2] / "docs/specifications/protocol.md").read_text()
SESSION_ID = 0x1122334455667788
TIME_NS = 1_766_073_600_000_000_000
#: ``>`` or ``<``, bytes in hexadecimal, and after two spaces what they are.
LINE = re.compile(r"^([><]) ((?:[0-9a-f]{2} ?)+)(?:  .*)?$", re.MULTILINE)


class Exchange:
    """An exchange with one instrument on a log in memory, and the transport of the connections to it."""

    is_leader = machine_is_readable = True

    def __init__(self):
        self.machine = SessionMachine(ExchangeStateMachine())
        self.index = 0
        self.written = b""
        self.commands = GroupedCommands(
            propose=lambda data, done: done(self.apply(data)),
            scheduler=ManualScheduler(lambda send: send()),
        )
        self.apply(raise_levels_envelope(self.machine.newest_levels))
        self.apply(open_envelope("lister", 1))
        self.apply(command_envelope(1, 1, 0, pack_instrument("ACME", "0.01", "1")))

    def apply(self, data):
        self.index += 1
        entry = Entry(self.index, 1, data=data, appended_at=TIME_NS + self.index)
        return Outcome(self.index, from_chunks(finish(self.machine.begin(entry))))

    def check(self, session_id, orders):
        pass

    def propose(self, session_id, orders, done):
        command = SessionCommand(session_id, orders.sequence, orders.acknowledged, orders.batch)
        propose_checked(self, self.machine, command, done)

    def ask(self, request, session_id, caller, done):
        if isinstance(request, Open):
            self.apply(open_envelope(request.client_name, SESSION_ID))
        done(SessionReply(SESSION_ID, SessionStatus.OK))

    def describe(self, error):
        return ErrorFrame(ErrorCode.INVALID, "", str(error))

    def write(self, data):
        self.written += data

    def pause_reading(self):
        pass

    resume_reading = finish = pause_reading


def test_the_worked_example_is_exact():
    exchange = Exchange()
    blocks = [LINE.findall(block) for block in re.findall(r"^```text\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)]
    conversations = [lines for lines in blocks if lines]
    assert len(conversations) == 2
    for lines in conversations:
        connection = OrderConnection(exchange, exchange)
        sent, expected = (b"".join(bytes.fromhex(data) for who, data in lines if who == end) for end in "><")
        exchange.written = b""
        connection.received(sent)
        assert exchange.written.hex(" ") == expected.hex(" ")


@pytest.mark.parametrize("kind", FrameType)
def test_every_frame_has_its_section(kind):
    assert re.search(rf"^### {kind.name} \({kind:d}\)$", PAGE, re.MULTILINE)


@pytest.mark.parametrize("number", [*ErrorCode, *SessionStatus], ids=lambda number: number.name)
def test_every_code_and_status_is_explained(number):
    assert re.search(rf"^\| {number:d} \| {number.name} \| \w", PAGE, re.MULTILINE)


def test_the_limits_are_those_of_the_program():
    limits = (
        f"protocol version is **{PROTOCOL_VERSION}**",
        f"| {MAX_REQUEST_LENGTH:,} | maximum length of a client's frame",
        f"| {MAX_RESPONSE_LENGTH:,} | maximum length of a node's frame",
        f"| {SLICE_BYTES:,} bytes | maximum response data in one REPORTS frame",
        f"| {order_connection.CONNECTION_LIMITS.unanswered} | maximum unanswered requests",
        f"| {order_connection.CONNECTION_LIMITS.unanswered_bytes:,} bytes | maximum size of those requests",
        f"| {order_connection.MAX_IDLE_S:g} s | time without an open session",
        f"| {order_connection.MAX_STUCK_S:g} s | time that a client may read nothing",
        f"| {order_connection.MAX_FAREWELL_S:g} s | time to close a connection",
    )
    assert [limit for limit in limits if limit not in PAGE] == []
