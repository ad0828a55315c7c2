"""Users' programs, drawn from a seed: their classes, their commands, their changes, and a plain object to compare with.

Rule of this file: :class:`Plain` never encodes anything and outlives every change of the classes, so it shows what
the acknowledged commands have meant.
"""

import enum
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any, NamedTuple, Self
from zoneinfo import ZoneInfo

import msgspec

from matchengine import Machine, RejectedError, migration, query

# --- values --------------------------------------------------------------------------------

#: Of the enum and of the flag.  Each program has the first three.
MEMBERS = ("OPEN", "PAID", "SENT", "LATE", "LOST", "VOID")
CENTS_IN = {"euros": 100, "cents": 1}


class Point(msgspec.Struct, frozen=True):
    x: int
    label: str


@dataclass(frozen=True)
class Span:
    length: timedelta
    ends: tuple[int, int]


class Job(msgspec.Struct):
    runs: int = 0


class Colour(enum.StrEnum):
    RED = "red"
    BLUE = "blue"


class Due(NamedTuple):
    day: int
    key: int


MOMENTS = ("2026-03-28T09:00", "2026-03-28T09:00Z", "2026-10-25T02:30:00.000001+02:00", "1999-12-31T23:59-03:30")
SAMPLES = {
    "int": [0, -1, 9, 10, 100, 2**53 + 1],
    "str": ["", "zoe", "abe", 'é"\n', "10"],
    "float": [0.0, -0.0, 0.1, 3.0, 1e300, 5e-324],
    "decimal": [Decimal(text) for text in ("0", "1.10", "1.1", "-7.005", "1E+3")],
    "datetime": [datetime.fromisoformat(text) for text in MOMENTS],
    "struct": [Point(2, "b"), Point(10, "a"), Point(-1, ""), Point(2, "a")],
    "dataclass": [Span(timedelta(days=days, microseconds=1), (days, 0)) for days in (3, -1, 20)],
}
ENUMS = {"enum": "Status", "flag": "Marks"}
KINDS = (*SAMPLES, *ENUMS)
#: Only for fields whose type changes.  The floats have sums that are not exact.
SAMPLES_TO_CONVERT = {
    "count": [1, 3, 10],
    "price": [0.1, 0.2, 0.7],
    "exact price": [Decimal(text) for text in ("0.1", "0.20", "0.7")],
    "name of a colour": ["red", "blue"],
    "colour": list(Colour),
}


def types_with(members):
    """The type of each kind of value.  The members are numbered as by ``enum.auto()``."""
    types = {kind: type(samples[0]) for kind, samples in (SAMPLES | SAMPLES_TO_CONVERT).items()}
    return types | {"enum": enum.Enum(ENUMS["enum"], members), "flag": enum.Flag(ENUMS["flag"], members)}


def draw(random, kind, members):
    """A sample, or the names of members: those mean the same in every version of a program."""
    if kind == "enum":
        return random.choice(members)
    if kind == "flag":
        return random.sample(members, 2)
    return random.choice((SAMPLES | SAMPLES_TO_CONVERT)[kind])


def value_of(drawn, kind, types):
    if kind == "enum":
        return types[kind][drawn]
    if kind == "flag":
        return types[kind][drawn[0]] | types[kind][drawn[1]]
    return drawn


def picture(value):
    """All that a program can see of a value, in a form that compares across versions of its classes."""
    if isinstance(value, enum.Flag):
        return sorted(member.name for member in value)
    if isinstance(value, enum.Enum):
        return type(value).__name__, value.name
    if isinstance(value, dict):
        return [(key, picture(part)) for key, part in value.items()]
    if isinstance(value, set):
        return sorted(repr(picture(part)) for part in value)
    if isinstance(value, list | tuple):
        return type(value).__name__, [picture(part) for part in value]
    if isinstance(value, datetime):
        return value.isoformat(), str(value.tzinfo)
    return repr(value)


# --- fields of the state -------------------------------------------------------------------


class Holder(NamedTuple):
    """How a field keeps values: its type for a type of values, its empty state, and ``put(held, key, value)``."""

    annotation: Callable
    empty: Callable
    put: Callable


def _move_to_end(held, key, value):
    held.pop(key, None)
    return held | {key: value}


