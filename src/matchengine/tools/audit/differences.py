"""The first difference between a batch of the journal and the same batch, executed again, in words."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import zip_longest
from typing import Any, Final

import msgspec
from msgspec.structs import asdict

from matchengine.exchange.full_reports import Liquidity, unpack_full_reports
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.levels import RECORDED_ORDERS
from matchengine.exchange.types import ExecType, OrdStatus, OrdType, Reason, Side, TimeInForce, UpdateAction
from matchengine.venue.journal.records import MARK, ExecutedBatch

RecordFields = Mapping[str, Any]

#: What an engine does not know, or knows otherwise, of an order that it has taken from a snapshot below level 7.
_SEEDED: Final = ("entry_time", "ord_type", "time_in_force", "flags", "cum_notional", "attributes")
_NO_RECORD: Final[RecordFields] = {}
_UPDATE_FIELDS: Final = ("action", "side", "reserved", "instrument", "order_id", "price", "quantity", "trade_id")
_MARK_FIELDS: Final = ("instrument", "previous", "sequence", "index", "exchange_time")
_NAMES: Final[Mapping[str, type[IntEnum]]] = {
    "exec_type": ExecType,
    "ord_status": OrdStatus,
    "side": Side,
    "reason": Reason,
    "ord_type": OrdType,
    "time_in_force": TimeInForce,
    "liquidity": Liquidity,
    "action": UpdateAction,
}


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """At the log entry ``entry``, the ``field`` of ``record`` is ``kept``, and executing again gives ``executed``.

    ``batch`` counts the batches of the entry and ``command`` those of the batch, from 1; they are 0 if there is none.
    """

    entry: int
    batch: int = 0
    command: int = 0
    record: str
    field: str
    kept: str
    executed: str

    def __str__(self) -> str:
        places = {"entry": self.entry, "batch": self.batch, "command": self.command}
        place = ", ".join(f"{name} {number}" for name, number in places.items() if number)
        return f"{place}: {self.record}: {self.field} is {self.kept}; executed again, it is {self.executed}"


def first_difference(kept: ExecutedBatch, executed: ExecutedBatch, number: int) -> Difference | None:
    """``number`` is the place of the batch in its entry.  Reports are equal but for what an engine could not know."""
    found = next(_differences(kept, executed), None)
    if found is None:
        return None
    command, record, field, old, new = found
    values = {"kept": _shown(field, old), "executed": _shown(field, new)}
    return Difference(entry=kept.index, batch=number, command=command, record=record, field=field, **values)


def _differences(kept: ExecutedBatch, executed: ExecutedBatch) -> Iterator[tuple[int, str, str, object, object]]:
    if kept.level != executed.level:
        yield 0, "the batch", "level", kept.level, executed.level
    if kept.time != executed.time:
        yield 0, "the batch", "exchange_time", kept.time, executed.time
    for name, unpack, old, new in (
        ("report", _reports, b"".join(kept.reports), b"".join(executed.reports)),
        ("book update", _updates, b"".join(kept.updates), b"".join(executed.updates)),
        ("sequence mark", _marks, kept.marks, executed.marks),
    ):
        if old != new:
            yield from _of_records(name, unpack(old), unpack(new), may_be_seeded=kept.level < RECORDED_ORDERS)
            if name != "report" or kept.level >= RECORDED_ORDERS:
                # In bytes that belong to no field.
                at = next(at for at, (one, other) in enumerate(zip_longest(old, new)) if one != other)
                yield 0, f"the {name}s", f"byte {at}", old[at : at + 1].hex(), new[at : at + 1].hex()


def _of_records(
    name: str, kept: Iterable[RecordFields], executed: Iterable[RecordFields], *, may_be_seeded: bool
) -> Iterator[tuple[int, str, str, object, object]]:
    for number, (old, new) in enumerate(zip_longest(kept, executed, fillvalue=_NO_RECORD), 1):
        any_one = old or new
        about = ", ".join(f"{field} {any_one[field]}" for field in ("account", "order_id") if any_one.get(field))
        place = (any_one.get("command", -1) + 1, f"{name} {number} ({about})" if about else f"{name} {number}")
        if not (old and new):
            yield *place, "the record", "there" if old else "missing", "there" if new else "missing"
            return
        unknown = _SEEDED if may_be_seeded and 0 in (old.get("entry_time"), new.get("entry_time")) else ()
        for field in old:
            if old[field] != new[field] and field not in unknown:
                yield *place, field, old[field], new[field]


def _reports(records: bytes) -> Iterator[RecordFields]:
    return map(asdict, unpack_full_reports(records))


def _updates(records: bytes) -> Iterator[RecordFields]:
    return _named(_UPDATE_FIELDS, BOOK_UPDATE.iter_unpack(records))


def _marks(records: bytes) -> Iterator[RecordFields]:
    return _named(_MARK_FIELDS, MARK.iter_unpack(records))


def _named(fields: Sequence[str], records: Iterable[tuple[int, ...]]) -> Iterator[RecordFields]:
    return (dict(zip(fields, record, strict=True)) for record in records)


def _shown(field: str, value: object) -> str:
    return next((each.name for each in _NAMES.get(field, ()) if each == value), repr(value).strip("'") or "empty")
