"""Reads and makes the Ethernet frames of TCP over IPv4, without options of IP."""

import socket
import struct
from typing import Final, NamedTuple

#: Where the headers of IP and TCP begin in a frame.
_IP_START: Final = 14
_TCP_START: Final = 34
#: The total length, the protocol and the addresses of IP, and the header of TCP up to its flags.
_HEADERS: Final = struct.Struct("!2xH5xB2x4s4sHHIIBB")
_IP_HEADER: Final = struct.Struct("!BxH4xBB2x4s4s")
_TCP_HEADER: Final = struct.Struct("!HHIIBBH4x")
_IP_CHECKSUM_AT: Final = 10
_TCP_CHECKSUM_AT: Final = 16
_VERSION_AND_WORDS: Final = 0x45
_TCP_WORDS: Final = 0x50
_HOPS: Final = 64
_WINDOW: Final = 0xFFFF

FIN: Final = 0x01
SYN: Final = 0x02
RST: Final = 0x04
ACK: Final = 0x10


class Segment(NamedTuple):
    """The headers of a segment of TCP."""

    source_ip: bytes
    target_ip: bytes
    source_port: int
    target_port: int
    sequence: int
    acknowledged: int
    flags: int
    data_bytes: int


def segment_in(frame: bytes) -> Segment | None:
    """The segment in a frame of IPv4, or None for another protocol."""
    if len(frame) < _IP_START + _HEADERS.size:
        return None
    ip_bytes, protocol, *ends_and_numbers, tcp_words, flags = _HEADERS.unpack_from(frame, _IP_START)
    if protocol != socket.IPPROTO_TCP:
        return None
    header_bytes = _TCP_START - _IP_START + 4 * (tcp_words >> 4)
    return Segment._make((*ends_and_numbers, flags, ip_bytes - header_bytes))


def acknowledgement_of(segment: Segment) -> bytes:
    """The IP packet with which the receiver would acknowledge the whole segment.

    A SYN is reset, so that a new connection which happens to get the port of a dead one is made again at once.
    """
    length = segment.data_bytes + bool(segment.flags & (SYN | FIN))
    acknowledged = (segment.sequence + length) % 2**32
    flags = (RST | ACK) if segment.flags & SYN else ACK
    ips = segment.target_ip, segment.source_ip
    ports = segment.target_port, segment.source_port
    tcp = _TCP_HEADER.pack(*ports, segment.acknowledged, acknowledged, _TCP_WORDS, flags, _WINDOW)
    ip = _IP_HEADER.pack(_VERSION_AND_WORDS, _IP_HEADER.size + len(tcp), _HOPS, socket.IPPROTO_TCP, *ips)
    pseudo_header = struct.pack("!4s4sHH", *ips, socket.IPPROTO_TCP, len(tcp))
    return _with_checksum(ip, _IP_CHECKSUM_AT) + _with_checksum(tcp, _TCP_CHECKSUM_AT, pseudo_header)


def _with_checksum(header: bytes, place: int, also_covered: bytes = b"") -> bytes:
    # The ones' complement sum of 16-bit words is the remainder of the whole number, because 2**16 leaves 1.
    checksum = -int.from_bytes(also_covered + header) % 0xFFFF
    return header[:place] + checksum.to_bytes(2) + header[place + 2 :]
