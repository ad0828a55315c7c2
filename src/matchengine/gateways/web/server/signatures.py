"""Who sends a signed request.

Rules of this file.  A signature is that of all parameters as they were sent, without itself: their HMAC-SHA256 in
hexadecimal, or their Ed25519 signature in base 64.  A time stamp is at most ``recvWindow`` old, and at most a second in
the future.  Signatures are compared in constant time, and no error has a part of a secret or of the right signature.
The package ``cryptography`` is imported where it is needed, because commands that lack it handle keys too.
"""

import base64
import hmac
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

import msgspec

from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, ApiError, missing, wrong
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.gateways.web.server.parameters import Parameters

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

_DEFAULT_WINDOW_MS: Final = "5000"
MAX_WINDOW_MS: Final = 60_000
MAX_AHEAD_MS: Final = 1000
_SIGNATURE: Final = re.compile("&signature=[^&]*")
#: Text that percent-encoding leaves as it is.
_UNESCAPED: Final = re.compile(r"[\w.~-]*", re.ASCII)


class ApiKey(msgspec.Struct, frozen=True):
    """A key of a client, with a ``secret``, or else a ``public_key`` as :func:`parse_public_key` returns it.

    It is for an ``account``; with a ``trader``, it works while that account is granted to it.  The key of an
    ``operator`` has that name instead, and its ``account`` means nothing.
    """

    key: str
    secret: str = ""
    account: int = 0
    trader: str = ""
    public_key: str = ""
    operator: str = ""

    @property
    def owner(self) -> str:
        """Whose key it is, such as ``account 7`` or ``operator teacher``."""
        return f"operator {self.operator}" if self.operator else f"account {self.account}"

    def __repr__(self) -> str:
        """Without the secret, so that no log can have it."""
        return f"ApiKey({self.owner})"


def parse_public_key(pem: str) -> str:
    """An Ed25519 public key in PEM, always in the same spelling; ValueError for any other text."""
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat  # noqa: PLC0415 - optional

    return _load(pem).public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def _load(pem: str) -> Ed25519PublicKey:
    from cryptography.exceptions import UnsupportedAlgorithm  # noqa: PLC0415 - optional
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey  # noqa: PLC0415 - optional
    from cryptography.hazmat.primitives.serialization import load_pem_public_key  # noqa: PLC0415 - optional

    with suppress(ValueError, UnsupportedAlgorithm):
        if isinstance(key := load_pem_public_key(pem.encode()), Ed25519PublicKey):
            return key
    raise ValueError(
        "this is not an Ed25519 public key in PEM; `openssl genpkey -algorithm ed25519 -out private.pem` makes a "
        "private key, and `openssl pkey -in private.pem -pubout` prints its public key"
    )


def unsigned(query: str, body: str = "") -> str:
    """What is signed of a request by REST: its query and its body, without the signature."""
    signed = _SIGNATURE.sub("", f"&{query}")[1:]
    return signed + unsigned(body) if body else signed


def payloads_of(values: Mapping[str, object]) -> list[str]:
    """What may be signed of a request by WebSocket: its parameters in alphabetical order.

    python-binance signs them percent-encoded, ccxt as they are.
    """
    pairs = sorted(
        (name, str(value).lower() if isinstance(value, bool) else str(value))
        for name, value in values.items()
        if name != "signature"
    )
    plain = "&".join(map("=".join, pairs))
    characters = "".join(map("".join, pairs))
    if _UNESCAPED.fullmatch(characters):
        return [plain]
    # With "&" in a parameter, the plain text could stand for other parameters.
    return [urlencode(pairs)] if "&" in characters else [urlencode(pairs), plain]


def sign(secret: str, payload: str) -> str:
    """The signature of a payload, in hexadecimal."""
    return hmac.digest(secret.encode(), payload.encode(), "sha256").hex()


def has_signed(key: ApiKey, payload: str, signature: str) -> bool:
    """Whether ``signature``, which may be any text, is the key's signature of the payload."""
    if not signature.isascii():
        return False
    if not key.public_key:
        return hmac.compare_digest(sign(key.secret, payload), signature.lower())
    from cryptography.exceptions import InvalidSignature  # noqa: PLC0415 - optional

    try:
        _load(key.public_key).verify(base64.b64decode(signature, validate=True), payload.encode())
    except InvalidSignature, ValueError:
        return False
    return True


def authenticate(key: ApiKey | None, payloads: Sequence[str], parameters: Parameters) -> ApiKey:
    """The key of a request with the signature of one of the ``payloads``; its time is not checked here.

    ``key`` is the one that the request names, None if there is no such key.
    """
    signature = parameters.text("signature")
    parameters.text("timestamp")
    if key is None:
        raise ApiError(*NOT_PERMITTED)
    for payload in payloads:
        if has_signed(key, payload, signature):
            return key
    raise ApiError(-1022, "Signature for this request is not valid.")


def outside_window(detail: str) -> ApiError:
    """The error for a request that is not executed, because its ``recvWindow`` has ended."""
    return ApiError(-1021, "Timestamp for this request is outside of the recvWindow.", detail=detail)


def require_recent(parameters: Parameters, signed_ns: int, now_ms: int) -> int:
    """How many nanoseconds are left of a request's ``recvWindow``; ApiError unless ``signed_ns`` is within that."""
    window = parameters.decimal_text("recvWindow") if parameters.has("recvWindow") else _DEFAULT_WINDOW_MS
    age_ns = now_ms * NS_IN_MS - signed_ns
    left_ns = _window_ns(window) - age_ns
    if -age_ns > MAX_AHEAD_MS * NS_IN_MS:
        ahead = f"{_ms(-age_ns)} ms ahead of the gateway's clock"
        detail = f"timestamp {_ms(signed_ns)} is {ahead}, above {MAX_AHEAD_MS}"
        raise ApiError(-1021, "Timestamp for this request was 1000ms ahead of the server's time.", detail=detail)
    if left_ns < 0:
        raise outside_window(f"timestamp {_ms(signed_ns)} is {_ms(age_ns)} ms old, above the recvWindow of {window}")
    return left_ns


def _window_ns(text: str) -> int:
    window = Decimal(text)
    if window > MAX_WINDOW_MS:
        raise ApiError(-1102, f"'recvWindow' contains unexpected value. Cannot be greater than {MAX_WINDOW_MS}.")
    if not window or window * 1000 % 1:
        raise missing("recvWindow", wrong("recvWindow", text, "is not above 0, with at most 3 decimals"))
    return int(window * NS_IN_MS)


def _ms(time_ns: int) -> Decimal:
    return Decimal(time_ns) / NS_IN_MS
