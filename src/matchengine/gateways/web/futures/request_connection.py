"""The WebSocket API of futures at ``/ws-fapi/v1``.  Unlike spot's, it carries no events."""

from collections.abc import Mapping
from typing import Any, Final

from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS, NEEDING_ONLY_A_KEY
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.operations import keyed_call, weights_of
from matchengine.gateways.web.server.parameters import without_empty
from matchengine.gateways.web.server.request_connection import SESSION_WEIGHTS, RequestConnection

_OPERATIONS: Final = {operation.name: operation for operation in FUTURES_OPERATIONS if operation.name}


class FuturesRequests(RequestConnection[Futures]):
    """See :class:`RequestConnection`."""

    version_prefix = "v1/"
    _operations = _OPERATIONS
    _weights = weights_of(FUTURES_OPERATIONS) | SESSION_WEIGHTS

    def _texts_of(self, values: Mapping[str, Any]) -> dict[str, str]:
        return without_empty(super()._texts_of(values))

    def _call_of(self, method: str, values: Mapping[str, Any], texts: dict[str, str]) -> Call:
        if method in NEEDING_ONLY_A_KEY:
            session_key = self._key.key if self._key else ""
            return keyed_call(self._server, self.client, texts.pop("apiKey", session_key), texts)
        return super()._call_of(method, values, texts)
