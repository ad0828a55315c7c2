"""``matchengine calendar``: when instruments trade."""

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any, Final
from zoneinfo import ZoneInfo

from cyclopts import App
from rich.table import Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console, to_json
from matchengine.up.venue_file.tables import read_source
from matchengine.v1 import trading_time_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.trading_days import TradingDays, is_special

app = App(name="calendar", help="Manage the calendars that set trading hours.", result_action="return_value")

#: Instants that are shown after a change.
_FEW: Final = 5
_COLLECTING: Final = frozenset({"pre-open", "opening-auction", "closing-auction"})


@app.command(name="set")
def set_(
    name: str,
    /,
    *symbols: str,
    file: Path | None = None,
    time_zone: str | None = None,
    phases: str | None = None,
    weekdays: str | None = None,
    holidays: str | None = None,
    half_days: str | None = None,
    half_day_phases: str | None = None,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Add a calendar, or replace its whole definition.

    Example: `matchengine calendar set NYSE ACME --time-zone America/New_York --phases "09:30 continuous, 16:00 closed"`

    If the new definition changes the phase that is scheduled for now, the calendar's instruments switch to that phase,
    but the switch causes no trades. The command is safe to repeat. Separate list items with commas. See
    docs/reference/calendars.md for the rules.

    Parameters
    ----------
    name
        The calendar's name: up to 32 printable ASCII characters.
    symbols
        Instruments to assign to the calendar, in addition to those already assigned.
    file
        A TOML file whose keys are the options below, such as `time_zone`. Options override the file.
    time_zone
        An IANA time zone name. The default is UTC.
    phases
        Local times in ascending order, each followed by the phase that starts then: pre-open, opening-auction,
        continuous or closing-auction. The last phase is closed, or day-end for a market that stays open. To give some
        weekdays or dates different phases, add groups separated by semicolons: `09:30 continuous, 16:00 closed; fri
        2027-11-24: 09:30 continuous, 13:00 closed`.
    weekdays
        The days of the week with trading, such as `mon,tue,wed`. The default is Monday to Friday for a market that
        closes, and every day otherwise.
    holidays
        Dates without trading, such as `2027-12-25`. A trading day is identified by the date on which it ends.
    half_days
        Dates with shortened trading hours, such as `2027-11-26`, on which `--half-day-phases` applies.
    half_day_phases
        The phases on the dates in `--half-days`, in the same format as `--phases`.

    """
    lists = dict(zip(TradingDays.FIELDS[1:], (phases, weekdays, holidays, half_days, half_day_phases), strict=True))
    given: dict[str, Any] = {} if time_zone is None else {"time_zone": time_zone}
    given |= {field: _entries(text) for field, text in lists.items() if text is not None}
    stored = read_source(file).values if file else {}
    try:
        fields: dict[str, Any] = TradingDays(stored | given).fields()
    except ValueError as error:
        raise ValueError(f"{file}: {error}" if file and not given else str(error)) from None

    async def change(client: ExchangeClient) -> None:
        await client.set_calendar(name, **fields)
        if symbols:
            await client.assign_calendar(name, symbols)

    with_client(addresses, tls, change, name="calendar")
    return show(name, count=_FEW, addresses=addresses, tls=tls, json=json)


@app.command
def assign(
    name: str,
    symbol: str,
    /,
    *symbols: str,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Assign instruments to a calendar.

    Example: `matchengine calendar assign NYSE ACME GLOBEX`

    The calendar replaces the instruments' own daily times. Each instrument switches to the phase that is scheduled for
    now, unless it is halted or the switch could cause a trade.

    Parameters
    ----------
    name
        The calendar.
    symbol
        An instrument.
    symbols
        More instruments.

    """
    if not name:
        raise ValueError("NAME is empty; `matchengine calendar release` removes instruments from their calendars")
    with_client(addresses, tls, lambda client: client.assign_calendar(name, (symbol, *symbols)), name="calendar")
    return show(name, count=_FEW, addresses=addresses, tls=tls, json=json)


@app.command
def release(
    symbol: str, /, *symbols: str, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False
) -> int:
    """Remove instruments from their calendars, and list the calendars.

    Example: `matchengine calendar release ACME`

    Each instrument stays in its current phase, even if it is closed. To open an instrument, run `matchengine instrument
    set ACME --phase continuous`.

    Parameters
    ----------
    symbol
        An instrument.
    symbols
        More instruments.

    """
    with_client(addresses, tls, lambda client: client.assign_calendar("", (symbol, *symbols)), name="calendar")
    return list_(addresses=addresses, tls=tls, json=json)


@app.command
def remove(name: str, /, *, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """Remove a calendar that no instrument uses, and list the remaining calendars.

    Example: `matchengine calendar remove NYSE`

    Parameters
    ----------
    name
        The calendar.

    """
    with_reader(addresses, tls, lambda reader: reader.calendars(name))  # so that a wrong name is an error
    with_client(addresses, tls, lambda client: client.remove_calendar(name), name="calendar")
    return list_(addresses=addresses, tls=tls, json=json)


@app.command(name="list")
def list_(*, addresses: Addresses = DEFAULT_ADDRESSES, tls: Tls = "", json: Json = False) -> int:
    """List all calendars.

    Example: `matchengine calendar list`
    """
    found = with_reader(addresses, tls, lambda reader: reader.calendars(""))
    if json:
        print(to_json(found))
        return Exit.OK
    table = Table("calendar", "time zone", "phase", "next", "instruments")
    for each in found.calendars:
        following = "".join(f"{_local(each, instant.time)} {instant.event}" for instant in each.instants)
        table.add_row(each.name, each.definition.time_zone, each.phase, following, " ".join(each.symbols))
    console().print(table)
    return Exit.OK


@app.command
def show(
    name: str,
    /,
    *,
    count: Annotated[int, whole(0, 10_000)] = 20,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show a calendar and its upcoming phase changes, as recorded in the log.

    Example: `matchengine calendar show NYSE --count 10`

    Parameters
    ----------
    name
        The calendar.
    count
        Number of phase changes to show. The log contains the next four to five weeks.

    """
    if not name:
        raise ValueError("NAME is empty; `matchengine calendar list` shows all calendars")
    (calendar,) = with_reader(addresses, tls, lambda reader: reader.calendars(name)).calendars
    del calendar.instants[count:]
    if json:
        print(to_json(calendar))
        return Exit.OK
    summary = Table.grid(padding=(0, 2))
    for row in _summary(calendar):
        summary.add_row(*row)
    instants = Table("local time", "UTC", "begins")
    for instant in calendar.instants:
        in_utc = datetime.fromtimestamp(instant.time // 10**9, UTC)
        instants.add_row(_local(calendar, instant.time), f"{in_utc:%Y-%m-%d %H:%M:%S}", instant.event)
    console().print(summary, instants)
    if calendar.phase == "continuous" and not _COLLECTING.isdisjoint(calendar.other_phases.values()):
        console().print("`matchengine instrument set SYMBOL --phase continuous` uncrosses an instrument and opens it")
    return Exit.OK


def _entries(text: str) -> list[str]:
    """The list in an option.  A group of phases that names its days is one entry."""
    groups = filter(str.strip, text.split(";"))
    return [entry for group in groups for entry in ([group] if is_special(group) else group.split(","))]


def _summary(calendar: pb.Calendar) -> Iterator[tuple[str, str]]:
    """Rows of a name and a value.  Each group of phases that names its days has its own."""
    for field, value in calendar.definition.ListFields():
        entries = [value] if isinstance(value, str) else value
        yield field.name.replace("_", " "), ", ".join(each for each in entries if not is_special(each))
        yield from (("", each) for each in entries if is_special(each))
    yield "instruments", ", ".join(calendar.symbols) or "none"
    yield "phase", calendar.phase
    yield from ((f"phase of {symbol}", phase) for symbol, phase in sorted(calendar.other_phases.items()))


def _local(calendar: pb.Calendar, time_ns: int) -> str:
    zone = ZoneInfo(calendar.definition.time_zone or "UTC")
    return f"{datetime.fromtimestamp(time_ns // 10**9, zone):%a %Y-%m-%d %H:%M:%S %Z}"