def _group(held, key, value):
    held.setdefault(f"group {key}", []).append(value)
    return held


def _index(held, key, value):
    by_key, queue = held
    by_key[key] = value
    queue.append(value)
    return held


def _run_shared_job(held, _key, _value):
    by_key, _ = held
    if not by_key:
        _index(held, 0, Job())
    by_key[0].runs += 1
    return held


def _postpone(held, _key, _value):
    return (held or datetime(2026, 1, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))) + timedelta(days=170)


def _open_account(held, key, _value):
    held.setdefault(key, 0)
    return held


def _count(held, key, _value):
    return _add(held, key, 1)


def _add(held, key, value):
    held[key] = held.get(key, 0) + value
    return held


HOLDERS = {
    "last": Holder(lambda kind: kind | None, lambda: None, lambda _held, _key, value: value),
    "list": Holder(lambda kind: list[kind], list, lambda held, _key, value: [*held, value]),
    "set": Holder(lambda kind: set[kind], set, lambda held, _key, value: held | {value}),
    "dict": Holder(lambda kind: dict[int, kind], dict, _move_to_end),
    "groups": Holder(lambda kind: dict[str, list[kind]], dict, _group),
    # Shares its values too, but they cannot change.
    "index": Holder(lambda kind: tuple[dict[int, kind], list[kind]], lambda: ({}, []), _index),
}
#: Fields that plain JSON does not give back as they were.
HAZARDS = {
    "shared object": Holder(lambda _: tuple[dict[int, Job], list[Job]], lambda: ({}, []), _run_shared_job),
    "time zone": Holder(lambda _: datetime | None, lambda: None, _postpone),
    "enum member as a str": Holder(lambda _: list[str], list, lambda held, _key, _value: [*held, Colour.RED]),
    "named tuple": Holder(lambda _: list[tuple[int, int]], list, lambda held, key, _value: [*held, Due(1, key)]),
    "int in a float": Holder(lambda _: dict[int, float], dict, _open_account),
    "int in a decimal": Holder(lambda _: dict[int, Decimal], dict, _open_account),
}
#: No snapshot can hold this field, until its annotation is corrected.
WRONG_KEYS = "keys of another type"
ALL_HOLDERS = {
    **HOLDERS,
    **HAZARDS,
    WRONG_KEYS: Holder(lambda _: dict[str, int], dict, _count),
    "corrected keys": Holder(lambda _: dict[int, int], dict, _count),
    "sums": Holder(lambda kind: dict[int, kind], dict, _add),
    "float sums": Holder(lambda _: dict[int, float], dict, _add),
    "decimal sums": Holder(lambda _: dict[int, Decimal], dict, _add),
    "tuple": Holder(lambda kind: tuple[kind, ...], tuple, lambda held, _key, value: (*held, value)),
}


@dataclass(frozen=True)
class Slot:
    """A field of the state, and the ``argument`` of the command that puts a value into it."""

    number: int
    kind: str
    holder: str
    name: str
    stored_name: str
    argument: str
    is_optional: bool
    #: Drawn values that the field holds at the start.
    start: tuple = ()
    #: Whether results describe the field in a text.  Decoding the field itself would hide the types of its values.
    is_shown_as_text: bool = False

    def shown(self, held):
        return repr(picture(held)) if self.is_shown_as_text else held

    def put(self, held, key, value):
        return ALL_HOLDERS[self.holder].put(held, key, value)

    def annotation(self, types):
        return ALL_HOLDERS[self.holder].annotation(types[self.kind])

    def start_value(self, types):
        held = ALL_HOLDERS[self.holder].empty()
        for key, drawn in enumerate(self.start):
            held = self.put(held, key, value_of(drawn, self.kind, types))
        return held


def draw_slot(random, number, *, kind=None, holder=None, is_optional=False):
    kind = kind or random.choice(KINDS)
    holder = holder or random.choice(list(HOLDERS))
    has_start = holder in HOLDERS and random.random() < 0.3
    start = (draw(random, kind, MEMBERS[:3]),) if has_start else ()
    return Slot(number, kind, holder, f"held_{number}", f"held_{number}", f"given_{number}", is_optional, start)


# --- programs ------------------------------------------------------------------------------


