"""``matchengine test``: a command for each control and each view of a test venue, with the parameters of its method."""

import http.client
import inspect
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final, get_type_hints
from urllib.parse import urlencode

import msgspec
from cyclopts import App, Parameter

from matchengine.bot_testing.embedded.advances import wait_with_progress
from matchengine.bot_testing.embedded.controls import CONTROLS
from matchengine.bot_testing.embedded.views import VIEWS
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import Json
from matchengine.errors import MatchEngineError, RefusedError
from matchengine.gateways.web.server.api_errors import NO_CONTROLS
from matchengine.gateways.web.server.call import ENDS_ON_CLOSE_HEADER
from matchengine.gateways.web.server.signatures import sign
from matchengine.replication.auth.directory import CERTIFICATE
from matchengine.up.directory import running_addresses
from matchengine.up.venue_file.key_changes import keys_of
from matchengine.up.venue_file.model import VenueFile
from matchengine.up.venue_file.reading import read_venue
from matchengine.util.addresses import parse_address
from matchengine.util.interruptible import InterruptibleFuture
from matchengine.util.printable import json_line, printable
from matchengine.util.system import command_line

app = App(
    name="test",
    help="Control the market, clock and faults of a test venue that `matchengine up` runs, and show its accounts.",
    result_action="return_value",
)

_EXAMPLES: Final = {
    "set-book": "BTCUSDT --bids 59990 2 --bids 59980 5 --asks 60010 2",
    "move-price": "BTCUSDT 58000",
    "fill": "17 0.5",
    "halt": "BTCUSDT",
    "resume": "BTCUSDT",
    "set-mark": "BTCUSDT 54000",
    "set-funding-rate": "BTCUSDT 0.001",
    "now": "",
    "advance": "--hours 1",
    "inject": "rate-limit --seconds 5",
    "recover": "",
    **dict.fromkeys(VIEWS, "alice"),
}
_File = Annotated[Path, Parameter(help="The venue file. It must set `test = true` and declare an operator.")]
_SHARED: Final = (
    inspect.Parameter("file", inspect.Parameter.KEYWORD_ONLY, default=Path("venue.toml"), annotation=_File),
    inspect.Parameter("json", inspect.Parameter.KEYWORD_ONLY, default=False, annotation=Json),
)
#: Where a gateway is reached that listens on every interface.
_LOOPBACK: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - only recognized here
#: The codes of a parameter that is wrong, and of one that is empty.
_USAGE_CODES: Final = (-1102, -1105)


def _command(name: str, method: Callable[..., Any]) -> Callable[..., int]:
    kinds = get_type_hints(method)
    _, *declared = inspect.signature(method).parameters.values()
    own = [each.replace(annotation=Annotated[kinds[each.name], Parameter(negative="")]) for each in declared]
    signature = inspect.Signature([*own, *_SHARED])

    def command(*arguments: Any, **options: Any) -> int:
        given = signature.bind(*arguments, **options).arguments
        file, as_json = given.pop("file", _SHARED[0].default), given.pop("json", False)
        response = _call_with_progress(read_venue(file), name, given)
        print(json_line(response) if as_json else _as_text(response))
        return Exit.OK

    summary, _, rest = (inspect.getdoc(method) or "").partition("\n\n")
    command.__doc__ = f"{summary}\n\nExample: `{f'matchengine test {name} {_EXAMPLES[name]}'.strip()}`\n\n{rest}"
    command.__signature__ = signature  # type: ignore[attr-defined]
    command.__annotations__ = {each.name: each.annotation for each in signature.parameters.values()}
    return command


def _as_text(response: Mapping[str, Any]) -> str:
    if "result" not in response:
        return f"the market's time is {response['time']}"
    result = response["result"]
    records = result if isinstance(result, list) else [result]
    return "\n".join(printable(_fields(record)) for record in records) or "none"


def _fields(record: Mapping[str, Any]) -> str:
    """Such as ``symbol=BTCUSDT quantity=0.1``, without the fields that have no value."""
    parts = []
    for name, value in record.items():
        if isinstance(value, dict):
            parts.append(f"{name}=({_fields(value)})")
        elif value is not None:
            parts.append(f"{name}={_text(value)}")
    return " ".join(parts)


def _call_with_progress(venue: VenueFile, name: str, arguments: Mapping[str, object]) -> dict[str, Any]:
    """Like :func:`_call`.  After Ctrl-C, the end of this process closes the connection, and that ends an advance."""
    response = InterruptibleFuture[dict[str, Any]]()

    def call() -> None:
        try:
            response.set_result(_call(venue, name, arguments))
        except Exception as error:  # noqa: BLE001 - it is raised in the main thread
            response.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return wait_with_progress(response, partial(_progress, venue), complain)


def _progress(venue: VenueFile) -> str:
    try:
        return str(_call(venue, "now", {}).get("progress", ""))
    except MatchEngineError, ValueError:  # only the control's own request decides its outcome
        return ""


def _call(venue: VenueFile, name: str, arguments: Mapping[str, object]) -> dict[str, Any]:
    """The response of a control's route."""
    if not venue.up.test:
        raise RefusedError(f"{venue.path}: {NO_CONTROLS}")
    if (addresses := running_addresses(venue.up.directory)) is None:
        start = command_line(["matchengine", "up", str(venue.path)])
        raise MatchEngineError(f"{venue.path}: the venue is not running; `{start}` starts it")
    key = next((each for each in keys_of(venue, venue.up.keys) if each.operator and each.secret), None)
    if key is None:
        raise ValueError(f"{venue.path}: has no operator with a secret; add [operators.admin], and apply the file")
    values = {field: _text(value) for field, value in arguments.items() if value is not None}
    body = urlencode({**values, "timestamp": time.time_ns() // 1_000_000})
    headers = {
        "X-MBX-APIKEY": key.key,
        ENDS_ON_CLOSE_HEADER: "true",
        "Content-Type": "application/x-www-form-urlencoded",
    }
    try:
        with closing(_connection(addresses.web, venue.up.https)) as connection:
            connection.request("POST", f"/operator/test/{name}", f"{body}&signature={sign(key.secret, body)}", headers)
            response: dict[str, Any] = msgspec.json.decode(connection.getresponse().read())
    except (OSError, http.client.HTTPException, msgspec.DecodeError) as error:
        raise MatchEngineError(f"the venue at {addresses.web} does not answer: {error}") from None
    if "code" in response:
        raise (ValueError if response["code"] in _USAGE_CODES else RefusedError)(
            response.get("detail", response["msg"])
        )
    return response


def _text(value: object) -> str:
    plain = msgspec.to_builtins(value)
    return plain if isinstance(plain, str) else msgspec.json.encode(plain).decode()


def _connection(address: str, https: Path | None) -> http.client.HTTPConnection:
    """Without a timeout, because a long advance takes a while."""
    host, port = parse_address(address)
    host = _LOOPBACK.get(host, host)
    if https is None:
        return http.client.HTTPConnection(host, port)
    # The venue's own certificate is trusted, whichever names it has and whoever has issued it.
    context = ssl.create_default_context(cafile=https / CERTIFICATE)
    context.check_hostname, context.verify_flags = False, ssl.VERIFY_X509_PARTIAL_CHAIN
    return http.client.HTTPSConnection(host, port, context=context)


for _name, _method in (CONTROLS | VIEWS).items():
    app.command(_command(_name, _method), name=_name)
