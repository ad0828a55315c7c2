"""Requests to the web gateway, signed as Binance specifies it.

It needs only the standard library, so it runs beside any release, and shares no mistake with the gateway.
"""

import base64
import hmac
import json
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from typing import NamedTuple
from urllib.parse import urlencode, urljoin


class Key(NamedTuple):
    """The secret is a text, or a private Ed25519 key.  An ``ApiKey`` of the package serves as well."""

    key: str
    secret: object


class Response(NamedTuple):
    """The body is decoded if it is JSON, and is a text otherwise."""

    status: int
    headers: HTTPMessage
    body: object


def now_ms():
    return time.time_ns() // 10**6


def signature_of(secret, payload):
    if isinstance(secret, str):
        return hmac.digest(secret.encode(), payload.encode(), "sha256").hex()
    return base64.b64encode(secret.sign(payload.encode())).decode()


def signed_params(key, /, **values):
    """The ``params`` of a request to the WebSocket API."""
    params = {"apiKey": key.key, "timestamp": now_ms(), **values}
    return params | {"signature": signature_of(key.secret, urlencode(sorted(params.items())))}


def rest_request(method, path, key=None, /, **values):
    """A request that is signed if there is a ``key``.  A relative path is below ``/api/v3/``."""
    headers = {}
    if key is not None:
        headers["X-MBX-APIKEY"] = key.key
        values.setdefault("timestamp", now_ms())
        values["signature"] = signature_of(key.secret, urlencode(values))
    target = urljoin("/api/v3/", path)
    return Request(method, f"{target}?{urlencode(values)}" if values else target, headers)


class Request(NamedTuple):
    """It has the same bytes each time that it is sent."""

    method: str
    target: str
    headers: dict[str, str] | None = None
    body: bytes | None = None

    def send(self, address, *, tls=None, timeout_s=120):
        """The response of the server at a host:port or a URL.  ``tls`` is an SSLContext."""
        host = address.removeprefix("http://")
        if tls is None:
            connection = HTTPConnection(host, timeout=timeout_s)
        else:
            connection = HTTPSConnection(host, timeout=timeout_s, context=tls)
        with closing(connection):
            connection.request(self.method, self.target, self.body, self.headers or {})
            response = connection.getresponse()
            text = response.read().decode()
        is_json = response.headers.get_content_type() == "application/json"
        return Response(response.status, response.headers, json.loads(text) if is_json else text)