@dataclass(frozen=True)
class Program:
    """One version of a machine that adds up money, and puts the other arguments of a command into its slots.

    The first slot is the result of a command and of the query.
    """

    slots: tuple[Slot, ...]
    command_options: dict[str, Any]
    start_cents: int
    members: tuple[str, ...] = MEMBERS[:3]
    #: The name of the field for money, in the command and in the state.
    unit: str = "euros"
    #: What the command's ``__post_init__`` raises for more than ``MAX_STRICT_AMOUNT``.
    strictness: type[Exception] | None = None
    #: Whether the state has a second sum, which a migration computes from an earlier state.
    has_turnover: bool = False
    #: The version whose state the migrations read, and whose commands if its unit is another.
    earlier: Program | None = None
    #: What the migration of the state makes of the first slot.
    convert: Callable = lambda held: held


MAX_STRICT_AMOUNT = 2


def draw_program(random):
    """Each has an enum and a flag, so that any change applies to any program."""
    kinds = [*ENUMS, *random.sample(list(SAMPLES), random.randint(1, 4))]
    random.shuffle(kinds)
    slots = [
        draw_slot(random, number, kind=kind, is_optional=random.random() < 0.3) for number, kind in enumerate(kinds)
    ]
    options = random.choice([{}, {"tag": "Change"}, {"omit_defaults": True}])
    return Program(tuple(slots), options, start_cents=random.choice([0, 1000]))


class Order(NamedTuple):
    """What a command means, whichever classes carry it.  ``drawn`` has values by the numbers of their slots."""

    key: int
    cents: int
    drawn: dict[int, Any]


def draw_order(random, program):
    highest = MAX_STRICT_AMOUNT if program.strictness else 9
    given = [slot for slot in program.slots if slot.argument and (not slot.is_optional or random.random() < 0.8)]
    drawn = {slot.number: draw(random, slot.kind, program.members) for slot in given}
    return Order(random.choice([100, 9, 10, -3]), random.randint(0, highest) * CENTS_IN[program.unit], drawn)


class Plain:
    """Executes orders in memory, beginning with the start values of the first program that has a field."""

    def __init__(self, program):
        self._types = types_with(MEMBERS)
        self._slots = {}
        self._held = {}
        self._cents = program.start_cents
        self.learn(program)

    def learn(self, program):
        for slot in program.slots:
            self._slots.setdefault(slot.number, slot)
            self._held.setdefault(slot.number, slot.start_value(self._types))

    def execute(self, order):
        if not order.cents:
            raise RejectedError("no money")
        self._cents += order.cents
        for number, drawn in order.drawn.items():
            slot = self._slots[number]
            self._held[number] = slot.put(self._held[number], order.key, value_of(drawn, slot.kind, self._types))
        return self.shown()

    def shown(self):
        return self._slots[0].shown(self._held[0])

    def convert(self, program, convert):
        """Give the first slot the type that it has in ``program``."""
        self._slots[0] = program.slots[0]
        self._held[0] = convert(self._held[0])

    def fields_in(self, program):
        """The state, under the names that ``program`` has for it."""
        fields = {slot.name: self._held[slot.number] for slot in program.slots}
        fields[program.unit] = self._cents // CENTS_IN[program.unit]
        if program.has_turnover:
            fields["turnover"] = self._cents
        return fields


