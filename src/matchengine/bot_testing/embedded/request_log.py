"""What a bot has sent to a test venue and how each request has ended, for the report of a failed test.

Rules of this file.  No key, secret or signature is kept.
"""

import re
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from itertools import groupby
from typing import Final

import msgspec

from matchengine.bot_testing.embedded.faults.interference import BotCall, BotConnection, Interference, TargetFiller
from matchengine.bot_testing.embedded.faults.products import FUTURES, Product, product_of
from matchengine.bot_testing.embedded.faults.traffic import BotRequest, request_of
from matchengine.gateways.web.server.api_errors import ApiError

_MAX_KEPT: Final = 10_000
#: A report has this many of the last requests, and this many of the earlier orders, cancels and failures.
_MAX_SHOWN: Final = 20
_MAX_VALUE_LENGTH: Final = 80
#: Some successes of futures look like an error with this code.  The errors of streams have positive codes too.
_SUCCESS: Final = 200
_CONFIDENTIAL: Final = re.compile("key|secret|signature|token|password", re.IGNORECASE)
#: An error about a stream or an address may quote a listen key, or its beginning.
_QUOTED_LISTEN_KEY: Final = re.compile("[0-9a-f]{40,}")


class SentRequest(msgspec.Struct, frozen=True):
    """A request to Binance's API.  ``operation`` is the method and path, or the method of the WebSocket API.

    A method of futures has the form ``ws-fapi order.place``.
    ``status`` is 0 if the bot got no response.  ``code`` is 0 unless the response was an error.
    """

    operation: str
    parameters: dict[str, str]
    client_ids: tuple[str, ...]
    status: int
    code: int
    #: The error's ``msg`` and ``detail``.
    reason: str
    #: Whether it asks for orders or cancels.
    is_trading: bool

    @property
    def is_for_futures(self) -> bool:
        """Whether it was sent to an API of futures."""
        return product_of(self.operation) is FUTURES

    def __str__(self) -> str:
        terms = [f"{name}={value}" for name, value in self.parameters.items()]
        ids = [f"(client id {each})" for each in self.client_ids]
        outcome = f"{self.status} REFUSED {self.code} {self.reason}" if self.code else self.status or "NO RESPONSE"
        return " ".join([self.operation, *terms, *ids, "->", str(outcome)])


class Refusal(msgspec.Struct, frozen=True):
    """How often requests got one of Binance's errors.  ``example`` is the first such request, with the details."""

    code: int
    reason: str
    count: int
    example: str


class _WatchedCall:
    """A BotCall that notes the response which is meant for the bot."""

    def __init__(self, call: BotCall) -> None:
        self.api_key = call.api_key
        self._call = call
        self._forwarded: tuple[int, object] = (0, None)
        self.response: tuple[int, object] = (0, None)

    async def forward(self) -> tuple[int, object]:
        self._forwarded = await self._call.forward()
        return self._forwarded

    def change_time(self, time_ms: int) -> None:
        self._call.change_time(time_ms)

    async def deliver(self) -> None:
        self.response = self._forwarded
        await self._call.deliver()

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:
        self.response = (error.status, error.body())
        await self._call.refuse(error, retry_after_s)


async def _nothing(_subject: object) -> None:
    """Nobody has to prepare anything."""


