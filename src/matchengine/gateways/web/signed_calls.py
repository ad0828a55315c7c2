"""Which account sends a request."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.keys import KeyFile
from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.order_session import TIMEOUT_S
from matchengine.gateways.web.parameters import Parameters
from matchengine.gateways.web.signatures import authenticate


def signed_call(keys: KeyFile, key: str, payloads: Sequence[str], values: Mapping[str, str]) -> Call:
    """A request whose signature is right; ApiError for any other."""
    if not key:
        raise ApiError(-2014, "API-key format invalid.", 401)
    parameters, found = Parameters(values), keys.find(key)
    account = authenticate(found, payloads, parameters, now_ms())
    deadline_s, name = asyncio.get_running_loop().time() + TIMEOUT_S, bytes.fromhex(parameters.text("signature"))
    return Call(
        parameters, account, deadline_s, f"account {account}", found, name, parameters.optional("explain") == "true"
    )
