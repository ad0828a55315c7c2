"""Lets a bot use its own API key at the private venue of a backtest or a drill.

Rules of this file.  The gateway checks every signature as usual, and has no setting that would make it accept others.
Instead, the proxy replaces a key that the venue does not know, and signs the request again.  It never checks the bot's
signature, and keeps neither that nor the bot's key.
"""

import base64
import re
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from yarl import URL

from matchengine.gateways.web.futures.operations import NEEDING_ONLY_A_KEY
from matchengine.gateways.web.server.keys import issue_key, read_keys
from matchengine.gateways.web.server.signatures import ApiKey, payloads_of, sign, unsigned

_KEY_HEADER: Final = "X-MBX-APIKEY"
_HAS_SIGNATURE: Final = re.compile("(^|&)signature=")
#: As the gateway reads a request, so that a number is signed as it was written.
_decode: Final = msgspec.json.Decoder(float_hook=str).decode


class _Substitutes:
    """Two new keys of an account.  A session's logon needs Ed25519, which would be slow for every request.

    A listen key belongs to one API key, and a session can open it.  So all requests about it get the key for sessions.
    """

    def __init__(self, own: ApiKey, key_file: Path) -> None:
        self.own = own
        self.known = {each.key for each in read_keys(key_file)}
        self.for_requests = issue_key(key_file, own.account, own.trader)
        self.private_key = Ed25519PrivateKey.generate()
        public_key = self.private_key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        self.for_sessions = issue_key(key_file, own.account, own.trader, public_key=public_key.decode())


class ForeignKeys:
    """Changes nothing until :meth:`accept_for` is called."""

    def __init__(self) -> None:
        self._substitutes: _Substitutes | None = None

    def accept_for(self, own: ApiKey, key_file: Path) -> None:
        """From now on, a key that is not in ``key_file`` means the account of the key ``own``."""
        self._substitutes = _Substitutes(own, key_file)

    def _substitutes_for(self, api_key: object) -> _Substitutes | None:
        """None unless this is a foreign key.  A request without a key is refused, as at Binance."""
        substitutes = self._substitutes
        if substitutes is None or not api_key or not isinstance(api_key, str):
            return None
        return None if api_key in substitutes.known else substitutes

    def meant_by(self, api_key: str) -> str:
        """The venue's own key for the account that ``api_key`` means."""
        substitutes = self._substitutes_for(api_key)
        return api_key if substitutes is None else substitutes.own.key

    async def signed_request(self, request: web.BaseRequest) -> web.BaseRequest:
        """A request by REST as the gateway must get it.  Its body must not have been read."""
        substitutes = self._substitutes_for(request.headers.get(_KEY_HEADER))
        if substitutes is None:
            return request
        key = substitutes.for_requests
        # The copy of a request cannot have another body, so the body's parameters move into the query.
        body = (await request.content.read()).decode(errors="replace")
        query = _joined(request.rel_url.raw_query_string, "" if request.method == "GET" else body)
        if _HAS_SIGNATURE.search(query):
            query = f"{unsigned(query)}&signature={sign(key.secret, unsigned(query))}"
        headers = request.headers.copy()
        needs_only_key = f"{request.method} {request.path}" in NEEDING_ONLY_A_KEY
        headers[_KEY_HEADER] = substitutes.for_sessions.key if needs_only_key else key.key
        address = URL.build(path=request.rel_url.raw_path, query_string=query, encoded=True)
        return request.clone(rel_url=address, headers=headers)

    def signed_message(self, text: str | bytes) -> str | bytes:
        """A request by the WebSocket API as the gateway must get it."""
        if self._substitutes is None:
            return text
        try:
            request: Any = _decode(text)
            parameters = request["params"]
            substitutes = self._substitutes_for(parameters["apiKey"])
        except msgspec.DecodeError, LookupError, TypeError:
            return text
        if substitutes is None:
            return text
        method = str(request.get("method")).rpartition("/")[2]
        if "signature" not in parameters or method in NEEDING_ONLY_A_KEY:
            parameters["apiKey"] = substitutes.for_sessions.key
        elif method == "session.logon":
            parameters["apiKey"] = substitutes.for_sessions.key
            signature = substitutes.private_key.sign(payloads_of(parameters)[0].encode())
            parameters["signature"] = base64.b64encode(signature).decode()
        else:
            parameters["apiKey"] = substitutes.for_requests.key
            parameters["signature"] = sign(substitutes.for_requests.secret, payloads_of(parameters)[0])
        return msgspec.json.encode(request).decode()


def _joined(query: str, body: str) -> str:
    """Of a parameter that is in both, the one in the query counts."""
    pairs = [each for each in query.split("&") if each]
    names = {each.partition("=")[0] for each in pairs}
    # A body may contain characters that an address must not.
    escaped = quote(body, safe="%&=+").split("&")
    return "&".join(pairs + [each for each in escaped if each and each.partition("=")[0] not in names])
