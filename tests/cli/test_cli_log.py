"""``matchengine log show``: every kind of entry in words, logs of any state, and no secret."""

import json
from random import Random

import pytest

from matchengine.cli.entry_text import entry_text
from matchengine.cli.main import main
from matchengine.exchange.codec import ConditionFlag, Conditions
from matchengine.exchange.gateway_sessions import SessionAction, SessionChange, pack_changes
from matchengine.exchange.grants import pack_grants, pack_traders
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.raft.configuration import encode_configuration
from matchengine.replication.raft.types import Configuration, Entry, EntryType, HardState, Server, Suffrage
from matchengine.replication.sessions import (
    LastEntry,
    SessionCommand,
    close_envelope,
    command_envelope,
    commands_envelope,
    compressed_envelope,
    end_named_envelope,
    end_session_envelope,
    expire_sessions_envelope,
    keep_alive_envelope,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.deadlines import with_deadline
from matchengine.replication.sessions.keyed import IdempotencyKey, with_key
from matchengine.replication.sessions.request_table import RequestTable, with_table
from matchengine.replication.storage.storage import open_storage
from matchengine.venue.server.instrument_rules import pack_instrument
from old_entries import expire_envelope

SECRET = 0xDEADBEEF12345678
MEMBERS = Configuration((Server("a", "h:1"), Server("b", "h:2", Suffrage.NONVOTER)))
GTC = OrdType.LIMIT | TimeInForce.GTC << 4


def batch(*records):
    return BATCH_HEADER.pack(1, KIND_ORDERS, 0, len(records)) + b"".join(records)


NEW = COMMAND.pack(CommandType.NEW, Side.BUY, GTC, 0, 3, 9, 0, 17, 0, 995, 10)
CANCEL = COMMAND.pack(CommandType.CANCEL, 0, 0, 0, 0, 9, 0, 0, 17, 0, 0)
CANCELING = SessionCommand(SECRET, 6, 4, batch(CANCEL))
TEXTS = {
    with_deadline(with_key(CANCELING, IdempotencyKey(bytes(16), 1)), 9).envelope(): (
        "command 6 of a session: cancel 17, account 9, with an idempotency key, with a deadline"
    ),
    with_table(CANCELING, RequestTable([0, 1], [9, 9])).envelope(): (
        "command 6 of a session: cancel 17, account 9, in 2 requests of a gateway"
    ),
    command_envelope(SECRET, 5, 4, batch(NEW)): (
        "command 5 of a session: new 17, account 9, buy 10 @ 995 of instrument 3"
    ),
    command_envelope(SECRET, 6, 4, batch(CANCEL)): "command 6 of a session: cancel 17, account 9",
    command_envelope(SECRET, 6, 4, batch(Conditions(ConditionFlag.ONLY_NEW, order_id=4).pack(), CANCEL)): (
        "command 6 of a session: cancel 17 (only new, order id 4), account 9"
    ),
    command_envelope(SECRET, 7, 4, batch(NEW, NEW, CANCEL)): "command 7 of a session: 3 orders (2 new, 1 cancel)",
    command_envelope(SECRET, 8, 4, pack_instrument("ACME", "0.01", "1")): (
        "command 8 of a session: list instrument ACME with tick 0.01 and lot 1"
    ),
    command_envelope(SECRET, 9, 4, pack_changes([SessionChange(SessionAction.CLAIM, "X/ALICE")])): (
        "command 9 of a session: sessions of gateways: 1 changes"
    ),
    command_envelope(SECRET, 9, 4, b'{"put": 1}'): 'command 9 of a session: 10 bytes: {"put": 1}',
    commands_envelope([SessionCommand(SECRET, 1, 0, b"a"), SessionCommand(SECRET + 1, 1, 0, batch(CANCEL))]): (
        "2 commands of sessions: 1 bytes: a; cancel 17, account 9"
    ),
    command_envelope(SECRET, 3, 2, pack_grants("alice", [(7, 7), (10, 19)], is_grant=False)): (
        "command 3 of a session: revoke accounts 7 10-19 from trader alice"
    ),
    command_envelope(SECRET, 3, 2, pack_traders([("alice", 1)], batch(CANCEL))): (
        "command 3 of a session: cancel 17, account 9, for trader alice"
    ),
    command_envelope(
        SECRET, 3, 2, pack_traders([("", 1)], batch(CANCEL))
    ): "command 3 of a session: cancel 17, account 9",
    compressed_envelope(SessionCommand(SECRET, 5, 4, b"a" * 30)): (
        f"command 5 of a session, compressed: 30 bytes: {'a' * 30}"
    ),
    open_envelope("desk", SECRET): "session opened for 'desk'",
    keep_alive_envelope(SECRET): "session kept alive",
    close_envelope(SECRET): "session closed by its client",
    expire_envelope(600 * 10**9): "sessions closed that were idle for 600 s",
    expire_sessions_envelope([LastEntry(SECRET, 7)]): "idle sessions closed: 1",
    end_session_envelope(4711): "sessions closed by an operator: number 4711",
    end_named_envelope("desk"): "sessions closed by an operator: name 'desk'",
    raise_levels_envelope(Levels(2, 1)): "feature level 2.1",
    b"word": "4 bytes: word",
}


@pytest.mark.parametrize(("data", "text"), TEXTS.items(), ids=TEXTS.values())
def test_each_kind_of_command_has_its_words(data, text):
    assert entry_text(Entry(1, 1, data=data)) == text


def test_any_bytes_have_some_text():
    random, known = Random(7), list(TEXTS)
    for _ in range(5000):
        data = bytearray(random.choice(known))
        for _ in range(random.randrange(4)):
            data[random.randrange(len(data))] = random.randrange(256)
        assert entry_text(Entry(1, 1, data=bytes(data[: random.randrange(len(data) + 1)])))


@pytest.fixture
def directory(tmp_path):
    """The directory of a node that has stopped, with four entries."""
    storage = open_storage(tmp_path / "a", "a")
    storage.stable.save(HardState(2, "a"))
    storage.log.append(
        [
            Entry(1, 1, EntryType.CONFIGURATION, encode_configuration(MEMBERS)),
            Entry(2, 2, EntryType.NOOP, appended_at=1_700_000_000_123_456_789),
            Entry(3, 2, data=open_envelope("a\x1b[31m", SECRET)),
            Entry(4, 2, data=command_envelope(SECRET, 1, 0, batch(NEW))),
        ]
    )
    storage.log.sync()
    storage.close()
    return tmp_path / "a"


def test_a_line_has_index_term_time_and_text(directory, capsys):
    assert main(["log", "show", str(directory)]) == 0
    first, second, third, _ = capsys.readouterr().out.splitlines()
    assert first.split(maxsplit=2) == ["1", "1", "members: a at h:1, b at h:2 without a vote"]
    assert second.split(maxsplit=3) == ["2", "2", "2023-11-14T22:13:20.123+00:00", "a leader begins its term"]
    assert third.endswith(r"'a\x1b[31m'")


def test_a_part_can_be_printed_as_json(directory, capsys):
    assert main(["log", "show", str(directory), "--first", "2", "--last", "3", "--json"]) == 0
    second, third = map(json.loads, capsys.readouterr().out.splitlines())
    assert (second["index"], second["type"], third["text"]) == (2, "noop", r"session opened for 'a\x1b[31m'")


def test_the_ids_of_sessions_stay_secret(directory, capsys):
    main(["log", "show", str(directory)])
    main(["log", "show", str(directory), "--json"])
    out = capsys.readouterr().out.lower()
    assert str(SECRET) not in out
    assert f"{SECRET:x}" not in out


def test_damage_is_reported_after_what_can_be_read(directory, capsys):
    (segment,) = (directory / "log").glob("*.log")
    data = segment.read_bytes()
    at = data.index(b"a\x1b[31m")
    segment.write_bytes(data[:at] + b"b" + data[at + 1 :])
    assert main(["log", "show", str(directory)]) == 1
    assert "after entry 0" in capsys.readouterr().err
    assert segment.read_bytes()[at : at + 1] == b"b"  # nothing was repaired


def test_a_directory_in_use_is_refused(directory, capsys):
    storage = open_storage(directory, "a")
    assert main(["log", "show", str(directory)]) == 3
    assert "another process uses this directory" in capsys.readouterr().err
    storage.close()
    assert main(["log", "show", str(directory.parent / "b")]) == 3
    assert "not a node's directory" in capsys.readouterr().err
