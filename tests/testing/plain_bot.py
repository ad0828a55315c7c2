"""Requests to a venue as alice, signed by the clock of the module ``time``."""

import hmac
import json
import time
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlencode, urlsplit


def send(venue, method, route, **values):
    """The decoded body of the response, which may be an error."""
    key = venue.keys["alice"]
    query = urlencode({**values, "timestamp": time.time_ns() // 10**6})
    signature = hmac.new(key.secret.encode(), query.encode(), "sha256").hexdigest()
    with closing(HTTPConnection(urlsplit(venue.url).netloc, timeout=60)) as connection:
        connection.request(method, f"/api/v3/{route}?{query}&signature={signature}", headers={"X-MBX-APIKEY": key.key})
        return json.load(connection.getresponse())
