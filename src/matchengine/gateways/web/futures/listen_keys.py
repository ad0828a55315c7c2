"""The listen keys with which clients subscribe to their user data.

Rules of this file.  An API key has one listen key at a time, which lasts for 60 minutes of the market's time after its
last renewal.  The page has one of its own, because renewing the bot's would hide that the bot forgets to.

A gateway shares a lease with the nodes before it judges a listen key, and after each change.  Every change makes the
lease compare higher, and everybody keeps the highest, so a node or gateway that has missed a change cannot undo it.

A listen key names its account and is signed with its API key.  If all have restarted and nobody has a lease, the key is
adopted: its client would otherwise hear nothing until its next renewal fails.
"""

import hmac
import re
from collections.abc import Awaitable, Callable
from hashlib import blake2b
from struct import Struct
from typing import Final, NamedTuple

from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.signatures import ApiKey, sign
from matchengine.util.times import MINUTE_MS

_LIFETIME_MS: Final = 60 * MINUTE_MS
#: In hexadecimal digits: the account, a serial number, and the signature of both.
LISTEN_KEY: Final = re.compile(r"(?P<account>[0-9a-f]{8})(?P<serial>[0-9a-f]{16})[0-9a-f]{40}")
_SERIAL_BYTES: Final = 8
#: Big-endian, so that the bytes compare like the fields.
_PACKED_LEASE: Final = Struct(f">QQ{_SERIAL_BYTES}s")


class _Lease(NamedTuple):
    #: Rises when a key is issued or closed.  It follows the clock, so it also exceeds leases that were out of reach.
    version: int = 0
    ends_ms: int = 0
    serial: bytes = bytes(_SERIAL_BYTES)


_NO_LEASE: Final = _Lease()


class _Holder(NamedTuple):
    """The bots of an API key, or its pages."""

    key: ApiKey
    is_page: bool = False

    def listen_key(self, serial: bytes) -> str:
        signed = f"{self.key.account:08x}{serial.hex()}"
        return signed + self._sign(signed)

    def lease_name(self) -> bytes:
        """A name that other clients of the nodes cannot guess."""
        return bytes.fromhex(self._sign(f"lease of {self.key.account}"))

    def _sign(self, text: str) -> str:
        kind = "page's listen key" if self.is_page else "listen key"
        return sign(self.key.key + self.key.secret, f"{kind} {text}")[:40]


class ListenKeys:
    """The listen keys of all gateways.  For ``share``, see :meth:`GatewayReader.share_lease`."""

    def __init__(self, keys: KeyFile, clock: GatewayClock, share: Callable[[bytes, bytes], Awaitable[bytes]]) -> None:
        self._keys = keys
        self._clock = clock
        self._share = share
        #: A lease is kept after its end, so that its listen key is not adopted again.
        self._leases: dict[_Holder, _Lease] = {}

    async def open(self, key: ApiKey, *, is_page: bool = False) -> str:
        """The renewed listen key of an API key, or else a new one."""
        holder = _Holder(key, is_page)
        lease = await self._merge(holder)
        if not self._has_time_left(lease):
            lease = _Lease(self._next_version(lease), serial=self._next_serial(lease))
        return await self._extend(holder, lease)

    async def renew(self, key: ApiKey) -> str:
        """The renewed listen key of an API key; ``""`` if there is none."""
        holder = _Holder(key)
        lease = await self._merge(holder)
        return await self._extend(holder, lease) if self._has_time_left(lease) else ""

    async def close(self, key: ApiKey) -> None:
        """End the listen key of an API key, also one that nobody has adopted yet."""
        holder = _Holder(key)
        lease = await self._merge(holder)
        await self._merge(holder, _Lease(self._next_version(lease)))

    async def find(self, name: str) -> ApiKey | None:
        """The API key of a listen key that is valid now."""
        parsed = self._parse(name)
        if parsed is None:
            return None
        holder, serial = parsed
        if await self._merge(holder) == _NO_LEASE:
            await self._extend(holder, _Lease(serial=serial))
        return holder.key if self.seems_valid(name) else None

    def seems_valid(self, name: str) -> bool:
        """Whether a listen key is valid, as far as this gateway knows."""
        return self._has_time_left(self._lease_of(name))

    def is_withdrawn(self, name: str) -> bool:
        """Whether this gateway knows that a listen key or its API key was closed or replaced."""
        return self._lease_of(name) == _NO_LEASE

    def _lease_of(self, name: str) -> _Lease:
        parsed = self._parse(name)
        if parsed is None:
            return _NO_LEASE
        holder, serial = parsed
        lease = self._leases.get(holder, _NO_LEASE)
        return lease if lease.serial == serial else _NO_LEASE

    def _parse(self, name: str) -> tuple[_Holder, bytes] | None:
        """The holder and the serial number of a listen key with a valid signature."""
        parts = LISTEN_KEY.fullmatch(name)
        if parts is None:
            return None
        serial = bytes.fromhex(parts["serial"])
        for key in self._keys.of_account(int(parts["account"], 16)):
            for holder in _Holder(key), _Holder(key, is_page=True):
                if hmac.compare_digest(holder.listen_key(serial), name):
                    return holder, serial
        return None

    def _has_time_left(self, lease: _Lease) -> bool:
        return self._clock.now_ms() < lease.ends_ms

    def _next_version(self, lease: _Lease) -> int:
        return max(lease.version + 1, self._clock.now_ms())

    def _next_serial(self, lease: _Lease) -> bytes:
        # Not random, so that two gateways which are asked at once issue the same key.
        minute = self._clock.now_ms() // MINUTE_MS
        return blake2b(f"{lease.version} {minute}".encode(), digest_size=_SERIAL_BYTES).digest()

    async def _extend(self, holder: _Holder, lease: _Lease) -> str:
        await self._merge(holder, lease._replace(ends_ms=self._clock.now_ms() + _LIFETIME_MS))
        return holder.listen_key(lease.serial)

    async def _merge(self, holder: _Holder, lease: _Lease = _NO_LEASE) -> _Lease:
        """Share ``lease``, or this gateway's if that is higher, and return the highest one that anybody has."""
        shared = await self._share(holder.lease_name(), _PACKED_LEASE.pack(*self._keep(holder, lease)))
        return self._keep(holder, _Lease(*_PACKED_LEASE.unpack(shared)))

    def _keep(self, holder: _Holder, lease: _Lease) -> _Lease:
        self._leases[holder] = max(lease, self._leases.get(holder, _NO_LEASE))
        return self._leases[holder]
