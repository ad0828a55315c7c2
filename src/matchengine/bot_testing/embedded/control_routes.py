"""The operator's routes of a test venue: one for each control and each view, with the parameters of its method."""

import inspect
import json
import re
from collections.abc import Awaitable, Callable
from datetime import datetime
from functools import partial
from typing import Any, get_type_hints

import msgspec

from matchengine.bot_testing.embedded.advances import Advances
from matchengine.bot_testing.embedded.controls import CONTROLS, Controls
from matchengine.bot_testing.embedded.records import as_json
from matchengine.bot_testing.embedded.views import VIEWS, Views
from matchengine.gateways.web.application import CONTROLS_PATH
from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.server.api_errors import missing, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.operations import ApiOperation
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.util.decoded_types import prepared


def control_operations(controls: Controls, views: Views, advances: Advances) -> list[ApiOperation[Desk]]:
    """The methods that the web gateway of a test venue has in addition."""
    methods = {name: method.__get__(controls) for name, method in CONTROLS.items()}
    methods |= {name: method.__get__(views) for name, method in VIEWS.items()}
    return [
        ApiOperation(
            "POST",
            CONTROLS_PATH + name,
            "",
            partial(_answer, controls, advances, method),
            is_signed=True,
            is_for_operators=True,
        )
        for name, method in methods.items()
    ]


async def _answer(
    controls: Controls, advances: Advances, control: Callable[..., Awaitable[object]], _desk: Desk, call: Call
) -> dict[str, Any]:
    """Every response has the market's time and the progress of an advance, and a view's has its result."""
    kinds, parameters = get_type_hints(control), call.parameters
    arguments = {
        name: _argument(parameters, name, kinds[name])
        for name, declared in inspect.signature(control).parameters.items()
        if parameters.has(name) or declared.default is declared.empty
    }
    parameters.require_all_read()
    try:
        result = await control(**arguments)
    except (ValueError, TypeError) as error:
        # The text begins with the name of the parameter.
        raise missing(re.split(r"\W", str(error))[0], str(error)) from error
    response: dict[str, Any] = {"time": await controls.now()}
    if not isinstance(result, datetime | None):
        response["result"] = as_json(result)
    if progress := await advances.progress():
        response["progress"] = progress
    return response


def _argument(parameters: Parameters, name: str, kind: object) -> object:
    """A list is JSON.  Its numbers stay as they are written, because a price is no float."""
    text = parameters.text(name)
    if kind == datetime | None:
        return text  # the control reads all the spellings that a venue file can have
    try:
        value = json.loads(text, parse_int=str, parse_float=str) if text.startswith("[") else text
        return msgspec.convert(value, prepared(kind), strict=False)
    except (ValueError, RecursionError) as error:
        raise missing(name, wrong(name, text, f"cannot be read: {error}")) from None
