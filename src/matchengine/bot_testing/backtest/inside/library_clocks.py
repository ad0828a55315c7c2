"""Gives the market's time to SQLite and NumPy, which would ask the system for it in compiled code."""

from __future__ import annotations

import time
from datetime import datetime, timezone
from functools import partial
from typing import Any, Final

from .clock import MarketClock
from .private_names import wrap_constructor
from .wrapping import Original, wrap

#: SQLite's functions that take times, with the positions of those arguments.
_TIME_ARGUMENTS: Final = {
    "date": (0,),
    "time": (0,),
    "datetime": (0,),
    "julianday": (0,),
    "unixepoch": (0,),
    "strftime": (1,),
    "timediff": (0, 1),
}
#: SQLite computes these keywords by functions of the same names.
_KEYWORDS: Final = {"current_date": "date", "current_time": "time", "current_timestamp": "datetime"}
#: In the place of a time, these modifiers imply the present.
_SUBSECONDS: Final = ("subsec", "subsecond")
_FACTORY_POSITION: Final = 5


def set_sqlite_clock(clock: MarketClock, dbapi2: Any) -> None:
    """Replace the date functions in each connection.  An unchanged connection still computes their results."""
    unchanged = dbapi2.connect(":memory:", check_same_thread=False)

    def compute(name: str, *given: object) -> Any:
        arguments = _with_explicit_times(list(given), _TIME_ARGUMENTS[name], clock)
        places = ",".join("?" * len(arguments))
        return unchanged.execute(f"select {name}({places})", arguments).fetchone()[0]

    def keep_trusting_schema(action: int, name: object, value: object, *_: object) -> Any:
        """Without that trust, SQLite would refuse the replaced functions in a column's default or in a view."""
        is_about_trust = action == dbapi2.SQLITE_PRAGMA and _word_of(name) == "trusted_schema"
        return dbapi2.SQLITE_IGNORE if is_about_trust and value is not None else dbapi2.SQLITE_OK

    class Connection(dbapi2.Connection):  # type: ignore[misc]
        def __init__(self, *arguments: Any, **options: Any) -> None:
            super().__init__(*arguments, **options)
            self.set_authorizer(keep_trusting_schema)
            for name in _TIME_ARGUMENTS:
                # An index accepts only deterministic functions.  Each run of a statement still calls them anew.
                self.create_function(name, -1, partial(compute, name), deterministic=True)
            for keyword, name in _KEYWORDS.items():
                self.create_function(keyword, 0, partial(compute, name))

    def connect(original: Original, /, *arguments: Any, **options: Any) -> Any:
        if len(arguments) <= _FACTORY_POSITION:
            options.setdefault("factory", Connection)
        return original(*arguments, **options)

    # Libraries recognize the kind of a database by this name.
    Connection.__module__ = "sqlite3"
    dbapi2.Connection = Connection
    wrap(dbapi2, "connect", connect)


def _with_explicit_times(arguments: list[object], positions: tuple[int, ...], clock: MarketClock) -> list[object]:
    first = positions[0]
    given = arguments[first : first + 1]
    if not given or _word_of(given[0]) in _SUBSECONDS:
        arguments.insert(first, "now")
    return [
        _now(clock).isoformat(timespec="milliseconds") if at in positions and _word_of(each) == "now" else each
        for at, each in enumerate(arguments)
    ]


def set_numpy_clock(numpy: Any) -> None:
    """Let ``datetime64`` take ``now`` and ``today`` from Python.  It stays the same class, as pandas requires."""

    def new(original: Original, /, *arguments: Any, **options: Any) -> Any:
        word = _word_of(arguments[0]) if arguments else ""
        if word == "now":
            return original(time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime()), *arguments[1:], **options)
        if word == "today":
            return original(time.strftime("%Y-%m-%d"), *arguments[1:], **options)
        return original(*arguments, **options)

    wrap_constructor(numpy.datetime64, new)


def _word_of(value: object) -> str:
    return value.lower() if isinstance(value, str) else ""


def _now(clock: MarketClock) -> datetime:
    """Not by ``datetime.now``: a statement with many rows would count as polling, and wait with SQLite's locks."""
    return datetime.fromtimestamp(clock.now_ms / 1000, timezone.utc)
