"""A method of the interface, and the steps that every request takes before it: signature, window, limits and turn."""

import asyncio
import base64
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from hashlib import blake2b
from typing import Any, Final, Protocol
from urllib.parse import urljoin

import msgspec

from matchengine.gateways.web.server.actions import Action, Subject
from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, ApiError
from matchengine.gateways.web.server.binance_requests import SIGNATURE_PARAMETERS
from matchengine.gateways.web.server.binance_weights import UNCOUNTED, Weight
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.lacking import METHODS, ROUTES, lacking
from matchengine.gateways.web.server.large_reads import in_turn
from matchengine.gateways.web.server.order_session import TIMEOUT_S, before_sending
from matchengine.gateways.web.server.page_limits import is_page, signed_client
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.server import Server
from matchengine.gateways.web.server.signatures import ApiKey, authenticate
from matchengine.gateways.web.server.strict import check_parameters
from matchengine.venue.client.windows import Window

#: The weight of a method that responds with up to 1,000 rows.
LIST_WEIGHT: Final = 5
_NO_KEY: Final = (-2014, "API-key format invalid.", 401)


class Part(Protocol):
    """A part of the gateway that has methods."""

    server: Server


@dataclass(frozen=True, slots=True)
class ApiOperation[P: Part]:
    """``path`` is below ``/api/v3/`` unless it begins with a slash; ``name`` is its name by WebSocket, or empty.

    A signed method is for the keys of accounts, for those of operators, or with None for both.
    """

    method: str
    path: str
    name: str
    handle: Callable[[P, Call], Awaitable[Any]]
    #: What Binance counts against the limit of an address.
    binance_weight: Weight | None = UNCOUNTED
    action: Action = Action.OTHER
    subject: Subject = Subject.ORDER
    _: KW_ONLY
    is_signed: bool = False
    #: What the gateway counts against its own limit of a client.
    weight: int = 1
    is_for_operators: bool | None = False
    #: No parameter could change its response, and programs add some, such as monitors to get past caches.
    ignores_parameters: bool = False
    #: At a strict gateway, it need not wait for the responses to the account's earlier requests.  Others read first.
    overlaps: bool = False
    #: It needs the key of an account, but no signature.
    needs_key: bool = False
    #: What a strict gateway checks first; it gets the path.
    check: Callable[[str, Parameters], None] = check_parameters

    def __post_init__(self) -> None:
        for name in self.names:
            if name in ROUTES or name in METHODS:
                raise ValueError(f"{name} is served, so remove it from server/lacking.py")

    @property
    def whole_path(self) -> str:
        """The path from the root."""
        return urljoin("/api/v3/", self.path)

    @property
    def names(self) -> tuple[str, ...]:
        """The route, such as ``GET /api/v3/time``, and the name by WebSocket if there is one."""
        route = f"{self.method} {self.whole_path}"
        return (route, self.name) if self.name else (route,)

    async def answer(self, part: P, call: Call) -> Any:
        """Handle a call, if the limits admit it."""
        server = part.server
        call.require_role(is_operator=self.is_for_operators)
        call = server.clock.told_apart(self.method, call)
        with server.limiter.admitted(call.client, self.weight, is_signed=self.is_signed):
            if server.settings.strict:
                self.check(self.path, call.parameters)
            if self.method == "GET":
                return await self._read(part, call)
            # Without a signature, anybody who knows the API key could take the account's turns.
            is_signed_by_account = self.is_signed and not self.is_for_operators
            if server.settings.strict and is_signed_by_account:
                return await self._change_in_turn(part, call)
            return await self.handle(part, call)

    async def _read(self, part: P, call: Call) -> Any:
        if self.weight >= LIST_WEIGHT:
            async with in_turn(part.server.limiter, call.client):
                response = await self.handle(part, call)
        else:
            response = await self.handle(part, call)
        # A method that changes something has to check this before it does.
        if not self.ignores_parameters:
            call.parameters.require_all_read()
        return response

    async def _change_in_turn(self, part: P, call: Call) -> Any:
        turns = part.server.turns[call.account]
        await turns.take(call.deadline_s)
        try:
            if not self.overlaps:
                async with before_sending(call.deadline_s):
                    await turns.wait_for_earlier()
            return await self.handle(part, call)
        finally:
            turns.end()


def weights_of[P: Part](operations: Sequence[ApiOperation[P]]) -> dict[str, Weight]:
    """Binance's weights of the operations that it counts, by each of their names."""
    return {name: each.binance_weight for each in operations if each.binance_weight is not None for name in each.names}


# --- who sends a request -------------------------------------------------------------------


def public_call(client: str, values: Mapping[str, str]) -> Call:
    """A request that needs no key.  Some clients sign it all the same."""
    parameters = Parameters({name: value for name, value in values.items() if name not in SIGNATURE_PARAMETERS})
    return Call(parameters, client=client)


def keyed_call(server: Server, client: str, key: str, values: Mapping[str, str]) -> Call:
    """A request that names a valid key; ApiError for any other.  It has no signature, so it counts for ``client``."""
    if not key:
        raise ApiError(*_NO_KEY)
    found = server.settings.keys.find(key)
    if found is None:
        raise ApiError(*NOT_PERMITTED)
    deadline_s = asyncio.get_running_loop().time() + TIMEOUT_S
    return Call(Parameters(values), found.account, deadline_s, client, found)


def signed_call(server: Server, client: str, key: str, payloads: Sequence[str], values: Mapping[str, str]) -> Call:
    """A request whose signature is right; ApiError for any other."""
    if not key:
        raise ApiError(*_NO_KEY)
    parameters = Parameters(values)
    keys = server.settings.keys
    found = authenticate(keys.find(key), payloads, parameters)
    signature = parameters.text("signature")
    name = base64.b64decode(signature) if found.public_key else bytes.fromhex(signature)
    return _call_of(server, client, found, parameters, name, keys.is_shared(found))


def logged_on_call(server: Server, client: str, key: ApiKey, values: Mapping[str, str]) -> Call:
    """A request without a signature, on a connection that has logged on.  Its parameters tell it from others."""
    name = blake2b(msgspec.json.encode([key.key, values], order="sorted")).digest()
    return _call_of(server, client, key, Parameters(values), name)


def _call_of(
    server: Server, client: str, key: ApiKey, parameters: Parameters, name: bytes, is_name_shared: bool = False
) -> Call:
    now = Window.from_now()  # first, so that a pause before the next line cannot lengthen the window
    signed_ns = parameters.time_ns("timestamp")
    window = now.extended(server.clock.require_recent(parameters, signed_ns))
    deadline_s = asyncio.get_running_loop().time() + TIMEOUT_S
    wants_figures = parameters.flag("explain")
    signer = signed_client(client, key)
    is_click = is_page(client)
    if is_click and signer != client:
        # Its header has no signature, so it has counted only for its address so far.
        server.page_requests.count(signer)
    call = Call(
        parameters,
        key.account,
        deadline_s,
        signer,
        key,
        name,
        wants_figures,
        is_name_shared,
        window,
        signed_ns,
        server.new_name,
        is_click,
    )
    return call if server.settings.is_idempotent else call.as_new()


def require_milliseconds(name: str, unit: str) -> None:
    """Raise ApiError if a header or an address asks for times in another unit."""
    if unit.upper() == "MICROSECOND":
        raise lacking(f"{name} {unit!r}", "its responses and events have milliseconds")
    if unit.upper() not in ("", "MILLISECOND"):
        raise ApiError(-1194, "Invalid value for time unit; expected either MICROSECOND or MILLISECOND.")