class LoggingInterference(Interference):
    """Keeps the last ``requests`` in the order in which they have ended, including those that met a fault."""

    def __init__(self, fill_target: TargetFiller) -> None:
        super().__init__(is_recording=False, fill_target=fill_target)
        self.requests = deque[SentRequest](maxlen=_MAX_KEPT)
        #: By code and reason.  These counts include the requests that are too old to be kept.
        self.refusals: dict[tuple[int, str], Refusal] = {}
        self.asked_streams: set[str] = set()
        self.has_traded = False
        #: Gets each request when it has ended.
        self.on_request: Callable[[SentRequest], None] = lambda _: None
        #: These are awaited before the gateway gets a request, or learns of a subscription.
        self.on_arrival: Callable[[BotRequest], Awaitable[None]] = _nothing
        self.on_streams: Callable[[Sequence[str]], Awaitable[None]] = _nothing

    async def before_streams(self, names: Sequence[str]) -> None:
        """See :class:`Interference`."""
        await self.on_streams(names)

    def subscribed(self, connection: BotConnection, product: Product, name: str) -> None:
        """See :class:`Interference`."""
        super().subscribed(connection, product, name)
        if len(self.asked_streams) < _MAX_KEPT:
            self.asked_streams.add(name[:_MAX_VALUE_LENGTH])

    async def serve(self, request: BotRequest, call: BotCall, connection: BotConnection) -> None:
        """See :class:`Interference`."""
        await self.on_arrival(request)
        watched = _WatchedCall(call)
        try:
            await super().serve(request, watched, connection)
        finally:
            sent = _sent(request, *watched.response)
            self.requests.append(sent)
            self.on_request(sent)
            self.has_traded = self.has_traded or (request.is_order and sent.status == HTTPStatus.OK)
            self._count_refusals(request, *watched.response)

    def refused(self, request: BotRequest, status: int, error: object) -> None:
        """See :class:`Interference`."""
        if isinstance(error, dict):
            texts = {name: value for name, value in error.items() if isinstance(value, str)}
            redacted = {name: _QUOTED_LISTEN_KEY.sub("LISTEN_KEY", text) for name, text in texts.items()}
            self._count_refusals(request, status, error | redacted)

    def note_withheld(self, code: int, reason: str) -> None:
        """Count as a refusal what the gateway has withheld without an error."""
        self.refused(request_of("(no error was sent)", {}, 0), HTTPStatus.OK.value, {"code": code, "msg": reason})

    def _count_refusals(self, request: BotRequest, status: int, body: object) -> None:
        match body:
            case list() if request.is_order or request.is_cancel:
                # A batch succeeds as a whole, and has an error in the place of each refused order.
                for part in body:
                    self._count_refusals(request, status, part)
            case {"error": dict(error)}:
                self._count_refusals(request, status, error)
            case {"code": int(code), "msg": str(reason)} if code != _SUCCESS:
                known = self.refusals.get((code, reason)) or Refusal(code, reason, 0, str(_sent(request, status, body)))
                self.refusals[code, reason] = msgspec.structs.replace(known, count=known.count + 1)


def _sent(request: BotRequest, status: int, body: object) -> SentRequest:
    code, reason = _error_in(body)
    parameters = {
        name: value[:_MAX_VALUE_LENGTH] for name, value in request.terms.items() if not _CONFIDENTIAL.search(name)
    }
    is_trading = request.is_order or request.is_cancel
    return SentRequest(request.operation, parameters, request.client_ids, status, code, reason, is_trading)


def _error_in(body: object) -> tuple[int, str]:
    match body:
        case {"error": dict(error)}:
            return _error_in(error)
        case {"code": int(code), "msg": str(text), "detail": str(detail)}:
            # The detail of a malformed parameter quotes its value.
            is_confidential = "'" in detail and _CONFIDENTIAL.search(detail.partition(" ")[0])
            return code, text if is_confidential else f"{text} ({detail})"
        case {"code": int(code), "msg": str(text)} if code != _SUCCESS:
            return code, text
    return 0, ""


def describe(requests: list[SentRequest]) -> str:
    """A line for each of the last requests, and for earlier ones that matter, which polling would otherwise hide."""
    runs = [(request, len([*equal])) for request, equal in groupby(requests)]
    earlier = runs[:-_MAX_SHOWN]
    notable = [(request, times) for request, times in earlier if request.is_trading or request.status != 200]
    shown = notable[-_MAX_SHOWN:] + runs[-_MAX_SHOWN:]
    lines = [f"{request} ({times} times)" if times > 1 else str(request) for request, times in shown]
    if left_out := len(requests) - sum(times for _, times in shown):
        lines.insert(0, f"({left_out} earlier requests are left out; requests() of the venue has them)")
    return "\n".join(lines)
