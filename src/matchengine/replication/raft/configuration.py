"""Encodes and decodes a cluster configuration in the format of HashiCorp Raft.

The format is msgpack as go-msgpack writes it: a map with the one key ``Servers``, whose value is an array of maps with
their keys in alphabetical order.  Strings use only msgpack's old raw types (there is no ``str8``).  In Go, a key with
the wrong capitalization silently decodes to an empty cluster; here every deviation that could lose a member is an
error.
"""

from collections.abc import Callable
from typing import Any

from matchengine.replication.raft.types import Configuration, Server, Suffrage
from matchengine.util.chunk_reader import ChunkReader

#: Limits for decoding: the total size, and the number of members.
MAX_ENCODED_BYTES = 1024 * 1024
MAX_SERVERS = 1024
#: The longest id or address that the decoder accepts: the maximum length of msgpack's ``raw 16`` type.
MAX_TEXT_BYTES = 0xFFFF
#: Nesting limit for skipped values, so that malformed input cannot overflow the stack.
_MAX_DEPTH = 8


# --- encoding -----------------------------------------------------------------------------


def encode_configuration(configuration: Configuration) -> bytes:
    """The bytes that HashiCorp Raft writes for this configuration, exactly."""
    out = bytearray(b"\x81")
    _put_raw(out, b"Servers")
    if not configuration.servers:
        # In Go a slice that was never filled is nil, and the codec writes nil rather than an empty array.
        out.append(0xC0)
        return bytes(out)
    _put_head(out, len(configuration.servers), 0x90, 0xDC)
    for server in configuration.servers:
        out.append(0x83)
        _put_raw(out, b"Address")
        _put_raw(out, server.address.encode())
        _put_raw(out, b"ID")
        _put_raw(out, server.id.encode())
        _put_raw(out, b"Suffrage")
        out.append(server.suffrage)
    return bytes(out)


def encode_peers(configuration: Configuration) -> bytes:
    """The voters' addresses, in the legacy ``peers`` format that HashiCorp Raft used before protocol version 2.

    HashiCorp Raft 1.1.2, with the gRPC transport of its time, takes a snapshot's members only from this field, and
    crashes if the field is empty.
    """
    addresses = [server.address.encode() for server in configuration.servers if server.suffrage is Suffrage.VOTER]
    if not addresses:
        return b"\xc0"
    out = bytearray()
    _put_head(out, len(addresses), 0x90, 0xDC)
    for address in addresses:
        _put_raw(out, address)
    return bytes(out)


def _put_head(out: bytearray, length: int, fix: int, wide: int) -> None:
    if length < 16:
        out.append(fix | length)
    else:
        out.append(wide)
        out += length.to_bytes(2, "big")


def _put_raw(out: bytearray, data: bytes) -> None:
    if len(data) < 32:
        out.append(0xA0 | len(data))
    else:
        out.append(0xDA)
        out += len(data).to_bytes(2, "big")
    out += data


# --- decoding -----------------------------------------------------------------------------


def decode_configuration(data: bytes) -> Configuration:
    """Read a configuration; ValueError for anything malformed, missing or out of bounds.

    Accepts raw, str and bin strings, nil for no servers, any key order and unknown keys.
    """
    if len(data) > MAX_ENCODED_BYTES:
        raise ValueError(f"configuration: {len(data)} bytes are more than {MAX_ENCODED_BYTES}")
    reader = _MsgpackReader((data,), "configuration")
    fields = reader.struct({"Servers": reader.servers})
    reader.require_end()
    return Configuration(fields["Servers"])


# How many bytes follow each msgpack lead byte.  They hold the length of a string, array or map, or a number's value.
_RAW_WIDTHS = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}
_ARRAY_WIDTHS = {0xDC: 2, 0xDD: 4}
_MAP_WIDTHS = {0xDE: 2, 0xDF: 4}
_UINT_WIDTHS = {0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8}
_INT_WIDTHS = {0xD0: 1, 0xD1: 2, 0xD2: 4, 0xD3: 8}
_SKIPPED_WIDTHS = {0xC0: 0, 0xC2: 0, 0xC3: 0, 0xCA: 4, 0xCB: 8, **_UINT_WIDTHS, **_INT_WIDTHS}


