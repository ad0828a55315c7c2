"""The listen keys with which clients subscribe to their user data.

Rules of this file.  A listen key names its account and is signed with its API key, so any gateway can check it.  A
gateway that may be one of several remembers nothing, because it does not see the renewals that reach the others: its
listen keys are permanent.  Only a venue's own gateway lets them expire, as Binance does.  The page has a permanent
listen key of its own, because renewing the bot's would hide that the bot forgets to.
"""

from __future__ import annotations

import hmac
import re
from secrets import token_hex
from typing import Final, NamedTuple

from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.signatures import ApiKey, sign

_LIFETIME_MS: Final = 60 * 60_000
#: In hexadecimal digits: the account, a serial number, and the signature of both.
LISTEN_KEY: Final = re.compile(r"(?P<account>[0-9a-f]{8})(?P<serial>[0-9a-f]{16})[0-9a-f]{40}")
#: The serial numbers of permanent listen keys.  Those of expiring keys are random.
_BOT_SERIAL: Final = "0" * 16
_PAGE_SERIAL: Final = "1" * 16


class _Lease(NamedTuple):
    name: str
    ends_ms: int


_CLOSED: Final = _Lease("", 0)


def _name_of(key: ApiKey, serial: str) -> str:
    signed = f"{key.account:08x}{serial}"
    return signed + sign(key.key + key.secret, f"listen key {signed}")[:40]


def _is_permanent(name: str) -> bool:
    parts = LISTEN_KEY.fullmatch(name)
    return parts is not None and parts["serial"] in (_BOT_SERIAL, _PAGE_SERIAL)


def page_listen_key(key: ApiKey) -> str:
    """The listen key that all pages of an API key share."""
    return _name_of(key, _PAGE_SERIAL)


class ListenKeys:
    """Listen keys that are the same at all gateways, and last as long as their API keys."""

    def __init__(self, keys: KeyFile) -> None:
        self._keys = keys

    def open(self, key: ApiKey) -> str:
        """The renewed listen key of an API key, or else a new one."""
        return self.renew(key)

    def renew(self, key: ApiKey) -> str:
        """The renewed listen key of an API key; ``""`` if there is none."""
        return _name_of(key, _BOT_SERIAL)

    def close(self, key: ApiKey) -> None:
        """End the listen key of an API key.  A permanent one stays valid, because other gateways still return it."""

    def find(self, name: str) -> ApiKey | None:
        """The API key of a listen key that is valid now."""
        return self.key_of(name)

    def key_of(self, name: str) -> ApiKey | None:
        """The API key of a listen key whose time may be up, unless either of them has been ended or replaced."""
        parts = LISTEN_KEY.fullmatch(name)
        if parts is None:
            return None
        for key in self._keys.of_account(int(parts["account"], 16)):
            if hmac.compare_digest(_name_of(key, parts["serial"]), name):
                return key
        return None


class ExpiringListenKeys(ListenKeys):
    """One listen key at a time for each API key, which lasts for 60 minutes of the market's time after its renewal."""

    def __init__(self, keys: KeyFile, clock: GatewayClock) -> None:
        super().__init__(keys)
        self._clock = clock
        #: A lease is kept after its end, so that its listen key is not adopted again.
        self._leases: dict[ApiKey, _Lease] = {}

    def open(self, key: ApiKey) -> str:
        """See :class:`ListenKeys`."""
        return self.renew(key) or self._lease(key, _name_of(key, token_hex(8)))

    def renew(self, key: ApiKey) -> str:
        """See :class:`ListenKeys`."""
        name = self._valid_name(key)
        return self._lease(key, name) if name else ""

    def close(self, key: ApiKey) -> None:
        """See :class:`ListenKeys`."""
        self._leases[key] = _CLOSED

    def find(self, name: str) -> ApiKey | None:
        """See :class:`ListenKeys`."""
        key = self.key_of(name)
        if key is None or _is_permanent(name):
            return key
        return key if self._valid_name(key) == name else None

    def key_of(self, name: str) -> ApiKey | None:
        """See :class:`ListenKeys`."""
        key = super().key_of(name)
        if key is None or _is_permanent(name):
            return key
        # Adopt a key from before a restart, or its client would hear nothing until its next renewal fails.
        if key not in self._leases:
            self._lease(key, name)
        return key if self._leases[key].name == name else None

    def _valid_name(self, key: ApiKey) -> str:
        lease = self._leases.get(key, _CLOSED)
        return lease.name if self._clock.now_ms() < lease.ends_ms else ""

    def _lease(self, key: ApiKey, name: str) -> str:
        self._leases[key] = _Lease(name, self._clock.now_ms() + _LIFETIME_MS)
        return name
