"""The TOML file in which an operator defines FIX sessions: a table ``[sessions.COMP_ID]`` for each client."""

import contextlib
import re
from collections.abc import Callable, Mapping
from datetime import UTC, time
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from matchengine.exchange.gateway_sessions import MAX_NAME_BYTES, is_session_name
from matchengine.exchange.types import SelfTrade
from matchengine.gateways.fix.settings import DAYS, DEFAULT_RECV_WINDOW_S, MAX_ACCOUNT, SessionSchedule, SessionSettings
from matchengine.util.user_files import read_toml

_SELF_TRADES: Final = {each.name.lower().replace("_", "-"): each for each in SelfTrade}
#: A day.
_MAX_RECV_WINDOW_S: Final = 86_400


def read_sessions(path: str) -> dict[str, SessionSettings]:
    """The sessions by the CompIDs of their clients; ValueError names the file, the key, its value and the rule."""
    content = read_toml(path)
    tables = content.pop("sessions", None)
    if content or not (tables and isinstance(tables, dict)):
        found = f"{next(iter(content))} is not a known key" if content else "there is no session"
        raise ValueError(f"{path}: {found}; each client has a table such as [sessions.ALICE]")
    return {comp_id: parse_session(f"{path}: sessions.{comp_id}.", table) for comp_id, table in tables.items()}


def check_client(place: str, client: str, comp_id: str) -> None:
    """Raise ValueError, whose text begins with ``place``, unless a client can have this CompID at a gateway."""
    if not (client and is_session_name(f"{comp_id}/{client}")):
        raise ValueError(
            f"{place}{client}: with --comp-id {comp_id} it has more than {MAX_NAME_BYTES - 1} characters, "
            "none, or some that are not printable ASCII"
        )


def parse_session(place: str, table: object) -> SessionSettings:
    """The settings in a table.  The text of a ValueError begins with ``place`` and the key."""
    if not isinstance(table, dict):
        raise ValueError(f"{place[:-1]} is not a table; each client has one such as [sessions.ALICE]")  # noqa: TRY004 - input
    values: dict[str, Any] = {}
    for key, value in table.items():
        if key not in _PARSERS:
            raise ValueError(f"{place}{key} is not one of {', '.join(_PARSERS)}")
        try:
            values[key] = _PARSERS[key](value)
        except ValueError as rule:
            shown = "" if key == "password" else f" = {value!r}" if isinstance(value, str) else f" = {value}"
            raise ValueError(f"{place}{key}{shown} {rule}") from None
    if "account" not in values:
        raise ValueError(f"{place}account is missing")
    for key, needed in _NEEDS:
        if key in values and needed not in values:
            raise ValueError(f"{place}{needed} is missing; {key} needs it")
    if "start_time" in values:
        days = (values.pop("start_day"), values.pop("end_day")) if "start_day" in values else None
        times = values.pop("start_time"), values.pop("end_time")
        values["schedule"] = SessionSchedule(*times, values.pop("time_zone", UTC), days)
    values["recv_window_s"] = values.pop("recv_window", DEFAULT_RECV_WINDOW_S)
    return SessionSettings(is_read_only=values.pop("read_only", False), **values)


def _account(value: object) -> int:
    if type(value) is not int or not 0 <= value <= MAX_ACCOUNT:
        raise ValueError(f"is not a number from 0 to {MAX_ACCOUNT}")
    return value


def _text(value: object) -> str:
    # Clients do not agree about the encoding of other characters.
    if not (isinstance(value, str) and re.fullmatch("[ -~]{1,256}", value)):
        raise ValueError("is not a text in quotes with 1 to 256 printable ASCII characters")
    return value


def _flag(value: object) -> bool:
    if type(value) is not bool:
        raise ValueError("is not true or false")
    return value


def _recv_window(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= _MAX_RECV_WINDOW_S:
        raise ValueError(f"is not a number of seconds up to {_MAX_RECV_WINDOW_S}, or 0 for no window")
    return value


def _self_trade(value: object) -> SelfTrade:
    if str(value) not in _SELF_TRADES:
        raise ValueError(f"is not one of {', '.join(_SELF_TRADES)}")
    return _SELF_TRADES[str(value)]


def _time(value: object) -> time:
    if not re.fullmatch("([01][0-9]|2[0-3])(:[0-5][0-9]){1,2}", str(value)):
        raise ValueError('is not a time of day from "00:00:00" to "23:59:59"')
    return time.fromisoformat(str(value))


def _day(value: object) -> int:
    for position, day in enumerate(DAYS):
        if str(value).capitalize() in (day, day[:3], day[:2]):
            return position
    raise ValueError(f"is not one of {', '.join(DAYS)}")


def _time_zone(value: object) -> ZoneInfo:
    with contextlib.suppress(ZoneInfoNotFoundError, ValueError, OSError):
        return ZoneInfo(str(value))
    raise ValueError('is not a time zone of the IANA database, such as "America/New_York"')


_PARSERS: Final[Mapping[str, Callable[[object], object]]] = {
    "account": _account,
    "account_name": _text,
    "username": _text,
    "password": _text,
    "self_trade": _self_trade,
    "read_only": _flag,
    "recv_window": _recv_window,
    "start_time": _time,
    "end_time": _time,
    "start_day": _day,
    "end_day": _day,
    "time_zone": _time_zone,
}
SESSION_KEYS: Final = tuple(_PARSERS)
#: Keys, and others without which they would have no effect.
_NEEDS: Final = (
    ("start_time", "end_time"),
    ("end_time", "start_time"),
    ("start_day", "end_day"),
    ("end_day", "start_day"),
    ("start_day", "start_time"),
    ("time_zone", "start_time"),
)
