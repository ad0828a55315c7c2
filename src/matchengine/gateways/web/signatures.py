"""Who sends a signed request.

Rules of this file.  A signature is the HMAC-SHA256 of all parameters as they were sent, without itself.  A time stamp
is at most ``recvWindow`` old, and at most a second in the future.  Signatures are compared in constant time, and no
error has a part of a secret or of the right signature.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import urlencode

import msgspec

from matchengine.gateways.web.api_errors import NOT_PERMITTED, ApiError
from matchengine.gateways.web.parameters import Parameters

_DEFAULT_WINDOW_MS: Final = 5000
_MAX_WINDOW_MS: Final = 60_000
_MAX_AHEAD_MS: Final = 1000
#: Takes the place of an unknown key's secret, so that the answer takes as long.
_NO_SECRET: Final = "0" * 64


class ApiKey(msgspec.Struct, frozen=True):
    """A key of a client, with its secret and its account.  One for a ``trader`` works while that is granted to it."""

    key: str
    secret: str
    account: int
    trader: str = ""

    def __repr__(self) -> str:
        """Without the secret, so that no log can have it."""
        return f"ApiKey(account={self.account})"


def unsigned(text: str) -> str:
    """A query or a body without its signature."""
    return "&".join(part for part in text.split("&") if not part.startswith("signature="))


def payloads_of(values: Mapping[str, object]) -> list[str]:
    """What may be signed of a request by WebSocket: its parameters in alphabetical order.

    python-binance signs them percent-encoded, ccxt as they are.
    """
    pairs = sorted((name, _text(value)) for name, value in values.items() if name != "signature")
    plain = [f"{name}={value}" for name, value in pairs]
    # Otherwise the same text could stand for other parameters.
    is_clear = not any("&" in pair for pair in plain)
    return [urlencode(pairs), *(["&".join(plain)] if is_clear else [])]


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def sign(secret: str, payload: str) -> str:
    """The signature of a payload, in hexadecimal."""
    return hmac.new(secret.encode(), payload.encode(), hashlib.sha256).hexdigest()


def authenticate(key: ApiKey | None, payloads: Sequence[str], parameters: Parameters, now_ms: int) -> int:
    """The account of a request with the signature of one of the ``payloads``.

    ``key`` is the one that the request names, None if there is no such key.
    """
    signature = parameters.text("signature")
    timestamp = parameters.number("timestamp")
    window = parameters.number("recvWindow", _DEFAULT_WINDOW_MS, low=1, high=_MAX_WINDOW_MS)
    expected = [sign(key.secret if key else _NO_SECRET, payload) for payload in payloads]
    is_right = any(hmac.compare_digest(each.encode(), signature.lower().encode()) for each in expected)
    if key is None:
        raise ApiError(*NOT_PERMITTED)
    if not is_right:
        raise ApiError(-1022, "Signature for this request is not valid.")
    if timestamp > now_ms + _MAX_AHEAD_MS:
        detail = f"timestamp {timestamp} is {timestamp - now_ms} ms ahead of the gateway's clock, above {_MAX_AHEAD_MS}"
        raise ApiError(-1021, "Timestamp for this request was 1000ms ahead of the server's time.", detail=detail)
    if now_ms - timestamp > window:
        detail = f"timestamp {timestamp} is {now_ms - timestamp} ms old, above the recvWindow of {window}"
        raise ApiError(-1021, "Timestamp for this request is outside of the recvWindow.", detail=detail)
    return key.account