class _MsgpackReader(ChunkReader):
    """Reads the msgpack values that a configuration consists of; every method raises ValueError for anything else."""

    def servers(self) -> tuple[Server, ...]:
        lead = self._lead()
        if lead == 0xC0:
            return ()
        count = self._length(lead, 0x90, 0x0F, _ARRAY_WIDTHS, "array")
        if count > MAX_SERVERS:
            raise ValueError(f"configuration: {count} servers are more than {MAX_SERVERS}")
        return tuple(self._server() for _ in range(count))

    def _server(self) -> Server:
        fields = self.struct({"Address": self._text, "ID": self._text, "Suffrage": self._integer})
        try:
            suffrage = Suffrage(fields["Suffrage"])
        except ValueError:
            raise ValueError(f"configuration: suffrage {fields['Suffrage']} is unknown") from None
        return Server(fields["ID"], fields["Address"], suffrage)

    def struct(self, readers: dict[str, Callable[[], Any]]) -> dict[str, Any]:
        """A map in which every key of ``readers`` occurs exactly once; other keys are skipped."""
        values: dict[str, Any] = {}
        for _ in range(self._length(self._lead(), 0x80, 0x0F, _MAP_WIDTHS, "map")):
            key = self._text()
            if key in values:
                raise ValueError(f"configuration: key {key!r} appears twice")
            if key in readers:
                values[key] = readers[key]()
            else:
                # Skip unknown keys, as Go's codec does, so that later versions can add fields.
                self._skip(0)
        for key in readers:
            if key not in values:
                raise ValueError(f"configuration: key {key!r} is missing")
        return values

    def _text(self) -> str:
        length = self._length(self._lead(), 0xA0, 0x1F, _RAW_WIDTHS, "string")
        if length > MAX_TEXT_BYTES:
            raise ValueError(f"configuration: a string of {length} bytes is longer than {MAX_TEXT_BYTES}")
        try:
            return self.take(length).decode()
        except UnicodeDecodeError:
            raise ValueError("configuration: a string is not UTF-8") from None

    def _integer(self) -> int:
        lead = self._lead()
        if lead < 0x80:
            return lead
        if lead in _UINT_WIDTHS:
            return int.from_bytes(self.take(_UINT_WIDTHS[lead]), "big")
        if lead in _INT_WIDTHS:
            return int.from_bytes(self.take(_INT_WIDTHS[lead]), "big", signed=True)
        raise ValueError(f"configuration: expected an integer, found byte {lead:#04x}")

    def _skip(self, depth: int) -> None:
        if depth > _MAX_DEPTH:
            raise ValueError(f"configuration: nested deeper than {_MAX_DEPTH}")
        lead = self._lead()
        if 0x80 <= lead <= 0x8F or lead in _MAP_WIDTHS:
            self._skip_many(2 * self._length(lead, 0x80, 0x0F, _MAP_WIDTHS, "map"), depth)
        elif 0x90 <= lead <= 0x9F or lead in _ARRAY_WIDTHS:
            self._skip_many(self._length(lead, 0x90, 0x0F, _ARRAY_WIDTHS, "array"), depth)
        elif 0xA0 <= lead <= 0xBF or lead in _RAW_WIDTHS:
            self.take(self._length(lead, 0xA0, 0x1F, _RAW_WIDTHS, "string"))
        elif lead in _SKIPPED_WIDTHS:
            self.take(_SKIPPED_WIDTHS[lead])
        # A lead byte below 0x80 or from 0xE0 up is itself a small integer, so there is nothing more to skip.
        elif 0x80 <= lead < 0xE0:
            raise ValueError(f"configuration: byte {lead:#04x} does not begin a msgpack value")

    def _skip_many(self, count: int, depth: int) -> None:
        # A bogus count cannot make this loop run long: each value consumes at least one byte of the input.
        for _ in range(count):
            self._skip(depth + 1)

    def _length(self, lead: int, fix: int, mask: int, widths: dict[int, int], what: str) -> int:
        if lead & ~mask == fix:
            return lead & mask
        if lead in widths:
            return int.from_bytes(self.take(widths[lead]), "big")
        raise ValueError(f"configuration: expected a {what}, found byte {lead:#04x}")

    def _lead(self) -> int:
        """The byte that says what kind of value follows."""
        return self.take(1)[0]
