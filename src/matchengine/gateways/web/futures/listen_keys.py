"""The listen keys with which clients subscribe to their user data.

Rules of this file.  An API key has one listen key at a time, which lasts for 60 minutes of the market's time after its
last renewal at this gateway.  A listen key names its account and is signed with its API key, so that a gateway which
has restarted, or has not issued it, can adopt it: a client would otherwise hear nothing until its next renewal fails.
The page has a listen key of its own, because renewing the bot's would hide that the bot forgets to.
"""

from __future__ import annotations

import hmac
import re
from dataclasses import dataclass
from secrets import token_hex
from typing import Final

from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.signatures import ApiKey, sign

_LIFETIME_MS: Final = 60 * 60_000
#: In hexadecimal digits: the account, a random number, and the signature of both.
LISTEN_KEY: Final = re.compile(r"(?P<signed>(?P<account>[0-9a-f]{8})[0-9a-f]{16})[0-9a-f]{40}")


@dataclass(slots=True)
class _Lease:
    key: ApiKey
    ends_ms: int


def _listen_key(key: ApiKey, signed: str) -> str:
    return signed + sign(key.key + key.secret, f"listen key {signed}")[:40]


def _new_listen_key(key: ApiKey) -> str:
    return _listen_key(key, f"{key.account:08x}{token_hex(8)}")


class ListenKeys:
    """The listen keys of a gateway."""

    def __init__(self, keys: KeyFile, clock: GatewayClock) -> None:
        self._keys = keys
        self._clock = clock
        self._leases: dict[str, _Lease] = {}
        #: The last listen key of each API key.  Its lease is kept after its end, so that it is not adopted again.
        self._latest: dict[str, str] = {}
        #: The same for its page.
        self._of_pages: dict[str, str] = {}

    def open(self, key: ApiKey) -> str:
        """The renewed listen key of an API key, or else a new one."""
        if name := self.renew(key):
            return name
        name = _new_listen_key(key)
        self._lease(key, name)
        return name

    def open_for_page(self, key: ApiKey) -> str:
        """The listen key that all pages of an API key share, renewed."""
        name = self._of_pages.get(key.key, "")
        if self.key_of(name) != key:
            self._leases.pop(name, None)
            name = self._of_pages[key.key] = _new_listen_key(key)
        self._leases[name] = _Lease(key, self._clock.now_ms() + _LIFETIME_MS)
        return name

    def renew(self, key: ApiKey) -> str:
        """Let the listen key of an API key last for another 60 minutes, and return it; ``""`` if there is none."""
        name = self._latest.get(key.key, "")
        if not self._has_time_left(name) or self._leases[name].key != key:
            return ""
        self._lease(key, name)
        return name

    def close(self, key: ApiKey) -> None:
        """End the listen key of an API key, also one that this gateway has not adopted yet."""
        if name := self._latest.setdefault(key.key, ""):
            self._leases[name].ends_ms = 0

    def find(self, name: str) -> ApiKey | None:
        """The API key of a listen key that is valid now."""
        if name not in self._leases:
            self._adopt(name)
        return self.key_of(name) if self._has_time_left(name) else None

    def key_of(self, name: str) -> ApiKey | None:
        """The API key of a listen key whose time may be up, unless either of them has been ended or replaced."""
        lease = self._leases.get(name)
        is_kept = lease is not None and lease.ends_ms and self._keys.find(lease.key.key) == lease.key
        return lease.key if lease is not None and is_kept else None

    def _has_time_left(self, name: str) -> bool:
        return name in self._leases and self._clock.now_ms() < self._leases[name].ends_ms

    def _lease(self, key: ApiKey, name: str) -> None:
        self._leases.pop(self._latest.get(key.key, ""), None)
        self._leases[name] = _Lease(key, self._clock.now_ms() + _LIFETIME_MS)
        self._latest[key.key] = name

    def _adopt(self, name: str) -> None:
        parts = LISTEN_KEY.fullmatch(name)
        if parts is None:
            return
        account = int(parts["account"], 16)
        for key in self._keys.by_name().values():
            may_be_its_key = key.account == account and not key.operator and key.key not in self._latest
            if may_be_its_key and hmac.compare_digest(_listen_key(key, parts["signed"]), name):
                self._lease(key, name)
