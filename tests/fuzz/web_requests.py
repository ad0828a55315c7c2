"""What clients of the web gateway send: forms, requests as JSON, and names of streams."""

from matchengine.gateways.web.market.stream_names import parse_stream
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.connection import parse_request
from matchengine.gateways.web.server.parameters import Parameters, parse_form, texts_of
from matchengine.gateways.web.server.signatures import ApiKey, authenticate, payloads_of, require_recent, sign, unsigned
from matchengine.gateways.web.spot.order_requests import new_order

ALLOWED = (ApiError,)
FORMS = (
    b"symbol=ACME&side=BUY&type=LIMIT&timeInForce=GTD&goodTillDate=99&quantity=1&price=5&icebergQty=1",
    b"symbol=ACME&side=SELL&type=STOP_LOSS&trailingDelta=150&quantity=1.5&timestamp=5&recvWindow=9&signature=00",
)
REQUESTS = (
    b'{"id":"a","method":"order.place","params":{"symbol":"ACME","quantity":1.5,"timestamp":5,"signature":"00"}}',
    b'{"method":"SUBSCRIBE","params":["acme@depth@100ms","acme@kline_1m"],"id":1}',
)


def check(payloads: list[str], values: dict[str, str]) -> None:
    """Whatever was sent, its signature is right."""
    parameters = Parameters({**values, "signature": sign("secret", payloads[-1])})
    authenticate(ApiKey("", "secret", 1), payloads, parameters)
    require_recent(parameters, parameters.time_ns("timestamp"), 5)


def run_form(data: bytes) -> None:
    """A request by REST: its signature, and the order in it."""
    text = data.decode("utf-8", "replace")
    values = parse_form(text)
    if "signature" in values:
        check([unsigned(text)], values)
    new_order(Parameters(values), "drawn").SerializeToString()


def run_request(data: bytes) -> None:
    """A request by WebSocket."""
    params = parse_request(data.decode("utf-8", "replace")).get("params")
    if isinstance(params, dict):
        check(payloads_of(params), texts_of(params))
    elif isinstance(params, list):
        for name in params:
            parse_stream(str(name))