class Classes:
    """The classes that the user has written for ``program``."""

    def __init__(self, program):
        self.program = program
        self._types = types_with(program.members)
        self._command = self._command_class(program)
        fields = self._state_fields(program)
        self.machine = msgspec.defstruct("Ledger", fields, bases=(self._behaviour(),), namespace=self._migrations())

    def command(self, order):
        given = [slot for slot in self.program.slots if slot.number in order.drawn]
        arguments = {slot.argument: value_of(order.drawn[slot.number], slot.kind, self._types) for slot in given}
        arguments[self.program.unit] = order.cents // CENTS_IN[self.program.unit]
        return self._command(key=order.key, **arguments)

    def _command_class(self, program):
        def check(command):
            if program.strictness and getattr(command, program.unit) > MAX_STRICT_AMOUNT:
                raise program.strictness(f"{program.unit} is above {MAX_STRICT_AMOUNT}")

        fields = [("key", int), (program.unit, int)]
        for slot in program.slots:
            kind = self._types[slot.kind]
            if slot.argument:
                fields.append((slot.argument, kind | None, None) if slot.is_optional else (slot.argument, kind))
        namespace = {"__post_init__": check}
        return msgspec.defstruct("Change", fields, kw_only=True, namespace=namespace, **program.command_options)

    def _state_fields(self, program):
        fields = [(program.unit, int, program.start_cents // CENTS_IN[program.unit])]
        for slot in program.slots:
            start = partial(slot.start_value, self._types)
            default = {"default": start()} if slot.holder == "last" else {"default_factory": start}
            fields.append((slot.name, slot.annotation(self._types), msgspec.field(name=slot.stored_name, **default)))
        if program.has_turnover:
            fields.append(("turnover", int, program.start_cents))
        return fields

    def _behaviour(self):
        program = self.program
        first = program.slots[0]
        result = str if first.is_shown_as_text else first.annotation(self._types)

        class Behaviour(Machine[self._command, result]):
            def execute(self, command):
                amount = getattr(command, program.unit)
                if not amount:
                    raise RejectedError("no money")
                setattr(self, program.unit, getattr(self, program.unit) + amount)
                if program.has_turnover:
                    self.turnover += amount * CENTS_IN[program.unit]
                for slot in program.slots:
                    if (value := getattr(command, slot.argument, None)) is not None:
                        setattr(self, slot.name, slot.put(getattr(self, slot.name), command.key, value))
                return self.shown()

            @query
            def shown(self) -> result:
                return first.shown(getattr(self, first.name))

        return Behaviour

    def _migrations(self):
        program = self.program
        earlier = program.earlier
        if earlier is None:
            return {}
        old_command = self._command_class(earlier)
        old_state = msgspec.defstruct("OldLedger", self._state_fields(earlier))
        names = {slot.number: slot.name for slot in program.slots}

        def from_old_command(_cls, old: old_command) -> self._command:
            fields = msgspec.structs.asdict(old)
            return self._command(cents=100 * fields.pop("euros"), **fields)

        def from_old_state(cls, old: old_state) -> Self:
            cents = getattr(old, earlier.unit) * CENTS_IN[earlier.unit]
            fields = {names[slot.number]: getattr(old, slot.name) for slot in earlier.slots}
            fields[names[0]] = program.convert(fields[names[0]])
            fields[program.unit] = cents // CENTS_IN[program.unit]
            if program.has_turnover:
                fields["turnover"] = cents
            return cls(**fields)

        methods = [from_old_state] if earlier.unit == program.unit else [from_old_state, from_old_command]
        return {method.__name__: classmethod(migration(method)) for method in methods}


# --- changes -------------------------------------------------------------------------------
# Each returns the next program, and the names of which an error about the change must have one.


def _with_slot(program, slot, **changes):
    slots = tuple(replace(slot, **changes) if each is slot else each for each in program.slots)
    return replace(program, slots=slots)


def _names_of_enums(program):
    slots = [slot for slot in program.slots if slot.kind in ENUMS]
    return [*ENUMS.values(), *(slot.argument for slot in slots), *(slot.stored_name for slot in slots)]


def _new_field(random, program, *, is_optional):
    slot = draw_slot(random, len(program.slots), is_optional=is_optional)
    return replace(program, slots=(*program.slots, slot)), [slot.argument, slot.name]


def _appended_member(_random, program):
    return replace(program, members=MEMBERS[: len(program.members) + 1]), _names_of_enums(program)


def _renamed_attribute(random, program):
    slot = random.choice(program.slots)
    return _with_slot(program, slot, name=f"new_{slot.name}"), []


def _added_migration(_random, program):
    return replace(program, unit="cents", earlier=program), list(CENTS_IN)


def _deleted_migration(_random, program):
    return replace(program, earlier=None), list(CENTS_IN)


def _unreachable_migration(_random, program):
    return replace(program, has_turnover=True, earlier=program), ["turnover", "from_old_state"]


def _removed_field(random, program):
    slot = random.choice(program.slots[1:])
    slots = tuple(each for each in program.slots if each is not slot)
    return replace(program, slots=slots), [slot.argument, slot.stored_name]


def _removed_argument(random, program):
    slot = random.choice(program.slots)
    return _with_slot(program, slot, argument=""), [slot.argument]


def _renamed_argument(random, program):
    slot = random.choice(program.slots)
    return _with_slot(program, slot, argument=f"new_{slot.argument}"), [slot.argument]


def _renamed_field(random, program):
    slot = random.choice(program.slots)
    return _with_slot(program, slot, name=f"other_{slot.name}", stored_name=f"other_{slot.name}"), [slot.stored_name]


def _inserted_member(random, program):
    members = list(program.members)
    members.insert(random.randrange(len(members)), MEMBERS[-1])
    return replace(program, members=tuple(members)), _names_of_enums(program)


def _stricter_command(_random, program, *, error):
    return replace(program, strictness=error), [program.unit]


def _changed_start(_random, program):
    return replace(program, start_cents=program.start_cents + 4000), [program.unit]


def _changed_start_of_slot(random, program):
    slot = random.choice(program.slots)
    start = (*slot.start, *(draw(random, slot.kind, MEMBERS[:3]) for _ in range(2)))
    return _with_slot(program, slot, start=start), [slot.name, slot.stored_name]


#: The manual allows these.
SAFE_CHANGES = {
    "new field with a default": partial(_new_field, is_optional=True),
    "appended member": _appended_member,
    "renamed attribute": _renamed_attribute,
    "added migration": _added_migration,
}
#: After these, a node may be unable to read what is stored.
RISKY_CHANGES = {
    "new required field": partial(_new_field, is_optional=False),
    "removed field": _removed_field,
    "removed argument": _removed_argument,
    "renamed field": _renamed_field,
    "renamed argument": _renamed_argument,
    "inserted member": _inserted_member,
    "stricter command": partial(_stricter_command, error=ValueError),
    "command that rejects": partial(_stricter_command, error=RejectedError),
    "deleted migration": _deleted_migration,
    "unreachable migration": _unreachable_migration,
    "changed start value": _changed_start,
    "changed start of a collection": _changed_start_of_slot,
}


# --- changes of a type ---------------------------------------------------------------------


class Retyping(NamedTuple):
    """The kind and the holder of the first slot, before and after, and what becomes of its value."""

    before: tuple[str, str]
    after: tuple[str, str]
    convert: Callable
    #: Without a migration, ``convert`` says what decoding does.
    has_migration: bool = False
    #: The new name of the field, if it gets one.
    name: str = ""

    def first_version(self, program):
        kind, holder = self.before
        changes = {"kind": kind, "holder": holder, "is_optional": False, "start": (), "is_shown_as_text": True}
        return _with_slot(program, program.slots[0], **changes)

    def next_version(self, program):
        """The next program, and the names of which an error about the change must have one."""
        kind, holder = self.after
        slot = program.slots[0]
        name = self.name or slot.name
        changed = _with_slot(program, slot, kind=kind, holder=holder, name=name, stored_name=name)
        if self.has_migration:
            changed = replace(changed, earlier=program, convert=self.convert)
        return changed, [slot.name, slot.argument]


def _each_sum(convert):
    return lambda sums: {key: convert(value) for key, value in sums.items()}


_to_cents = _each_sum(lambda value: Decimal(f"{value:.2f}"))
RETYPINGS = {
    "int to float": Retyping(("count", "sums"), ("count", "float sums"), _each_sum(float)),
    "int to decimal": Retyping(("count", "sums"), ("count", "decimal sums"), _each_sum(Decimal)),
    "float to decimal": Retyping(("price", "sums"), ("exact price", "sums"), _to_cents, has_migration=True),
    "decimal under a new name": Retyping(
        ("count", "sums"), ("count", "decimal sums"), _to_cents, has_migration=True, name="exact_sums"
    ),
    "set to list": Retyping(("count", "set"), ("count", "list"), sorted, has_migration=True),
    "list to tuple": Retyping(("count", "list"), ("count", "tuple"), tuple),
    "str to enum": Retyping(("name of a colour", "list"), ("colour", "list"), lambda names: list(map(Colour, names))),
}


def with_corrected_keys(program):
    return _with_slot(program, program.slots[-1], holder="corrected keys")
