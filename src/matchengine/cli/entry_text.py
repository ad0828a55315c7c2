"""Entries of the log in words.  Ids of sessions are left out: who knows one can trade in it."""

from collections import Counter
from typing import Final

from matchengine.exchange.codec import CommandRecord, ConditionFlag, batch_header, unpack_batch
from matchengine.exchange.grants import unpack_traders
from matchengine.exchange.layout import KIND_SESSIONS, KIND_TRADERS, VERSION
from matchengine.exchange.types import CommandType, FuturesCommand, Side
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.types import Entry, EntryType, Suffrage
from matchengine.replication.sessions.deadlines import split_deadline
from matchengine.replication.sessions.envelopes import (
    ENVELOPE,
    LAST_ENTRY,
    LEVELS_VERSION,
    EnvelopeKind,
    SessionCommand,
    decode_compressed,
)
from matchengine.replication.sessions.grouped import decode_commands
from matchengine.replication.sessions.keyed import split_key
from matchengine.replication.sessions.request_table import table_of, without_table
from matchengine.venue.client.actions import CommandWords

_SHOWN_BYTES: Final = 60
_SIDES: Final = {side.value: side.name.lower() for side in Side}
_NAMES: Final[dict[int, str]] = {
    CommandType.NEW: "new",
    CommandType.CANCEL: "cancel",
    CommandType.REPLACE: "replace",
    CommandType.REDUCE: "reduce",
    CommandType.CANCEL_ALL: "cancel all",
    CommandType.SET_RULE: "set a rule",
    CommandType.SET_LIMIT: "set a limit",
    FuturesCommand.SET_LEVERAGE: "set the leverage",
    FuturesCommand.SET_MARGIN_TYPE: "set the margin type",
    FuturesCommand.SET_POSITION_MODE: "set the position mode",
    FuturesCommand.MOVE_MARGIN: "move margin",
    FuturesCommand.TRANSFER: "futures transfer",
}


def entry_text(entry: Entry) -> str:
    """What the entry asks for, in one line that may have any characters of clients."""
    if entry.type is EntryType.CONFIGURATION:
        servers = decode_configuration(entry.data).servers
        votes = ("" if server.suffrage is Suffrage.VOTER else " without a vote" for server in servers)
        return "members: " + ", ".join(f"{s.id} at {s.address}{vote}" for s, vote in zip(servers, votes, strict=True))
    if entry.type is not EntryType.COMMAND:
        return {EntryType.NOOP: "a leader begins its term", EntryType.BARRIER: "barrier"}.get(entry.type, "unknown")
    if len(entry.data) < ENVELOPE.size or entry.data[0] not in (1, LEVELS_VERSION):
        return _raw(entry.data)
    return _envelope_text(entry.data)


def _envelope_text(data: bytes) -> str:
    _, kind, _, session_id, sequence, more = ENVELOPE.unpack_from(data)
    payload = data[ENVELOPE.size :]
    match kind:
        case EnvelopeKind.COMMAND:
            text = _session_command_text(SessionCommand(session_id, sequence, more, payload))
            return f"command {sequence} of a session: {text}"
        case EnvelopeKind.COMPRESSED_COMMAND if command := decode_compressed(data):
            return f"command {sequence} of a session, compressed: {_session_command_text(command)}"
        case EnvelopeKind.COMMANDS:
            commands = decode_commands(data) or []
            return f"{len(commands)} commands of sessions: {'; '.join(map(_session_command_text, commands))}"
        case EnvelopeKind.OPEN:
            return f"session opened for {payload.decode(errors='replace')!r}"
        case EnvelopeKind.KEEP_ALIVE:
            return "session kept alive"
        case EnvelopeKind.CLOSE:
            return "session closed by its client"
        case EnvelopeKind.EXPIRE:
            return f"sessions closed that were idle for {sequence / 1e9:g} s"
        case EnvelopeKind.EXPIRE_SESSIONS:
            return f"idle sessions closed: {len(payload) // LAST_ENTRY.size}"
        case EnvelopeKind.END_SESSIONS:
            which = f"number {sequence}" if sequence else f"name {payload.decode(errors='replace')!r}"
            return f"sessions closed by an operator: {which}"
        case EnvelopeKind.RAISE_LEVELS:
            return f"feature level {sequence}.{more}"
    return _raw(data)


def _session_command_text(command: SessionCommand) -> str:
    if (table := table_of(command)) is not None:
        return f"{_command_text(without_table(command).payload)}, in {len(table.sizes):,} requests of a gateway"
    command, deadline_ns = split_deadline(command)
    command, key = split_key(command)
    text = _command_text(command.payload)
    if key:
        text += ", with an idempotency key"
    if deadline_ns:
        text += ", with a deadline"
    return text


def _command_text(command: bytes) -> str:
    """A batch of the exchange, or the bytes of another state machine's command."""
    try:
        return _batch_text(command)
    except ValueError:
        return _raw(command)


def _batch_text(batch: bytes) -> str:
    """Raises ValueError for a malformed batch."""
    header = batch_header(batch)
    if header.version != VERSION or header.reserved or not header.count:
        return _raw(batch)
    if texts := CommandWords({}, {}).of(batch):
        return texts[0] + (f", and {len(texts) - 1:,} more" if texts[1:] else "")
    if header.kind == KIND_TRADERS:
        return _traders_text(batch)
    if header.kind == KIND_SESSIONS:
        return f"sessions of gateways: {header.count} changes"
    return _orders_text(unpack_batch(batch))


def _traders_text(command: bytes) -> str:
    shares, orders = unpack_traders(command)
    traders = ", ".join(sorted({trader for trader, _ in shares if trader}))
    return _command_text(orders) + (f", for trader {traders}" if traders else "")


def _orders_text(commands: list[CommandRecord]) -> str:
    if len(commands) != 1:
        counts = Counter(_NAMES.get(each.type, "unknown") for each in commands)
        return f"{len(commands):,} orders ({', '.join(f'{count:,} {name}' for name, count in counts.items())})"
    [order] = commands
    what = f"{_NAMES.get(order.type, 'unknown')} {order.cl_ord_id or order.orig_cl_ord_id or ''}".rstrip()
    if given := order.conditions:
        named = [flag.name.lower().replace("_", " ") for flag in ConditionFlag if given.flags & flag]
        named += [f"order id {given.order_id}"] if given.order_id else []
        what += f" ({', '.join(named)})" if named else ""
    terms = f", {_SIDES.get(order.side, 'side?')} {order.quantity} @ {order.price} of instrument {order.instrument}"
    return f"{what}, account {order.account}{terms if order.type == CommandType.NEW else ''}"


def _raw(data: bytes) -> str:
    shown = data[:_SHOWN_BYTES].decode("latin-1")
    return f"{len(data)} bytes: {shown}{'...' if len(data) > _SHOWN_BYTES else ''}"
