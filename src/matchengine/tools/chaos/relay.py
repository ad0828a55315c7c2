"""A host on the bridge that forwards frames late, slowly or never.

It makes slow links and dead connections, and also delay and loss if the kernel lacks netem.
"""

import asyncio
import contextlib
import os
import struct
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from random import Random
from typing import Final

from matchengine.tools.chaos.frames import RST, acknowledgement_of, segment_in
from matchengine.util import system

#: Delay and jitter in milliseconds, share of frames lost.
type Disturbance = tuple[float, float, float]

DEVICE: Final = "mech-relay"
#: The relay acknowledges the segments that are sent to this hardware address, and forwards none of them.
SINK: Final = "02:00:00:00:ff:03"
_TUNSETIFF: Final = 0x400454CA
_IFF_TAP_NO_PI: Final = 0x0002 | 0x1000
_FRAME_BYTES: Final = 65536
_FRAMES_AT_ONCE: Final = 64
_MAX_WAITING: Final = 20_000
_IPV4: Final = b"\x08\x00"


class _SlowLink:
    """Passes frames to ``send`` in their order, at ``bytes_per_s``."""

    def __init__(self, bytes_per_s: float, send: Callable[[bytes], None]) -> None:
        self._bytes_per_s = bytes_per_s
        self._send = send
        self._frames = deque[bytes]()

    def take(self, frame: bytes) -> None:
        if len(self._frames) < _MAX_WAITING:
            self._frames.append(frame)
        if len(self._frames) == 1:
            self._begin_frame()

    def flush(self) -> None:
        while self._frames:
            self._send(self._frames.popleft())

    def _begin_frame(self) -> None:
        asyncio.get_running_loop().call_later(len(self._frames[0]) / self._bytes_per_s, self._end_frame)

    def _end_frame(self) -> None:
        if self._frames:
            self._send(self._frames.popleft())
        if self._frames:
            self._begin_frame()


class Relay:
    """Forwards each received frame to the hardware address of its IP destination."""

    def __init__(self, chance: Random) -> None:
        self._chance = chance
        self._rules: dict[bytes, Disturbance] = {}
        self._slow_links: dict[bytes, _SlowLink] = {}
        self._hosts: dict[bytes, bytes] = {}
        self._sink = _packed_mac(SINK)
        self._mac = b""
        self._device = -1
        self._waiting = 0

    def open(self, hosts: Mapping[str, str], mac: str) -> str:
        """Create the device, serve it on the running event loop, and return its name; ``hosts`` maps IPs to MACs."""
        import fcntl  # noqa: PLC0415 - Windows has none

        device = system.open_file(Path("/dev/net/tun"), os.O_RDWR)
        request = struct.pack("16sH22x", DEVICE.encode(), _IFF_TAP_NO_PI)
        fcntl.ioctl(device, _TUNSETIFF, request)  # type: ignore[attr-defined, unused-ignore]
        self._serve(device, hosts, mac)
        return DEVICE

    def _serve(self, device: int, hosts: Mapping[str, str], mac: str) -> None:
        self._device = device
        self._hosts = {_packed_ip(ip): _packed_mac(each) for ip, each in hosts.items()}
        self._mac = _packed_mac(mac)
        asyncio.get_running_loop().add_reader(device, self._readable)

    def close(self) -> None:
        """Remove the device."""
        if self._device >= 0:
            asyncio.get_running_loop().remove_reader(self._device)
            os.close(self._device)
            self._device = -1

    def shape(self, ip: str, rule: Disturbance | None) -> None:
        """Set delay and loss for frames from ``ip``; None forwards them at once."""
        if rule is None:
            self._rules.pop(_packed_ip(ip), None)
        else:
            self._rules[_packed_ip(ip)] = rule

    def throttle(self, ip: str, bytes_per_s: float | None) -> None:
        """Limit the data of TCP to ``ip``; None ends the limit, and forwards the frames that wait."""
        if bytes_per_s is None:
            self._slow_links.pop(_packed_ip(ip)).flush()
        else:
            self._slow_links[_packed_ip(ip)] = _SlowLink(bytes_per_s, self._send)

    def _readable(self) -> None:
        for _ in range(_FRAMES_AT_ONCE):
            try:
                self._take(os.read(self._device, _FRAME_BYTES))
            except BlockingIOError:
                return

    def _take(self, frame: bytes) -> None:
        if frame[12:14] != _IPV4:
            return
        # The bridge also floods frames to unknown hosts.
        if frame[:6] == self._mac:
            self._forward(frame)
        elif frame[:6] == self._sink:
            self._acknowledge(frame)

    def _acknowledge(self, frame: bytes) -> None:
        segment = segment_in(frame)
        if segment is not None and not segment.flags & RST:
            self._send(frame[6:12] + self._sink + _IPV4 + acknowledgement_of(segment))

    def _forward(self, frame: bytes) -> None:
        target = self._hosts.get(frame[30:34])
        if target is None:
            return
        delay_ms, jitter_ms, loss = self._rules.get(frame[26:30], (0.0, 0.0, 0.0))
        if self._chance.random() < loss or self._waiting >= _MAX_WAITING:
            return
        # Use the relay's own address as source, or the bridge would learn that the sender is connected here.
        passed_on = target + self._mac + frame[12:]
        late_s = max(0.0, delay_ms + self._chance.uniform(-jitter_ms, jitter_ms)) / 1000
        self._waiting += 1
        asyncio.get_running_loop().call_later(late_s, self._after_delay, passed_on)

    def _after_delay(self, frame: bytes) -> None:
        self._waiting -= 1
        link = self._slow_links.get(frame[30:34])
        # Mere acknowledgements do not wait.  The other end would time out, and the slow link would be another cut.
        if link is not None and (segment := segment_in(frame)) and segment.data_bytes:
            link.take(frame)
        else:
            self._send(frame)

    def _send(self, frame: bytes) -> None:
        if self._device >= 0:
            with contextlib.suppress(BlockingIOError):
                os.write(self._device, frame)


def _packed_ip(ip: str) -> bytes:
    return bytes(map(int, ip.split(".")))


def _packed_mac(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))
